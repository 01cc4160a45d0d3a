//! The client side of connections, shared by calling and watching clients.

use std::time::Duration;

use bytes::Bytes;
use quorate_core::client::Session;
use quorate_core::types::{Moment, NodeId};

use super::World;
use super::connections::{Conn, Standing};
use super::queue::Event;
use super::races::Races;
use super::strangers::Strangers;
use crate::chance::Chance;

/// How many immediate wake-ups in a row mean that a client is in a busy loop.
const MOST_SPINS: u64 = 10_000;

/// A client's connection state.
pub(super) struct End {
    /// The client's newest connection.
    pub(super) conn: Option<u64>,
    pub(super) races: Races,
    pub(super) strangers: Strangers,
    chance: Chance,
    wake_at: u64,
    /// How often the client has asked to be woken at a time in the past.
    spins: u64,
}

/// An event that a client observes.
pub(super) enum Noticed<'a> {
    Connected,
    Frame(&'a Bytes),
    Lost,
    /// The client's timer fired.
    Time,
}

/// The node that has an address such as `n2`.
fn node_of(address: &str) -> NodeId {
    let number = address.strip_prefix('n').and_then(|number| number.parse().ok());
    NodeId(number.expect("addresses of the simulation"))
}

impl World {
    /// Registers a client and wakes it.
    pub(super) fn add_end(&mut self, id: u64, chance: Chance) {
        let races = Races::default();
        let strangers = Strangers::default();
        let end = End { conn: None, races, strangers, chance, wake_at: u64::MAX, spins: 0 };
        self.ends.insert(id, end);
        self.queue.push(self.now, Event::Wake { client: id });
    }

    /// The time that bytes take between a client and a node.
    pub(super) fn latency(&mut self, conn: u64) -> u64 {
        let mean = self.plan.workload.latency_us;
        let client = self.conns.get(&conn).map(|known| known.client);
        let late = self.plan.workload.late_millionths;
        match client.and_then(|client| self.ends.get_mut(&client)) {
            Some(End { chance, .. }) => {
                let usual = 1 + chance.around(mean);
                let late = chance.millionths(late) && !self.calm;
                if late { usual + chance.below(3_000_000) } else { usual }
            }
            None => 1,
        }
    }

    pub(super) fn wake(&mut self, id: u64) {
        let Some(end) = self.ends.get_mut(&id) else { return };
        if end.wake_at <= self.now {
            end.wake_at = u64::MAX;
        }
        if !self.silent {
            self.noticed(id, &Noticed::Time);
        }
    }

    /// Makes sure that a client is woken no later than `at`.
    pub(super) fn wake_by(&mut self, id: u64, at: Option<Moment>) {
        let now = self.now;
        let Some(end) = self.ends.get_mut(&id) else { return };
        if let Some(Moment(at)) = at
            && at < end.wake_at
        {
            end.spins = if at <= now { end.spins + 1 } else { 0 };
            if end.spins > MOST_SPINS {
                let text =
                    format!("client {id} wants to be woken at a time that has passed, for ever");
                return self.observer.violated("L1", text);
            }
            end.wake_at = at.max(now + 1);
            self.queue.push(end.wake_at, Event::Wake { client: id });
        }
    }

    /// Passes an event to the calling or watching client with this id.
    fn noticed(&mut self, id: u64, what: &Noticed<'_>) {
        if self.clients.contains_key(&id) {
            self.client_noticed(id, what);
        } else {
            self.watcher_noticed(id, what);
        }
    }

    pub(super) fn connect(&mut self, id: u64, address: &str) {
        let conn = self.dial_after(id, address, Duration::ZERO);
        self.ends.entry(id).and_modify(|end| end.conn = Some(conn));
    }

    /// Begins to open a connection after `delay`, and returns its number.
    pub(super) fn dial_after(&mut self, id: u64, address: &str, delay: Duration) -> u64 {
        let conn = self.next_conn;
        self.next_conn += 1;
        let known = Conn {
            client: id,
            node: node_of(address),
            epoch: 0,
            standing: Standing::New,
            token: 0,
            renewing: Vec::new(),
            kept_alive: self.now,
            mute: false,
            deaf: false,
            last_to_node: 0,
            last_to_client: 0,
        };
        self.conns.insert(conn, known);
        let Moment(start) = Moment(self.now) + delay;
        let latency = self.latency(conn);
        self.queue.push(start + latency, Event::Open { conn });
        conn
    }

    /// A connection attempt reaches the node's address. The node may be down.
    pub(super) fn open(&mut self, conn: u64) {
        let latency = self.latency(conn);
        let Some(known) = self.conns.get_mut(&conn) else { return };
        let node = known.node;
        if self.requeue_if_paused(node, || Event::Open { conn }) {
            return;
        }
        let machine = self.machine(node);
        let stands = machine.is_up();
        let epoch = machine.epoch;
        if let Some(known) = self.conns.get_mut(&conn) {
            known.epoch = epoch;
            self.queue.push(self.now + latency, Event::Opened { conn, stands });
        }
    }

    pub(super) fn opened(&mut self, conn: u64, stands: bool) {
        if !stands {
            return self.lost(conn);
        }
        self.win(conn);
        if let Some(client) = self.on(conn) {
            self.end_race(client);
            self.noticed(client, &Noticed::Connected);
        }
    }

    /// The client whose newest connection this is.
    fn on(&self, conn: u64) -> Option<u64> {
        let known = self.conns.get(&conn).filter(|known| !known.deaf)?;
        let end = self.ends.get(&known.client)?;
        (end.conn == Some(conn)).then_some(known.client)
    }

    /// The client notices that its connection is gone.
    pub(super) fn lost(&mut self, conn: u64) {
        self.report_probe(conn, Session::probe_lost);
        let client = self.on(conn);
        self.closed(conn);
        let Some(client) = client else { return };
        self.end_race(client);
        if let Some(end) = self.ends.get_mut(&client) {
            end.conn = None;
        }
        self.noticed(client, &Noticed::Lost);
    }

    /// Every client notices that its connection is gone, even if it had already gone silent.
    pub(super) fn lose_all(&mut self) {
        self.conns.clear();
        let clients: Vec<u64> = self.ends.keys().copied().collect();
        for client in clients {
            if let Some(end) = self.ends.get_mut(&client) {
                end.conn = None;
                end.wake_at = u64::MAX;
                end.spins = 0;
            }
            self.noticed(client, &Noticed::Lost);
        }
    }

    /// The client disconnects. The node notices after receiving the data sent before.
    pub(super) fn hang_up(&mut self, id: u64) {
        self.end_race(id);
        let Some(conn) = self.ends.get_mut(&id).and_then(|end| end.conn.take()) else { return };
        let latency = self.latency(conn);
        if let Some(known) = self.conns.get_mut(&conn) {
            known.deaf = true;
            let at = known.last_to_node.max(self.now + latency) + 1;
            self.queue.push(at, Event::Closed { conn });
        }
    }

    /// Breaks a client's connection, or silences it without notice. Requests may then still arrive.
    pub(super) fn cut_client(&mut self, client: u64, unheard: Option<bool>) {
        let ids: Vec<u64> = self.ends.keys().copied().collect();
        let place = usize::try_from((client - 1) % ids.len().max(1) as u64).unwrap_or(0);
        let conn = ids.get(place).and_then(|id| self.ends.get(id)?.conn);
        let Some(conn) = conn else { return };
        match unheard {
            None => self.lost(conn),
            Some(requests_arrive) => {
                if let Some(known) = self.conns.get_mut(&conn) {
                    known.deaf = true;
                    known.mute |= !requests_arrive;
                }
            }
        }
    }

    /// Sends a frame from a client, if it is connected.
    pub(super) fn send_up(&mut self, id: u64, frame: Bytes) {
        let Some(conn) = self.ends.get(&id).and_then(|end| end.conn) else { return };
        self.send_on(conn, frame);
    }

    pub(super) fn send_on(&mut self, conn: u64, frame: Bytes) {
        let latency = self.latency(conn);
        let now = self.now;
        if let Some(known) = self.conns.get_mut(&conn) {
            known.last_to_node = known.last_to_node.max(now + latency);
            self.queue.push(known.last_to_node, Event::ToNode { conn, frame });
        }
    }

    pub(super) fn hand_to_client(&mut self, conn: u64, frame: &Bytes) {
        // If commits take longer than the keep-alive interval, each answer triggers another
        // keep-alive, and the log would never stop growing.
        if self.silent {
            return;
        }
        if let Some(client) = self.on(conn) {
            self.noticed(client, &Noticed::Frame(frame));
        } else {
            self.report_probe(conn, |session, now| session.probe_frame(now, frame));
        }
    }
}

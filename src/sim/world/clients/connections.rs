//! The client's side of connections, including probes and the attempts that race each other to
//! connect.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_core::connection::Connection;
use quorate_protocol::client::{Dial, Session};
use quorate_protocol::types::{Moment, NodeId};

use super::{Client, Clients};
use crate::chance::Chance;
use crate::world::clients::other_clusters::OtherClusters;
use crate::world::cluster::Cluster;
use crate::world::queue::Event;
use crate::world::server::Conn;
use crate::world::server::audit::Audit;

/// How many immediate wake-ups in a row mean that a client is in a busy loop.
const MOST_SPINS: u64 = 10_000;

/// A client's connection state.
pub(crate) struct End {
    /// The client's newest connection.
    pub(crate) conn: Option<u64>,
    pub(crate) races: Races,
    pub(crate) strangers: OtherClusters,
    wake_at: u64,
    /// How often the client has asked to be woken at a time in the past.
    spins: u64,
}

/// An event that a client observes.
pub(crate) enum Noticed<'a> {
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

/// The connections that a client has beside its main one.
#[derive(Default)]
pub(crate) struct Races {
    /// The attempts that compete with the main connection while that is being opened.
    rivals: Vec<u64>,
    /// The probe's connection attempts, the preferred one first. Once an attempt wins, only it
    /// remains.
    probe: Vec<u64>,
}

impl Clients {
    /// Registers a client and wakes it.
    pub(crate) fn add_end(&mut self, cluster: &mut Cluster, id: u64, chance: Chance) {
        let races = Races::default();
        let strangers = OtherClusters::default();
        let end = End { conn: None, races, strangers, wake_at: u64::MAX, spins: 0 };
        cluster.latencies.insert(id, chance);
        self.ends.insert(id, end);
        cluster.queue.push(cluster.now, Event::Wake { client: id });
    }

    pub(crate) fn wake(&mut self, cluster: &mut Cluster, id: u64) {
        let Some(end) = self.ends.get_mut(&id) else { return };
        if end.wake_at <= cluster.now {
            end.wake_at = u64::MAX;
        }
        if !cluster.silent {
            self.noticed(cluster, id, &Noticed::Time);
        }
    }

    /// Makes sure that a client is woken no later than `at`.
    pub(crate) fn wake_by(&mut self, cluster: &mut Cluster, id: u64, at: Option<Moment>) {
        let now = cluster.now;
        let Some(end) = self.ends.get_mut(&id) else { return };
        if let Some(Moment(at)) = at
            && at < end.wake_at
        {
            end.spins = if at <= now { end.spins + 1 } else { 0 };
            if end.spins > MOST_SPINS {
                let text =
                    format!("client {id} wants to be woken at a time that has passed, for ever");
                return cluster.observer.violated("L1", text);
            }
            end.wake_at = at.max(now + 1);
            cluster.queue.push(end.wake_at, Event::Wake { client: id });
        }
    }

    /// Passes an event to the calling or watching client with this id.
    fn noticed(&mut self, cluster: &mut Cluster, id: u64, what: &Noticed<'_>) {
        if self.calling.contains_key(&id) {
            self.client_noticed(cluster, id, what);
        } else {
            self.watcher_noticed(cluster, id, what);
        }
    }

    pub(crate) fn connect(&mut self, cluster: &mut Cluster, id: u64, address: &str) {
        let conn = self.dial_after(cluster, id, address, Duration::ZERO);
        self.ends.entry(id).and_modify(|end| end.conn = Some(conn));
    }

    /// Begins to open a connection after `delay`, and returns its number.
    pub(crate) fn dial_after(
        &mut self,
        cluster: &mut Cluster,
        id: u64,
        address: &str,
        delay: Duration,
    ) -> u64 {
        let conn = cluster.next_conn;
        cluster.next_conn += 1;
        let known = Conn {
            client: id,
            node: node_of(address),
            epoch: 0,
            connection: Some(Box::new(Connection::new(Moment(cluster.now)))),
            mailbox: VecDeque::new(),
            token: 0,
            renewing: BTreeMap::new(),
            audit: Audit::default(),
            waits: BTreeMap::new(),
            is_closed: false,
            mute: false,
            deaf: false,
            last_to_node: 0,
            last_to_client: 0,
        };
        cluster.conns.insert(conn, known);
        let Moment(start) = Moment(cluster.now) + delay;
        let latency = cluster.latency(conn);
        cluster.queue.push(start + latency, Event::Open { conn });
        conn
    }

    pub(crate) fn opened(&mut self, cluster: &mut Cluster, conn: u64, stands: bool) {
        if !stands {
            return self.lost(cluster, conn);
        }
        self.win(cluster, conn);
        if let Some(client) = self.on(cluster, conn) {
            self.end_race(cluster, client);
            self.noticed(cluster, client, &Noticed::Connected);
        }
    }

    /// The client whose newest connection this is.
    fn on(&self, cluster: &Cluster, conn: u64) -> Option<u64> {
        let known = cluster.conns.get(&conn).filter(|known| !known.deaf)?;
        let end = self.ends.get(&known.client)?;
        (end.conn == Some(conn)).then_some(known.client)
    }

    /// The client notices that its connection is gone.
    pub(crate) fn lost(&mut self, cluster: &mut Cluster, conn: u64) {
        self.report_probe(cluster, conn, Session::probe_lost);
        let client = self.on(cluster, conn);
        cluster.server().closed(conn);
        let Some(client) = client else { return };
        self.end_race(cluster, client);
        if let Some(end) = self.ends.get_mut(&client) {
            end.conn = None;
        }
        self.noticed(cluster, client, &Noticed::Lost);
    }

    /// Every client notices that its connection is gone, even if it had already gone silent.
    pub(crate) fn lose_all(&mut self, cluster: &mut Cluster) {
        cluster.conns.clear();
        let clients: Vec<u64> = self.ends.keys().copied().collect();
        for client in clients {
            if let Some(end) = self.ends.get_mut(&client) {
                end.conn = None;
                end.wake_at = u64::MAX;
                end.spins = 0;
            }
            self.noticed(cluster, client, &Noticed::Lost);
        }
    }

    /// The programs of all calling clients are suspended, and lose their connections. Returns them.
    pub(crate) fn leave(&mut self, cluster: &mut Cluster) -> BTreeMap<u64, Client> {
        for id in self.calling.keys().copied().collect::<Vec<_>>() {
            self.end_probe(cluster, id);
            self.hang_up(cluster, id);
        }
        std::mem::take(&mut self.calling)
    }

    /// The client disconnects. The node notices after receiving the data sent before.
    pub(crate) fn hang_up(&mut self, cluster: &mut Cluster, id: u64) {
        self.end_race(cluster, id);
        let Some(conn) = self.ends.get_mut(&id).and_then(|end| end.conn.take()) else { return };
        let latency = cluster.latency(conn);
        if let Some(known) = cluster.conns.get_mut(&conn) {
            known.deaf = true;
            let at = known.last_to_node.max(cluster.now + latency) + 1;
            cluster.queue.push(at, Event::Closed { conn });
        }
    }

    /// Breaks a client's connection, or silences it without notice. Requests may then still arrive.
    pub(crate) fn cut_client(&mut self, cluster: &mut Cluster, client: u64, unheard: Option<bool>) {
        let ids: Vec<u64> = self.ends.keys().copied().collect();
        let place = usize::try_from((client - 1) % ids.len().max(1) as u64).unwrap_or(0);
        let conn = ids.get(place).and_then(|id| self.ends.get(id)?.conn);
        let Some(conn) = conn else { return };
        match unheard {
            None => self.lost(cluster, conn),
            Some(requests_arrive) => {
                if let Some(known) = cluster.conns.get_mut(&conn) {
                    known.deaf = true;
                    known.mute |= !requests_arrive;
                }
            }
        }
    }

    /// Sends a frame from a client, if it is connected.
    pub(crate) fn send_up(&mut self, cluster: &mut Cluster, id: u64, frame: Bytes) {
        let Some(conn) = self.ends.get(&id).and_then(|end| end.conn) else { return };
        self.send_on(cluster, conn, frame);
    }

    pub(crate) fn send_on(&mut self, cluster: &mut Cluster, conn: u64, frame: Bytes) {
        let latency = cluster.latency(conn);
        let now = cluster.now;
        if let Some(known) = cluster.conns.get_mut(&conn) {
            known.last_to_node = known.last_to_node.max(now + latency);
            cluster.queue.push(known.last_to_node, Event::ToNode { conn, frame });
        }
    }

    pub(crate) fn hand_to_client(&mut self, cluster: &mut Cluster, conn: u64, frame: &Bytes) {
        // Drop answers once the cluster is silent. If commits take longer than the keep-alive
        // interval, each answer would trigger another keep-alive, and the log would never stop
        // growing.
        if cluster.silent {
            return;
        }
        if let Some(client) = self.on(cluster, conn) {
            self.noticed(cluster, client, &Noticed::Frame(frame));
        } else {
            self.report_probe(cluster, conn, |session, now| session.probe_frame(now, frame));
        }
    }

    fn races(&mut self, id: u64) -> &mut Races {
        &mut self.ends.get_mut(&id).expect("a registered client").races
    }

    fn dial_others(&mut self, cluster: &mut Cluster, id: u64, dial: &Dial) -> Vec<u64> {
        dial.others
            .iter()
            .map(|(address, delay)| self.dial_after(cluster, id, address, *delay))
            .collect()
    }

    pub(crate) fn race(&mut self, cluster: &mut Cluster, id: u64, dial: &Dial) {
        self.connect(cluster, id, &dial.address);
        self.races(id).rivals = self.dial_others(cluster, id, dial);
    }

    pub(crate) fn end_race(&mut self, cluster: &mut Cluster, id: u64) {
        for conn in std::mem::take(&mut self.races(id).rivals) {
            cluster.server().closed(conn);
        }
    }

    pub(crate) fn begin_probe(&mut self, cluster: &mut Cluster, id: u64, dial: &Dial) {
        let mut attempts =
            vec![self.dial_after(cluster, id, &dial.address, std::time::Duration::ZERO)];
        attempts.extend(self.dial_others(cluster, id, dial));
        self.races(id).probe = attempts;
    }

    pub(crate) fn send_probe(&mut self, cluster: &mut Cluster, id: u64, frame: Bytes) {
        if let Some(&conn) = self.races(id).probe.first() {
            self.send_on(cluster, conn, frame);
        }
    }

    pub(crate) fn end_probe(&mut self, cluster: &mut Cluster, id: u64) {
        for conn in std::mem::take(&mut self.races(id).probe) {
            cluster.server().closed(conn);
        }
    }

    /// Makes a connection that has just opened the winner of its race.
    pub(crate) fn win(&mut self, cluster: &mut Cluster, conn: u64) {
        let Some(known) = cluster.conns.get(&conn) else { return };
        let id = known.client;
        let address = format!("n{}", known.node);
        let races = self.races(id);
        if races.probe.contains(&conn) {
            races.probe.retain(|other| *other != conn);
            self.end_probe(cluster, id);
            self.races(id).probe = vec![conn];
            self.report_probe(cluster, conn, |session, now| session.probe_connected(now, &address));
        } else if races.rivals.contains(&conn) {
            races.rivals.retain(|other| *other != conn);
            self.hang_up(cluster, id);
            self.ends.entry(id).and_modify(|end| end.conn = Some(conn));
        }
    }

    /// Reports an event to the client's session, if `conn` is its probe.
    pub(crate) fn report_probe(
        &mut self,
        cluster: &mut Cluster,
        conn: u64,
        event: impl FnOnce(&mut Session, Moment),
    ) {
        let Some(id) = cluster.conns.get(&conn).map(|known| known.client) else { return };
        if self.races(id).probe.first() == Some(&conn)
            && let Some(client) = self.calling.get_mut(&id)
        {
            event(&mut client.session, Moment(cluster.now));
            self.pump(cluster, id);
        }
    }
}

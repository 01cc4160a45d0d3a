//! Followers that serve clients through a tunnel to the leader ([`quorate_core::tunnel`]).
//!
//! A *lane* is the connection of a tunnel. It shares the faults of the nodes' link. Its messages are
//! numbered, so none arrives twice or after a lost one.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::connection::HelloAnswer;
use quorate_core::forward::{Finished, Forwarded, Route, recall_missed};
use quorate_core::replica::Outcome;
use quorate_core::tunnel::{Admission, Keepalives, Situation, Tunnels};
use quorate_core::wire::forward::{Answer, Decoder, Encoder, Request, shorten};
use quorate_protocol::types::{Entry, Index, Moment, NodeId, Term};
use quorate_protocol::wire::client::{OpResult, Relay, Success};
use quorate_raft::Input;

use super::{Message, Server};
use crate::chance::Chance;
use crate::coverage::Sometimes;
use crate::world::cluster::audit::unanswered_requests::Request::Relayed;
use crate::world::cluster::process::salt;
use crate::world::queue::{Event, Hop};

/// The round trip that is reported to the nodes, in runs where they are far apart.
const DISTANCE: Duration = Duration::from_millis(80);

/// What one process knows of the connections that asked for relaying.
#[derive(Default)]
pub(crate) struct Relays {
    /// A waiter is a connection and a request id.
    tunnels: Tunnels<Option<(u64, u64)>>,
    forwarded: Forwarded<u64>,
    guests: BTreeMap<u64, Guest>,
    next_keepalives: Moment,
}

struct Guest {
    wish: Relay,
    /// While `hello` waits: since when.
    waits: Option<Moment>,
    tunnel: Option<u64>,
    keepalives: Keepalives,
}

impl Relays {
    pub(crate) fn applied(&mut self, now: Moment, entry: &Entry, result: Option<&OpResult>) {
        let Some(result) = result else { return };
        self.forwarded.sweep(now);
        self.forwarded.applied(entry, result, |tag| {
            let answer = Answer { tag, index: entry.index, result: result.clone() };
            self.tunnels.answered(now, answer, None);
        });
    }
}

/// The leader's numbers for relayed connections start here, above those of clients.
const FIRST_ADDRESS: u64 = 1 << 40;

/// All lanes, by number.
#[derive(Default)]
pub(crate) struct Lanes {
    all: BTreeMap<u64, Lane>,
    /// The lane of each relayed connection, by the leader's number for it.
    addresses: BTreeMap<u64, u64>,
}

struct Lane {
    up: Direction,
    down: Direction,
    /// Whether the follower knows that the lane is broken.
    is_closed: bool,
    /// The leader's number for each of the follower's connections.
    addresses: BTreeMap<u64, u64>,
}

struct Direction {
    from: NodeId,
    to: NodeId,
    /// The epoch of the receiving process.
    epoch: u64,
    last_arrival: u64,
    has_gap: bool,
}

impl Lane {
    fn direction(&mut self, hop: &Hop) -> &mut Direction {
        if matches!(hop, Hop::Request { .. }) { &mut self.up } else { &mut self.down }
    }
}

impl Server<'_> {
    fn relays(&mut self, node: NodeId) -> Option<&mut Relays> {
        self.cluster.machine_mut(node).process.as_mut().map(|process| &mut process.relays)
    }

    fn guest(&mut self, conn: u64) -> Option<&mut Guest> {
        self.relays(self.cluster.conns.get(&conn)?.node)?.guests.get_mut(&conn)
    }

    pub(crate) fn is_relayed(&mut self, conn: u64) -> bool {
        self.guest(conn).is_some_and(|guest| guest.tunnel.is_some())
    }

    /// An answer shows the client that its node lives.
    pub(super) fn note_sign(&mut self, conn: u64) {
        if let Some(guest) = self.guest(conn) {
            guest.keepalives.answered();
        }
    }

    /// Registers a connection that understands keepalives. Returns whether it waits for the
    /// decision on a tunnel.
    pub(super) fn bind(&mut self, conn: u64, node: NodeId, wish: Relay) -> bool {
        let waits = (wish != Relay::Never).then_some(Moment(self.cluster.now));
        let Some(relays) = self.relays(node) else { return false };
        let keepalives = Keepalives::default();
        relays.guests.insert(conn, Guest { wish, waits, tunnel: None, keepalives });
        if waits.is_some() {
            self.tend_relays(node);
        }
        waits.is_some()
    }

    /// Follows the leader, decides on waiting connections, and sends keepalives.
    pub(crate) fn tend_relays(&mut self, node: NodeId) {
        let Some(process) = self.cluster.machines.get_mut(&node).and_then(|it| it.process.as_mut())
        else {
            return;
        };
        process.relays.guests.retain(|conn, _| self.cluster.conns.contains_key(conn));
        if process.relays.guests.is_empty() && process.relays.tunnels.waiting() == 0 {
            return;
        }
        let waiting = process.relays.guests.iter().filter(|(_, guest)| guest.waits.is_some());
        let waiting: Vec<u64> = waiting.map(|(conn, _)| *conn).collect();
        self.follow_leader(node);
        for conn in waiting {
            self.admit_guest(node, conn);
        }
        self.answer_relayed(node);
        self.show_life(node);
    }

    fn follow_leader(&mut self, node: NodeId) {
        let now = Moment(self.cluster.now);
        let Some(process) = &mut self.cluster.machine_mut(node).process else { return };
        let relays = &mut process.relays;
        let receives_snapshot = process.incoming.is_some() || process.installs;
        relays.tunnels.review(now, process.status.write_delay, receives_snapshot);
        let current = relays.tunnels.route();
        let route = self.route_to_leader(node, current);
        let Some(relays) = self.relays(node) else { return };
        let ended = relays.tunnels.open();
        let was_busy = relays.tunnels.waiting() > 0;
        if relays.tunnels.follow(route).is_none() {
            return;
        }
        let bound = relays.guests.iter().filter(|(_, guest)| guest.tunnel == ended);
        let bound: Vec<u64> = bound.map(|(conn, _)| *conn).collect();
        if was_busy {
            self.cluster.observer.sometimes(Sometimes::TunnelEnded);
        }
        self.answer_relayed(node);
        // Half of the connections learn of it too late. The tunnel must refuse their next requests.
        for conn in bound {
            if conn % 2 == 0 {
                self.deliver(conn, Message::Unbound);
            }
            let at = self.cluster.now + self.cluster.latency(conn);
            let last = self.cluster.conns.get(&conn).map_or(0, |known| known.last_to_client);
            self.cluster.queue.push(at.max(last), Event::Lost { conn });
        }
    }

    fn can_relay(&self, node: NodeId) -> bool {
        let is_kept_up = self.cluster.is_kept_up(node);
        self.cluster.machine(node).process.as_ref().is_some_and(|process| {
            process.state.store().is_known()
                && process.relays.tunnels.may_relay(Moment(self.cluster.now), is_kept_up)
        })
    }

    fn route_to_leader(&mut self, node: NodeId, current: Option<Route>) -> Option<Route> {
        let status = self.cluster.machine(node).status().filter(|_| self.can_relay(node))?;
        let leader = status.leader.filter(|leader| *leader != node)?;
        let term = status.term;
        let same =
            current.filter(|route| route.term == term && self.is_lane_open(route.connection));
        same.or_else(|| Some(Route { leader, term, connection: self.open_lane(node, leader)? }))
    }

    fn admit_guest(&mut self, node: NodeId, conn: u64) {
        let now = Moment(self.cluster.now);
        let seed = self.cluster.plan.seed;
        let Some(process) = &self.cluster.machine(node).process else { return };
        let situation = Situation {
            node,
            leader: process.status.leader,
            distance: Chance::stream(seed, "apart", 0, 0).percent(50).then_some(DISTANCE),
            is_possible: self.can_relay(node),
            tunnel: process.relays.tunnels.open(),
        };
        let client = self.cluster.conns.get(&conn).map_or(0, |known| known.client);
        let is_beside = Chance::stream(seed, "beside", client, node.0).percent(70);
        let round_trip = if is_beside { Duration::ZERO } else { DISTANCE };
        let Some(guest) = self.guest(conn) else { return };
        let Some(since) = guest.waits.take() else { return };
        let answer = match situation.admit(guest.wish, round_trip, now.since(since)) {
            Admission::Wait => {
                guest.waits = Some(since);
                return;
            }
            Admission::Direct => Ok(HelloAnswer::Direct),
            Admission::Through(tunnel) => {
                guest.tunnel = Some(tunnel);
                Ok(HelloAnswer::Relayed { tunnel })
            }
            Admission::Redirect => Err(self.not_leader(node)),
        };
        self.deliver(conn, Message::HelloAnswered(answer));
    }

    /// Sends a request of a relayed connection to the leader. Without an id, it is not answered.
    pub(crate) fn pass_on(
        &mut self,
        node: NodeId,
        conn: u64,
        id: Option<u64>,
        mut request: Request,
    ) {
        let now = Moment(self.cluster.now);
        self.follow_leader(node);
        let Some(tunnel) = self.guest(conn).and_then(|guest| guest.tunnel) else { return };
        let salt = salt(node, self.cluster.machine(node).epoch);
        let Some(relays) = self.relays(node) else { return };
        let tag = relays.tunnels.send(now, tunnel, &request, id.map(|id| (conn, id)));
        let Some((tag, route)) = tag.zip(relays.tunnels.route()) else {
            return self.answer_relayed(node);
        };
        if let Some(expected) = relays.tunnels.prepare(tag, &mut request, salt) {
            relays.forwarded.expect(expected, tag);
        }
        if let Some((process, id)) = self.cluster.machine_mut(node).process.as_mut().zip(id) {
            process.waits.begin(now.0, Relayed(conn, id));
        }
        self.send_request(route.connection, conn, tag, request);
    }

    /// The leader's answer has reached the follower.
    pub(crate) fn returned(&mut self, node: NodeId, term: Term, answer: Answer) {
        let now = Moment(self.cluster.now);
        let Some(relays) = self.relays(node) else { return };
        let is_short = answer.is_short();
        let committed = relays.tunnels.answered(now, answer, Some(term));
        if let Some(position) = committed {
            self.cluster.feed(node, Input::Committed(position));
        }
        if is_short {
            let order = committed
                .map_or(Sometimes::RelayedShortCameLate, |_| Sometimes::RelayedShortCameFirst);
            self.cluster.observer.sometimes(order);
        }
        self.answer_relayed(node);
    }

    /// Reports the applied index to the tunnel, and answers the requests whose entries were missed.
    fn recall_relayed(&mut self, node: NodeId) {
        let now = Moment(self.cluster.now);
        let Some(process) = &mut self.cluster.machine_mut(node).process else { return };
        let mut is_recalled = false;
        for (tag, command) in process.relays.tunnels.applied(now, process.state.applied()) {
            let Outcome { index, result } =
                recall_missed(&process.shared, &process.state, &command);
            is_recalled |= result.is_ok();
            process.relays.tunnels.answered(now, Answer { tag, index, result }, None);
        }
        if is_recalled {
            self.cluster.observer.sometimes(Sometimes::RelayedShortRecalled);
        }
    }

    pub(crate) fn answer_relayed(&mut self, node: NodeId) {
        self.recall_relayed(node);
        let Some(process) = &mut self.cluster.machine_mut(node).process else { return };
        let applied = process.state.applied();
        let open = process.relays.tunnels.open();
        for Finished { waiter, index, result } in process.relays.tunnels.drain() {
            let Some((conn, id)) = waiter else { continue };
            if let Some(process) = &mut self.cluster.machine_mut(node).process {
                process.waits.end(Relayed(conn, id));
            }
            let is_open = self.guest(conn).is_some_and(|guest| guest.tunnel == open);
            assert!(!is_open || index <= applied, "node {node} answers {index} before applying it");
            if result.is_ok() && id > 0 {
                self.cluster.observer.sometimes(Sometimes::Relayed);
            }
            self.deliver(conn, Message::Answered(id, result));
        }
    }

    fn show_life(&mut self, node: NodeId) {
        let now = Moment(self.cluster.now);
        let write_delay =
            self.cluster.machine(node).status().map(|it| it.write_delay).unwrap_or_default();
        let process = self.cluster.machines.get_mut(&node).and_then(|it| it.process.as_mut());
        let Some(relays) = process.map(|it| &mut it.relays).filter(|it| now >= it.next_keepalives)
        else {
            return;
        };
        relays.next_keepalives = now + Keepalives::CHECK_EVERY;
        let bytes = relays.tunnels.bytes();
        let due = relays.guests.iter_mut().filter_map(|(conn, guest)| {
            let connection = self.cluster.conns.get(conn)?.connection.as_ref();
            let is_awaited = connection.is_none_or(|it| it.has_unanswered() || it.awaits_room());
            (is_awaited && guest.keepalives.is_due(guest.tunnel.map(|_| bytes), write_delay))
                .then_some(*conn)
        });
        for conn in due.collect::<Vec<u64>>() {
            self.send_down(conn, Bytes::new());
        }
    }

    pub(crate) fn open_lane(&mut self, node: NodeId, leader: NodeId) -> Option<u64> {
        let is_connected = self.cluster.network.link(node, leader)?.connected;
        if !is_connected
            || self.cluster.network.is_cut(node, leader)
            || !self.cluster.machine(leader).is_up()
        {
            return None;
        }
        let direction = |from, to| Direction {
            from,
            to,
            epoch: self.cluster.machine(to).epoch,
            last_arrival: 0,
            has_gap: false,
        };
        let up = direction(node, leader);
        let down = direction(leader, node);
        let number = self.cluster.lanes.all.len() as u64;
        self.cluster
            .lanes
            .all
            .insert(number, Lane { up, down, is_closed: false, addresses: BTreeMap::new() });
        Some(number)
    }

    /// Whether a lane seems open. A lost message goes unnoticed until the next message gets
    /// through, or the network heals.
    pub(crate) fn is_lane_open(&self, number: u64) -> bool {
        self.cluster.lanes.all.get(&number).is_some_and(|lane| {
            !(lane.is_closed || self.cluster.network.calm && (lane.up.has_gap || lane.down.has_gap))
        })
    }

    pub(crate) fn send_request(&mut self, lane: u64, conn: u64, tag: u64, request: Request) {
        self.send_hop(lane, Hop::Request { conn, tag, request });
    }

    /// Sends an answer back if `address` belongs to a relayed connection. Returns whether it does.
    pub(crate) fn send_back(
        &mut self,
        address: u64,
        tag: u64,
        index: Index,
        result: &OpResult,
    ) -> bool {
        let Some(&lane) = self.cluster.lanes.addresses.get(&address) else { return false };
        let term = self
            .cluster
            .lanes
            .all
            .get(&lane)
            .and_then(|lane| self.cluster.machine(lane.down.from).term());
        let mut answer = Answer { tag, index, result: result.clone() };
        // The workloads' values are small, so in most runs any entry makes a result large.
        if Chance::stream(self.cluster.plan.seed, "short answers", 0, 0).percent(70) {
            shorten(&mut answer.result, 0);
        }
        if answer.is_short() && matches!(result, Ok(Success::Resolved(_))) {
            self.cluster.observer.sometimes(Sometimes::RelayedResolveWasShort);
        }
        let message =
            Encoder::default().answers(term.unwrap_or_default(), &mut [answer].into_iter());
        let decoded = Decoder::default().answers(&message.expect("there is an answer"));
        let (term, answers) = decoded.expect("it was just encoded");
        answers.into_iter().for_each(|answer| self.send_hop(lane, Hop::Answer(term, answer)));
        true
    }

    fn send_hop(&mut self, number: u64, hop: Hop) {
        let Some(lane) = self.cluster.lanes.all.get_mut(&number) else { return };
        let Direction { from, to, .. } = *lane.direction(&hop);
        let (arrivals, _) = self.cluster.arrivals(from, to);
        let Some(lane) = self.cluster.lanes.all.get_mut(&number) else { return };
        let direction = lane.direction(&hop);
        match arrivals.first() {
            None => direction.has_gap = true,
            Some(_) if direction.has_gap => lane.is_closed = true,
            Some(at) => {
                direction.last_arrival = direction.last_arrival.max(*at);
                self.cluster.queue.push(direction.last_arrival, Event::Hop(number, Box::new(hop)));
            }
        }
    }

    pub(crate) fn hop(&mut self, number: u64, hop: Hop) {
        let Some(lane) = self.cluster.lanes.all.get_mut(&number) else { return };
        let Direction { to, epoch, .. } = *lane.direction(&hop);
        if !self.cluster.runs(to, epoch, || Event::Hop(number, Box::new(hop.clone()))) {
            return;
        }
        match hop {
            Hop::Answer(term, answer) => self.returned(to, term, answer),
            Hop::Request { conn, tag, request } => {
                let Some(lane) = self.cluster.lanes.all.get_mut(&number) else { return };
                let unused = FIRST_ADDRESS + self.cluster.lanes.addresses.len() as u64;
                let address = *lane.addresses.entry(conn).or_insert(unused);
                self.cluster.lanes.addresses.insert(address, number);
                self.execute_relayed(to, address, tag, request);
            }
        }
    }

    fn execute_relayed(&mut self, node: NodeId, conn: u64, id: u64, request: Request) {
        match request {
            Request::Ordered { place, command, .. } => {
                self.cluster.propose_encoded(node, command, Some((conn, id)), place);
            }
            Request::Renew(lease) => self.renew(node, conn, id, lease),
            other => unreachable!("simulated connections do not relay {other:?}"),
        }
    }
}

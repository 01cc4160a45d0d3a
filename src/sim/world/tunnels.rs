//! Followers that serve clients through a tunnel to the leader ([`quorate_core::tunnel`]). This
//! simulates `TunnelActor` and the sessions' signs of life. `lanes.rs` has the way to the leader.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use quorate_core::forward::{Finished, Forwarded, Route, TIMEOUT};
use quorate_core::levels::V0_3;
use quorate_core::raft::Input;
use quorate_core::tunnel::{Admission, SignsOfLife, Situation, Tunnels};
use quorate_core::types::{Entry, Moment, NodeId, Term};
use quorate_core::wire::client::{OpResult, Relay};
use quorate_core::wire::forward::{Answer, Request};

use super::World;
use super::queue::Event;
use crate::chance::Chance;
use crate::coverage::Sometimes;

/// The round trip that nodes believe in, in the runs in which they are apart.
const DISTANCE: Duration = Duration::from_millis(80);

/// What one process knows of the connections that asked for relaying.
#[derive(Default)]
pub(super) struct Relays {
    /// A waiter is a connection and a request id.
    tunnels: Tunnels<Option<(u64, u64)>>,
    forwarded: Forwarded<u64>,
    guests: BTreeMap<u64, Guest>,
    suspended_until: Moment,
    next_signs: Moment,
}

struct Guest {
    wish: Relay,
    /// While `hello` waits: since when, and the session that it asks for.
    waits: Option<(Moment, Option<u64>)>,
    tunnel: Option<u64>,
    unanswered: u64,
    signs: SignsOfLife,
}

impl Relays {
    pub(super) fn applied(&mut self, now: Moment, entry: &Entry, result: Option<&OpResult>) {
        if let Some(result) = result
            && let Some(tag) = self.forwarded.applied(entry, result)
        {
            let answer = Answer { tag, index: entry.index, result: result.clone() };
            self.tunnels.answered(now, answer, None);
        }
    }
}

impl World {
    fn relays(&mut self, node: NodeId) -> Option<&mut Relays> {
        self.machine_mut(node).process.as_mut().map(|process| &mut process.relays)
    }

    fn guest(&mut self, conn: u64) -> Option<&mut Guest> {
        self.relays(self.conns.get(&conn)?.node)?.guests.get_mut(&conn)
    }

    pub(super) fn is_relayed(&mut self, conn: u64) -> bool {
        self.guest(conn).is_some_and(|guest| guest.tunnel.is_some())
    }

    pub(super) fn count_request(&mut self, conn: u64) {
        if let Some(guest) = self.guest(conn) {
            guest.unanswered += 1;
        }
    }

    pub(super) fn count_answer(&mut self, conn: u64) {
        if let Some(guest) = self.guest(conn) {
            guest.unanswered = guest.unanswered.saturating_sub(1);
            guest.signs.answered();
        }
    }

    /// Continues an authenticated `hello`.
    pub(super) fn bind(
        &mut self,
        conn: u64,
        node: NodeId,
        session: Option<u64>,
        wish: Option<Relay>,
    ) {
        let Some(wish) = wish.filter(|_| self.level(node) >= V0_3) else {
            return self.enter(conn, node, session);
        };
        // Such a client only asks for signs of life.
        let waits = (wish != Relay::Never).then_some((Moment(self.now), session));
        let Some(relays) = self.relays(node) else { return };
        let signs = SignsOfLife::default();
        relays.guests.insert(conn, Guest { wish, waits, tunnel: None, unanswered: 1, signs });
        match waits {
            Some(_) => self.tend_relays(node),
            None => self.enter(conn, node, session),
        }
    }

    /// Follows the leader, decides on waiting connections, and sends signs of life.
    pub(super) fn tend_relays(&mut self, node: NodeId) {
        let Some(process) = self.machines.get_mut(&node).and_then(|it| it.process.as_mut()) else {
            return;
        };
        process.relays.guests.retain(|conn, _| self.conns.contains_key(conn));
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
        let now = Moment(self.now);
        let Some(process) = &mut self.machine_mut(node).process else { return };
        let relays = &mut process.relays;
        if relays.tunnels.is_stuck(now, process.status.write_delay)
            || process.incoming.is_some()
            || process.installs
        {
            relays.suspended_until = now + TIMEOUT;
        }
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
            self.observer.sometimes(Sometimes::TunnelEnded);
        }
        self.answer_relayed(node);
        // Requests may still arrive before the connection closes. The tunnel must refuse them.
        for conn in bound {
            let at = self.now + self.latency(conn);
            let last = self.conns.get(&conn).map_or(0, |known| known.last_to_client);
            self.queue.push(at.max(last), Event::Lost { conn });
        }
    }

    fn can_relay(&self, node: NodeId) -> bool {
        self.is_kept_up(node)
            && self.machine(node).process.as_ref().is_some_and(|process| {
                Moment(self.now) >= process.relays.suspended_until
                    && process.state.store().is_known()
                    && process.status.leader.is_some_and(|leader| self.level(leader) >= V0_3)
            })
    }

    fn route_to_leader(&mut self, node: NodeId, current: Option<Route>) -> Option<Route> {
        let status = self.machine(node).status().filter(|_| self.can_relay(node))?;
        let leader = status.leader.filter(|leader| *leader != node)?;
        let term = status.term;
        let same =
            current.filter(|route| route.term == term && self.is_lane_open(route.connection));
        same.or_else(|| Some(Route { leader, term, connection: self.open_lane(node, leader)? }))
    }

    fn admit_guest(&mut self, node: NodeId, conn: u64) {
        let now = Moment(self.now);
        let seed = self.plan.seed;
        let Some(process) = &self.machine(node).process else { return };
        let situation = Situation {
            node,
            leader: process.status.leader,
            distance: Chance::stream(seed, "apart", 0, 0).percent(50).then_some(DISTANCE),
            is_possible: self.can_relay(node),
            tunnel: process.relays.tunnels.open(),
        };
        let client = self.conns.get(&conn).map_or(0, |known| known.client);
        let is_beside = Chance::stream(seed, "beside", client, node.0).percent(70);
        let round_trip = if is_beside { Duration::ZERO } else { DISTANCE };
        let Some(guest) = self.guest(conn) else { return };
        let Some((since, session)) = guest.waits.take() else { return };
        match situation.admit(guest.wish, round_trip, now.since(since)) {
            Admission::Wait => guest.waits = Some((since, session)),
            Admission::Direct => self.enter(conn, node, session),
            Admission::Through(tunnel) => {
                guest.tunnel = Some(tunnel);
                self.send_down(conn, Bytes::new());
                self.enter(conn, node, session);
            }
            Admission::Redirect => self.redirect(node, conn, 0),
        }
    }

    /// Sends a request of a relayed connection to the leader. Without an id, it is not answered.
    pub(super) fn pass_on(&mut self, node: NodeId, conn: u64, id: Option<u64>, request: Request) {
        let now = Moment(self.now);
        self.follow_leader(node);
        let Some(tunnel) = self.guest(conn).and_then(|guest| guest.tunnel) else { return };
        let Some(relays) = self.relays(node) else { return };
        let tag = relays.tunnels.send(now, tunnel, &request, id.map(|id| (conn, id)));
        let Some((tag, route)) = tag.zip(relays.tunnels.route()) else {
            return self.answer_relayed(node);
        };
        if let Request::Ordered { command, .. } = &request {
            relays.forwarded.expect(now, command, tag);
        }
        self.send_request(route.connection, conn, tag, request);
    }

    /// The leader's answer has reached the follower.
    pub(super) fn returned(&mut self, node: NodeId, term: Term, answer: Answer) {
        let now = Moment(self.now);
        let Some(relays) = self.relays(node) else { return };
        if let Some(position) = relays.tunnels.answered(now, answer, Some(term)) {
            self.feed(node, Input::Committed(position));
        }
        self.answer_relayed(node);
    }

    pub(super) fn answer_relayed(&mut self, node: NodeId) {
        let now = Moment(self.now);
        let Some(process) = &mut self.machine_mut(node).process else { return };
        let applied = process.state.applied();
        process.relays.tunnels.applied(now, applied);
        let open = process.relays.tunnels.open();
        for Finished { waiter, index, result } in process.relays.tunnels.drain() {
            let Some((conn, id)) = waiter else { continue };
            let is_open = self.guest(conn).is_some_and(|guest| guest.tunnel == open);
            assert!(!is_open || index <= applied, "node {node} answers {index} before applying it");
            if result.is_ok() && id > 0 {
                self.observer.sometimes(Sometimes::Relayed);
            }
            self.answer_entry(node, conn, id, index, result);
        }
    }

    fn show_life(&mut self, node: NodeId) {
        let now = Moment(self.now);
        let write_delay = self.machine(node).status().map(|it| it.write_delay).unwrap_or_default();
        let Some(relays) = self.relays(node).filter(|it| now >= it.next_signs) else { return };
        relays.next_signs = now + SignsOfLife::CHECK_EVERY;
        let bytes = relays.tunnels.bytes();
        let due = relays.guests.iter_mut().filter_map(|(conn, guest)| {
            (guest.unanswered > 0 && guest.signs.is_due(guest.tunnel.map(|_| bytes), write_delay))
                .then_some(*conn)
        });
        for conn in due.collect::<Vec<u64>>() {
            self.send_down(conn, Bytes::new());
        }
    }
}

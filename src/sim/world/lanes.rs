//! The connections on which followers relay requests, and the leader's end of them. They share the
//! faults of the nodes' links. Messages are numbered, so none arrives twice or after a lost one.

use std::collections::BTreeMap;

use quorate_core::kv::ReadOp;
use quorate_core::types::{Index, NodeId};
use quorate_core::wire::client::OpResult;
use quorate_core::wire::forward::{Answer, Decoder, Encoder, Request};

use super::World;
use super::process::Question;
use super::queue::{Event, Hop};

/// The leader's numbers for relayed connections start here, above those of clients.
const FIRST_ADDRESS: u64 = 1 << 40;

/// All lanes, by number.
#[derive(Default)]
pub(super) struct Lanes {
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

impl World {
    pub(super) fn open_lane(&mut self, node: NodeId, leader: NodeId) -> Option<u64> {
        let is_connected = self.network.link(node, leader)?.connected;
        if !is_connected || self.network.is_cut(node, leader) || !self.machine(leader).is_up() {
            return None;
        }
        let direction = |from, to| Direction {
            from,
            to,
            epoch: self.machine(to).epoch,
            last_arrival: 0,
            has_gap: false,
        };
        let up = direction(node, leader);
        let down = direction(leader, node);
        let number = self.lanes.all.len() as u64;
        self.lanes
            .all
            .insert(number, Lane { up, down, is_closed: false, addresses: BTreeMap::new() });
        Some(number)
    }

    /// A lost message goes unnoticed until the next one gets through, or the network heals.
    pub(super) fn is_lane_open(&self, number: u64) -> bool {
        self.lanes.all.get(&number).is_some_and(|lane| {
            !(lane.is_closed || self.network.calm && (lane.up.has_gap || lane.down.has_gap))
        })
    }

    pub(super) fn send_request(&mut self, lane: u64, conn: u64, tag: u64, request: Request) {
        self.send_hop(lane, Hop::Request { conn, tag, request });
    }

    /// Sends an answer back if `address` belongs to a relayed connection. Returns whether it does.
    pub(super) fn send_back(
        &mut self,
        address: u64,
        tag: u64,
        index: Index,
        result: &OpResult,
    ) -> bool {
        let Some(&lane) = self.lanes.addresses.get(&address) else { return false };
        let term = self.lanes.all.get(&lane).and_then(|lane| self.machine(lane.down.from).term());
        let answer = Answer { tag, index, result: result.clone() };
        for message in Encoder::default().answers(term.unwrap_or_default(), [answer].into_iter()) {
            let (term, answers) =
                Decoder::default().answers(&message).expect("it was just encoded");
            answers.into_iter().for_each(|answer| self.send_hop(lane, Hop::Answer(term, answer)));
        }
        true
    }

    fn send_hop(&mut self, number: u64, hop: Hop) {
        let Some(lane) = self.lanes.all.get_mut(&number) else { return };
        let Direction { from, to, .. } = *lane.direction(&hop);
        let (arrivals, _) = self.arrivals(from, to);
        let Some(lane) = self.lanes.all.get_mut(&number) else { return };
        let direction = lane.direction(&hop);
        match arrivals.first() {
            None => direction.has_gap = true,
            Some(_) if direction.has_gap => lane.is_closed = true,
            Some(at) => {
                direction.last_arrival = direction.last_arrival.max(*at);
                self.queue.push(direction.last_arrival, Event::Hop(number, Box::new(hop)));
            }
        }
    }

    pub(super) fn hop(&mut self, number: u64, hop: Hop) {
        let Some(lane) = self.lanes.all.get_mut(&number) else { return };
        let Direction { to, epoch, .. } = *lane.direction(&hop);
        if !self.runs(to, epoch, || Event::Hop(number, Box::new(hop.clone()))) {
            return;
        }
        match hop {
            Hop::Answer(term, answer) => self.returned(to, term, answer),
            Hop::Request { conn, tag, request } => {
                let Some(lane) = self.lanes.all.get_mut(&number) else { return };
                let unused = FIRST_ADDRESS + self.lanes.addresses.len() as u64;
                let address = *lane.addresses.entry(conn).or_insert(unused);
                self.lanes.addresses.insert(address, number);
                self.execute_relayed(to, address, tag, request);
            }
        }
    }

    fn execute_relayed(&mut self, node: NodeId, conn: u64, id: u64, request: Request) {
        match request {
            Request::Ordered { place, command, .. } => {
                self.propose_encoded(node, command, Some((conn, id)), place);
            }
            Request::Renew(lease) => {
                self.renew(node, lease, Question { conn, id, op: ReadOp::Lease(lease, false) });
            }
            other => unreachable!("simulated connections do not relay {other:?}"),
        }
    }
}

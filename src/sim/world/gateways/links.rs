//! Forwarded requests and their answers. They share the faults of the nodes' links, and may arrive
//! in any order, as they do when a connection is replaced.

use std::time::Duration;

use quorate_core::wire::forward::{Answer, Request};
use quorate_protocol::types::{Moment, NodeId, Term};

use crate::chance::Chance;
use crate::world::cluster::Cluster;
use crate::world::cluster::process::Sender;

pub(super) enum Packet {
    Request(Sender, Request),
    Answer(Sender, Option<Term>, Box<Answer>),
}

pub(super) struct Links {
    chance: Chance,
    /// Each packet with its receiver and its time of arrival.
    packets: Vec<(NodeId, Moment, Packet)>,
}

impl Links {
    pub(super) fn new(seed: u64) -> Self {
        Self { chance: Chance::stream(seed, "forwarded", 0, 0), packets: Vec::new() }
    }

    pub(super) fn send(&mut self, cluster: &mut Cluster, from: NodeId, to: NodeId, packet: Packet) {
        if from == to {
            return self.packets.push((to, Moment(cluster.now), packet));
        }
        let Some(&at) = cluster.arrivals(from, to).0.first() else { return };
        // Some packets are delayed for longer than a call's timeout.
        let is_slow = self.chance.millionths(cluster.plan.network.late_millionths);
        let delay = if is_slow && !cluster.network.calm { self.chance.below(7_000) } else { 0 };
        self.packets.push((to, Moment(at) + Duration::from_millis(delay), packet));
    }

    pub(super) fn receive(&mut self, now: Moment, node: NodeId) -> Vec<Packet> {
        let arrived = self.packets.extract_if(.., |(to, at, _)| *to == node && *at <= now);
        arrived.map(|(_, _, packet)| packet).collect()
    }
}

//! The links between the nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_core::raft::Message;
use quorate_core::types::{Moment, NodeId, Term};
use quorate_core::wire::forward::{Answer, Request};

use crate::chance::Chance;

/// Identifies a forwarded request. Its answer never reaches a later process of the same node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender {
    pub(super) node: NodeId,
    pub(super) restarts: u64,
    pub(super) tag: u64,
}

#[derive(Debug)]
pub(super) enum Packet {
    Raft(NodeId, Message),
    Request(Sender, Request),
    Answer(Sender, Option<Term>, Box<Answer>),
}

pub(super) struct Links {
    chance: Chance,
    /// The share of packets that are lost. As many again are delayed by seconds.
    loss_percent: u64,
    cut_until: BTreeMap<NodeId, Moment>,
    /// Each packet with its receiver and its time of arrival.
    packets: Vec<(NodeId, Moment, Packet)>,
}

impl Links {
    pub(super) fn new(seed: u64, loss_percent: u64) -> Self {
        let chance = Chance::stream(seed, "forwarding links", 0, 0);
        Self { chance, loss_percent, cut_until: BTreeMap::new(), packets: Vec::new() }
    }

    pub(super) fn cut(&mut self, node: NodeId, until: Moment) {
        self.cut_until.insert(node, until);
    }

    pub(super) fn heal(&mut self) {
        self.loss_percent = 0;
    }

    pub(super) fn send(&mut self, now: Moment, from: NodeId, to: NodeId, packet: Packet) {
        if from == to {
            return self.packets.push((to, now, packet));
        }
        let is_cut = |node| self.cut_until.get(&node).is_some_and(|until| now < *until);
        if is_cut(from) || is_cut(to) || self.chance.percent(self.loss_percent) {
            return;
        }
        let is_slow = self.chance.percent(self.loss_percent);
        let delay = Duration::from_millis(if is_slow { self.chance.below(7_000) } else { 0 });
        self.packets.push((to, now + delay, packet));
    }

    pub(super) fn receive(&mut self, now: Moment, node: NodeId) -> Vec<Packet> {
        let arrived = self.packets.extract_if(.., |(to, at, _)| *to == node && *at <= now);
        arrived.map(|(_, _, packet)| packet).collect()
    }
}

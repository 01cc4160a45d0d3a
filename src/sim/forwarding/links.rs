//! The links between the nodes.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use quorate_core::kv::StateMachine;
use quorate_core::raft::Message;
use quorate_core::types::{Index, Moment, NodeId, Term};
use quorate_core::wire::forward::{Answer, Request};

use crate::chance::Chance;

/// Identifies a forwarded request. Its answer never reaches a later process of the same node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sender {
    pub(super) node: NodeId,
    pub(super) restarts: u64,
    pub(super) tag: u64,
}

pub(super) enum Packet {
    Raft(NodeId, Message),
    /// The node's process has died.
    Closed(NodeId),
    Snapshot(NodeId, Box<StateMachine>),
    /// The node has the state up to this index.
    HasSnapshot(NodeId, Index),
    Request(Sender, Request),
    Answer(Sender, Option<Term>, Box<Answer>),
}

pub(super) struct Links {
    chance: Chance,
    /// The share of packets that are lost. As many again are delayed by seconds.
    loss_percent: u64,
    cut: BTreeMap<NodeId, Range<Moment>>,
    /// Until when a link loses its appends, as if it dropped large packets. The receiver lags.
    loses_appends: BTreeMap<(NodeId, NodeId), Moment>,
    /// Each packet with its receiver and its time of arrival.
    packets: Vec<(NodeId, Moment, Packet)>,
}

impl Links {
    pub(super) fn new(seed: u64, loss_percent: u64) -> Self {
        Self {
            chance: Chance::stream(seed, "forwarding links", 0, 0),
            loss_percent,
            cut: BTreeMap::new(),
            loses_appends: BTreeMap::new(),
            packets: Vec::new(),
        }
    }

    pub(super) fn cut(&mut self, node: NodeId, during: Range<Moment>) {
        self.cut.insert(node, during);
    }

    pub(super) fn lose_appends(&mut self, from: NodeId, to: NodeId, until: Moment) {
        self.loses_appends.insert((from, to), until);
    }

    pub(super) fn heal(&mut self) {
        self.loss_percent = 0;
    }

    pub(super) fn send(&mut self, now: Moment, from: NodeId, to: NodeId, packet: Packet) {
        if from == to {
            return self.packets.push((to, now, packet));
        }
        let is_cut = |node| self.cut.get(&node).is_some_and(|during| during.contains(&now));
        let is_too_large = matches!(packet, Packet::Raft(_, Message::AppendEntries { .. }))
            && self.loses_appends.get(&(from, to)).is_some_and(|until| now < *until);
        if is_cut(from) || is_cut(to) || is_too_large || self.chance.percent(self.loss_percent) {
            return;
        }
        // A snapshot takes long, so the log may overtake it.
        let factor = if matches!(packet, Packet::Snapshot(..)) { 5 } else { 1 };
        let is_slow = self.chance.percent(self.loss_percent * factor);
        let delay = Duration::from_millis(if is_slow { self.chance.below(7_000) } else { 0 });
        self.packets.push((to, now + delay, packet));
    }

    pub(super) fn receive(&mut self, now: Moment, node: NodeId) -> Vec<Packet> {
        let arrived = self.packets.extract_if(.., |(to, at, _)| *to == node && *at <= now);
        arrived.map(|(_, _, packet)| packet).collect()
    }
}

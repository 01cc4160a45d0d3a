//! The connections between the nodes, with their handshakes in the order of the actors.

use std::collections::{BTreeMap, BTreeSet};

use quorate_core::bootstrap::Answer;
use quorate_core::handshake::{Peer, judge_bootstrap_member};
use quorate_core::wire::peer::RefusedWhy;
use quorate_protocol::types::{Index, NodeId, StoreId};
use quorate_protocol::wire::client::Conflict;
use quorate_raft::{Input, Message};

use super::{HOSTS, Site};

#[derive(Default)]
pub(super) struct Links {
    /// The open connections, by dialler and acceptor.
    open: BTreeMap<(NodeId, NodeId), Connection>,
    /// These hosts reach only each other. Their other connections stall, and go on afterwards.
    pub(super) apart: BTreeSet<NodeId>,
}

struct Connection {
    /// What the dialler has said in the handshake.
    dialler: Peer,
    /// Each message comes after the number that its sender knew.
    queue: Vec<(StoreId, Message)>,
}

impl Links {
    pub(super) fn send(&mut self, from: NodeId, store: StoreId, messages: Vec<(NodeId, Message)>) {
        for (to, message) in messages {
            if let Some(connection) = self.open.get_mut(&(from, to)) {
                connection.queue.push((store, message));
            }
        }
    }

    fn is_cut(&self, one: NodeId, other: NodeId) -> bool {
        self.apart.contains(&one) != self.apart.contains(&other)
    }
}

impl Site {
    /// Each node dials its members, and the nodes that have dialled it.
    pub(super) fn dial_all(&mut self) {
        for (from, to) in HOSTS.into_iter().flat_map(|from| HOSTS.map(|to| (from, to))) {
            let Some(node) = self.nodes.get(&from) else { continue };
            let is_known = node.shared.status().membership.member(to).is_some()
                || self.links.open.contains_key(&(to, from));
            if from != to && is_known && !self.links.open.contains_key(&(from, to)) {
                let result = self.shake_hands(from, to);
                self.react(from, to, result);
            }
        }
    }

    /// `None` if nobody has answered. A refusal says whether it is the acceptor's.
    fn shake_hands(&mut self, from: NodeId, to: NodeId) -> Option<Result<(), (RefusedWhy, bool)>> {
        let acceptor = self.nodes.get(&to).filter(|_| !self.links.is_cut(from, to))?;
        let dialler = self.nodes.get(&from)?;
        let (hello, challenge) = (dialler.as_peer(), acceptor.as_peer());
        let is_empty = dialler.is_empty();
        if dialler.cluster_id() != acceptor.cluster_id()
            || acceptor.judge(|own| own.judge_store(hello)).is_err()
        {
            return Some(Err((RefusedWhy::Cluster, true)));
        }
        if let Err(refused) = dialler.judge(|own| own.judge(challenge)) {
            return Some(Err((refused.why, false)));
        }
        let accepted = self.with_node(to, |node, _| {
            let bootstrap_member = judge_bootstrap_member(&node.shared.status().membership, from);
            Ok(node.admit(hello)?.and(if is_empty { bootstrap_member } else { Ok(()) }))
        })?;
        if let Err(refused) = accepted {
            return Some(Err((refused.why, true)));
        }
        if let Err(refused) = self.with_node(from, |node, _| node.admit(challenge))? {
            return Some(Err((refused.why, false)));
        }
        self.links.open.insert((from, to), Connection { dialler: hello, queue: Vec::new() });
        self.with_node(from, |node, now| node.feed(now, Input::Connected { peer: to }))?;
        Some(Ok(()))
    }

    /// Does what a dialler does after an attempt.
    fn react(&mut self, from: NodeId, to: NodeId, result: Option<Result<(), (RefusedWhy, bool)>>) {
        let store = self.nodes.get(&to).map(|node| node.store()).unwrap_or_default();
        self.with_node(from, |node, _| {
            node.conflicts.remove(&to);
            if matches!(result, Some(Err((RefusedWhy::Cluster, _)))) {
                node.conflicts.insert(to, store);
            }
            node.disk_conflicts.remove(&to);
            if let Some(Err((RefusedWhy::Incarnation, is_refused))) = result {
                let kind = if is_refused { Conflict::REFUSES_DISK } else { Conflict::OTHER_DISK };
                node.disk_conflicts.insert(to, kind);
            }
            let answer = match result {
                None => Answer::Silent,
                Some(Ok(())) => Answer::Accepted,
                Some(Err((RefusedWhy::Cluster | RefusedWhy::Incarnation, true))) => Answer::Refused,
                Some(Err(_)) => Answer::Unverified,
            };
            let is_empty = node.is_empty();
            if let Some(bootstrap) = node.bootstrap.as_mut().filter(|_| is_empty) {
                bootstrap.answered(to, answer);
                let refused_by = bootstrap.refused_by().clone();
                if answer == Answer::Refused {
                    return node.directory.write(|it| it.first_start = Some(refused_by));
                }
            }
            let is_out =
                matches!(result, Some(Err((RefusedWhy::Incarnation | RefusedWhy::Removed, true))));
            let has_joined = node.directory.identity.is_some_and(|it| it.has_joined);
            let stands_alone = node.shared.status().leader.is_none() && !has_joined;
            if is_out && stands_alone { Err(super::Ended::Refused) } else { Ok(()) }
        });
    }

    pub(super) fn disconnect(&mut self, from: NodeId, to: NodeId) {
        if self.links.open.remove(&(from, to)).is_some() {
            self.with_node(from, |node, now| node.feed(now, Input::Disconnected { peer: to }));
        }
    }

    pub(super) fn deliver_all(&mut self) {
        let mut arriving = Vec::new();
        let Links { open, apart } = &mut self.links;
        for ((from, to), connection) in open {
            if apart.contains(from) == apart.contains(to) {
                let sent = connection.queue.drain(..);
                arriving.extend(
                    sent.map(|(store, it)| (*to, Peer { store, ..connection.dialler }, it)),
                );
            }
        }
        for (to, peer, message) in arriving {
            self.deliver(to, peer, message);
        }
    }

    /// An acceptor also disconnects a refused peer that sends no messages, such as a learner. A
    /// dialler's pings tell the number that it has learned since its handshake.
    pub(super) fn judge_silent_peers(&mut self) {
        let links = &self.links;
        let silent = links.open.iter().filter_map(|((from, to), connection)| {
            let store = self.nodes.get(from)?.store();
            let is_silent = connection.queue.is_empty() && !links.is_cut(*from, *to);
            is_silent.then_some((*to, Peer { store, ..connection.dialler }))
        });
        for (to, peer) in silent.collect::<Vec<_>>() {
            self.judge_again(to, peer);
        }
    }

    /// Closes the connection of a peer that is refused by now. Returns whether it is still open.
    fn judge_again(&mut self, to: NodeId, peer: Peer) -> bool {
        let from = peer.disk.node;
        let is_admitted = self.links.open.contains_key(&(from, to))
            && matches!(self.with_node(to, |node, _| node.admit(peer)), Some(Ok(())));
        if !is_admitted {
            self.disconnect(from, to);
        }
        is_admitted
    }

    fn deliver(&mut self, to: NodeId, peer: Peer, message: Message) {
        let from = peer.disk.node;
        if !self.judge_again(to, peer) {
            return;
        }
        self.check_contact(from, to);
        self.with_node(to, |node, now| match node.bootstrap.as_mut().filter(|_| node.is_waiting) {
            Some(bootstrap) => {
                bootstrap.overheard(&message);
                Ok(())
            }
            None => node.feed(now, Input::Received { from, message }),
        });
    }

    /// Transfers the snapshots that a leader's followers need. Each has a handshake of its own.
    pub(super) fn send_snapshots(&mut self, from: NodeId) {
        let followers = self.nodes.get(&from).map(|node| node.needs_snapshot.clone());
        for peer in followers.unwrap_or_default() {
            let Some(leader) = self.nodes.get(&from) else { return };
            let is_open =
                self.links.open.contains_key(&(from, peer)) && !self.links.is_cut(from, peer);
            let index = leader.state.applied();
            if !is_open || index == Index(0) || !self.chance.percent(30) {
                continue;
            }
            let (hello, snapshot) = (leader.as_peer(), leader.snapshot());
            self.with_node(from, |node, now| {
                node.feed(now, Input::SnapshotStarted { peer, index })
            });
            let is_admitted =
                matches!(self.with_node(peer, |node, _| node.admit(hello)), Some(Ok(())));
            if is_admitted {
                self.check_contact(from, peer);
            }
            let is_sent = is_admitted
                && self.with_node(peer, |node, now| node.receive_snapshot(now, snapshot))
                    == Some(true);
            let end = if is_sent {
                Input::SnapshotSent { peer, index }
            } else {
                Input::SnapshotFailed { peer }
            };
            self.with_node(from, |node, now| node.feed(now, end));
        }
    }
}

//! RaftActor's peers: opens and closes their connections as the membership changes, and sends them
//! the core's messages.

use std::collections::{BTreeMap, BTreeSet};

use actix::prelude::*;
use bytes::{Bytes, BytesMut};
use quorate_core::wire::peer::encode_message;
use quorate_protocol::types::{Membership, NodeId};
use quorate_raft as raft;

use crate::messages::{DropBacklog, Retire, Transmit};
use crate::peer_actor::dial_address::Dialler;
use crate::peer_actor::{self, PeerActor};
use crate::runtime::tasks;

/// The most non-members that this node dials at a time.
const MOST_GUESTS: usize = 16;

/// Creates PeerActors.
pub(crate) struct PeerFactory {
    /// Prepares the connections.
    pub(crate) dialler: Dialler,
    /// Receives the connections' events.
    pub(crate) above: peer_actor::Above,
}

impl PeerFactory {
    fn to(&self, id: NodeId, address: String) -> Addr<PeerActor> {
        let queue_bytes = self.dialler.settings.queues.peer_queue_bytes;
        let dial = self.dialler.raft(id, address);
        tasks::start(PeerActor::new(id, self.above.clone(), dial, queue_bytes))
    }
}

/// The PeerActors of a node. Call [`Self::follow`] with each new membership, before any message is
/// sent to its members, and [`Self::disconnect_former`] at each tick.
pub(crate) struct Peers {
    pub(super) factory: PeerFactory,
    /// The actors, each with the address that it dials.
    open: BTreeMap<NodeId, (String, Addr<PeerActor>)>,
    /// The most recently adopted membership.
    members: Membership,
    /// Former members whose connections have yet to be closed.
    leaving: BTreeSet<NodeId>,
    /// The number of incoming connections from each peer.
    incoming: BTreeMap<NodeId, usize>,
}

impl Peers {
    /// Dials the other members.
    pub(crate) fn new(factory: PeerFactory, members: Membership) -> Self {
        let mut peers = Self {
            factory,
            open: BTreeMap::new(),
            members: members.clone(),
            leaving: BTreeSet::new(),
            incoming: BTreeMap::new(),
        };
        peers.follow(members);
        peers
    }

    /// Where a peer is dialled.
    pub(super) fn address(&self, id: NodeId) -> Option<String> {
        self.open.get(&id).map(|(address, _)| address.clone())
    }

    /// Drops a former leader's unsent messages, which would look like a live leader and delay votes.
    pub(super) fn drop_backlogs(&self) {
        self.open.values().for_each(|(_, peer)| peer.do_send(DropBacklog));
    }

    /// Sends messages to the peers. Identical messages, as up-to-date followers get, are encoded once.
    pub(super) fn transmit(&self, messages: Vec<(NodeId, raft::Message)>) {
        let mut frames: BTreeMap<NodeId, Vec<Bytes>> = BTreeMap::new();
        let mut encoded: Vec<(raft::Message, Bytes)> = Vec::new();
        for (to, message) in messages {
            if matches!(message, raft::Message::FastHeartbeat { .. }) {
                self.factory.dialler.node_status.peers.return_paths.send(to, &message);
                continue;
            }
            let known = encoded.iter().find(|(other, _)| same_content(other, &message));
            let bytes = match known {
                Some((_, bytes)) => bytes.clone(),
                None => {
                    let mut out = BytesMut::new();
                    encode_message(&mut out, &message);
                    let bytes = out.freeze();
                    encoded.push((message, bytes.clone()));
                    bytes
                }
            };
            frames.entry(to).or_default().push(bytes);
        }
        for (to, frames) in frames {
            if let Some((_, peer)) = self.open.get(&to) {
                peer.do_send(Transmit(frames));
            }
        }
    }

    /// Adopts a new membership and connects to the new members.
    pub(super) fn follow(&mut self, new: Membership) {
        let own = self.factory.dialler.settings.id;
        let gone = self.members.ids().filter(|id| new.member(*id).is_none());
        self.leaving.extend(gone.filter(|id| *id != own));
        self.leaving.retain(|id| new.member(*id).is_none());
        for member in new.members.iter().filter(|member| member.id != own) {
            self.reach(member.id, &member.peer);
        }
        self.members = new;
    }

    /// Closes the connections to former members once their removal is committed. Until then a
    /// removed node may be the leader, and needs this node's acknowledgement of the removal.
    pub(super) fn disconnect_former(&mut self, status: &raft::Status) {
        let is_committed = status.membership_committed && status.membership == self.members;
        if self.leaving.is_empty() || !is_committed {
            return;
        }
        for id in std::mem::take(&mut self.leaving) {
            if let Some((_, peer)) = self.open.remove(&id) {
                peer.do_send(Retire);
            }
        }
    }

    /// Makes sure that a PeerActor dials the node at this address.
    fn reach(&mut self, id: NodeId, address: &str) {
        match self.open.get(&id) {
            Some((known, _)) if known == address => return,
            Some((_, peer)) => peer.do_send(Retire),
            None => {}
        }
        let peer = self.factory.to(id, address.to_owned());
        self.open.insert(id, (address.to_owned(), peer));
    }

    /// Dials back a peer that has connected, even if it is not a known member. The number of such
    /// guests is limited, because any program that reaches the peer address can claim to be one.
    pub(super) fn introduced(&mut self, id: NodeId, address: &str) {
        *self.incoming.entry(id).or_default() += 1;
        if id == self.factory.dialler.settings.id || self.members.member(id).is_some() {
            return;
        }
        let guests = self.open.keys().filter(|other| self.is_guest(**other)).count();
        if guests >= MOST_GUESTS && !self.open.contains_key(&id) {
            log::debug!("peer: node {id} is not a member, and the limit on guests is reached");
            return;
        }
        self.reach(id, address);
    }

    /// Handles a closed incoming connection. A guest is no longer dialled after its last one
    /// closes.
    pub(super) fn silenced(&mut self, id: NodeId) {
        let left = self.incoming.get(&id).map_or(0, |open| open.saturating_sub(1));
        if left > 0 {
            self.incoming.insert(id, left);
            return;
        }
        self.incoming.remove(&id);
        if self.is_guest(id)
            && let Some((_, peer)) = self.open.remove(&id)
        {
            peer.do_send(Retire);
        }
    }

    /// Whether the node is neither a member nor in the process of being removed.
    fn is_guest(&self, id: NodeId) -> bool {
        self.members.member(id).is_none() && !self.leaving.contains(&id)
    }
}

/// Whether two messages have the same encoding. The entries need not be compared: one leader's
/// entries between the same indexes are identical.
fn same_content(a: &raft::Message, b: &raft::Message) -> bool {
    use raft::Message::AppendEntries;
    match (a, b) {
        (
            AppendEntries { term: t1, prev: p1, commit: c1, entries: e1 },
            AppendEntries { term: t2, prev: p2, commit: c2, entries: e2 },
        ) => t1 == t2 && p1 == p2 && c1 == c2 && e1.len() == e2.len(),
        _ => false,
    }
}

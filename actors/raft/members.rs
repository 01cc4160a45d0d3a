//! Opens and closes peer connections as the membership changes, and forwards the core's checkpoint
//! and snapshot orders to the other actors.

use actix::prelude::*;
use quorate_core::raft::{Effects, Input};
use quorate_core::types::{Index, Membership, NodeId, Ticket};
use quorate_core::wire::client::Success;

use super::{RaftActor, Waiting};
use crate::messages::reply::{Answers, Outcome, Reply};
use crate::messages::{Capture, Fetch, Install, Peers, Purpose, Retire, Serve, Trim};
use crate::peer::dial::Dialler;
use crate::peer::{self, PeerActor};
use crate::runtime::tasks;

/// The most non-members that this node dials at a time.
const MOST_GUESTS: usize = 16;

/// Creates PeerActors.
pub struct PeerFactory {
    /// Prepares the connections.
    pub dialler: Dialler,
    /// Receives the connection events.
    pub raft: Addr<RaftActor>,
    /// The most bytes that may be queued for one peer.
    pub queue_bytes: usize,
}

impl PeerFactory {
    /// Starts the PeerActor for a member.
    #[must_use]
    pub fn to(&self, id: NodeId, address: String) -> Addr<PeerActor> {
        let above = peer::Above {
            connected: self.raft.clone().recipient(),
            disconnected: self.raft.clone().recipient(),
            received: self.raft.clone().recipient(),
        };
        let dial = self.dialler.raft(id, address);
        tasks::start(PeerActor::new(id, above, dial, self.queue_bytes))
    }
}

impl RaftActor {
    /// Adopts a new membership and connects to the new members.
    pub(super) fn follow_members(&mut self, new: Membership) {
        let own = self.view.node();
        let gone = self.members.ids().filter(|id| new.member(*id).is_none());
        self.leaving.extend(gone.filter(|id| *id != own));
        self.leaving.retain(|id| new.member(*id).is_none());
        for member in new.members.iter().filter(|member| member.id != own) {
            self.reach(member.id, &member.peer);
        }
        self.members = new;
        self.share_peers();
        self.view.update(self.node.status());
    }

    /// Closes the connections to former members once their removal is committed. Until then a
    /// removed node may be the leader, and needs this node's acknowledgement of the removal.
    pub(super) fn disconnect_former_members(&mut self) {
        if self.leaving.is_empty() || !self.node.status().membership_committed {
            return;
        }
        for id in std::mem::take(&mut self.leaving) {
            if let Some((_, peer)) = self.below.peers.remove(&id) {
                peer.do_send(Retire);
            }
        }
        self.share_peers();
    }

    /// Makes sure that a PeerActor dials the node at this address.
    fn reach(&mut self, id: NodeId, address: &str) {
        match self.below.peers.get(&id) {
            Some((known, _)) if known == address => return,
            Some((_, peer)) => peer.do_send(Retire),
            None => {}
        }
        let peer = self.below.peer_factory.to(id, address.to_owned());
        self.below.peers.insert(id, (address.to_owned(), peer));
    }

    /// Dials back a peer that has connected, even if it is not a known member. The number of such
    /// guests is limited, because any program that reaches the peer address can claim to be one.
    pub(super) fn introduced(&mut self, id: NodeId, address: &str) {
        *self.incoming.entry(id).or_default() += 1;
        if id == self.view.node() || self.members.member(id).is_some() {
            return;
        }
        let guests = self.below.peers.keys().filter(|other| self.is_guest(**other)).count();
        if guests >= MOST_GUESTS && !self.below.peers.contains_key(&id) {
            log::debug!("peer: node {id} is not a member, and the limit on guests is reached");
            return;
        }
        self.reach(id, address);
        self.share_peers();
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
            && let Some((_, peer)) = self.below.peers.remove(&id)
        {
            peer.do_send(Retire);
            self.share_peers();
        }
    }

    /// Whether the node is neither a member nor in the process of being removed.
    fn is_guest(&self, id: NodeId) -> bool {
        self.members.member(id).is_none() && !self.leaving.contains(&id)
    }

    fn share_peers(&self) {
        let peers = self.below.peers.iter();
        let peers = peers.map(|(id, (_, peer))| (*id, peer.clone().recipient())).collect();
        self.below.log_store.do_send(Peers(peers));
    }

    /// Forwards the core's orders about checkpoints and snapshots.
    pub(super) fn compact(&self, effects: &mut Effects) {
        if effects.capture {
            self.below.state_machine.do_send(Capture { purpose: Purpose::Checkpoint });
        }
        if let Some(through) = effects.trim.take() {
            self.below.log_store.do_send(Trim(through));
        }
        for fetch in effects.fetches.drain(..) {
            self.below.log_store.do_send(Fetch(fetch));
        }
        if let Some(followers) = effects.snapshots.take() {
            let address = |id: NodeId| {
                let known = self.below.peers.get(&id);
                known.map(|(address, _)| (id, address.clone()))
            };
            let followers = followers.into_iter().filter_map(address).collect();
            self.below.snapshots.do_send(Serve(followers));
        }
        if let Some(verdict) = effects.install.take() {
            self.below.snapshots.do_send(Install(verdict));
        }
    }

    /// Answers the operator requests that have completed.
    pub(super) fn finish(&mut self, done: Vec<Ticket>) {
        let replies = done.into_iter().filter_map(|ticket| match self.tickets.remove(&ticket) {
            Some(Waiting::Write(reply) | Waiting::Turn(reply, _)) => Some(reply),
            Some(Waiting::Reads(_) | Waiting::Advance(_)) | None => None,
        });
        answer_all(replies.collect());
    }

    /// Requests a checkpoint, unless the current one covers all applied entries.
    pub(super) fn checkpoint(&mut self, reply: Reply, ctx: &mut Context<Self>) {
        self.checkpoint_asked.push(reply);
        let status = self.node.status();
        if status.applied == status.checkpoint_index {
            return self.answer_checkpoints();
        }
        self.absorb(Input::Checkpoint, ctx);
    }

    pub(super) fn answer_checkpoints(&mut self) {
        answer_all(std::mem::take(&mut self.checkpoint_asked));
    }
}

fn answer_all(replies: Vec<Reply>) {
    let mut answers = Answers::default();
    for reply in replies {
        answers.add(reply, Outcome { index: Index(0), result: Ok(Success::Empty) });
    }
    answers.send();
}

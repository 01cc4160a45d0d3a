//! Lets a follower confirm its reads itself, while the leader's read index is on its way.
//!
//! A majority that is still in this term after the read arrived shows that no later leader was
//! elected before it. See `docs/raft.md`.

use std::collections::BTreeSet;

use super::{Offer, Shortcut};
use crate::node::{Node, Role};
use crate::quorum::reached;
use crate::types::{Index, NodeId};

/// The replies to one question.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Replies {
    confirmed_by: BTreeSet<NodeId>,
    offer: Option<Offer>,
    /// The offered index, once a majority has confirmed the term.
    pub(crate) index: Option<Index>,
}

impl Node {
    /// Sends the question to the leader, and to the other voters if they are needed.
    pub(crate) fn ask_directly(&mut self, leader: NodeId, id: u64) {
        self.send_shortcut(leader, Shortcut::Ask(id));
        if !self.are_a_quorum([leader, self.config.id]) {
            for voter in self.other_voters().into_iter().filter(|voter| *voter != leader) {
                self.send_shortcut(voter, Shortcut::Ask(id));
            }
        }
    }

    pub(super) fn asked_directly(&mut self, from: NodeId, id: u64) {
        if !matches!(self.role, Role::Leader(_)) {
            // A node that lost its disk may have voted in a later term.
            if !self.is_blank() {
                self.send_shortcut(from, Shortcut::Confirm(id));
            }
            return;
        }
        let is_settled = self.is_settled_leader();
        if is_settled {
            let voters = self.membership.voters().collect();
            let offer = Offer { index: self.read_index(), commit: self.commit, voters };
            self.send_shortcut(from, Shortcut::Offer(id, Box::new(offer)));
        }
        // The follower may be unable to reach the other voters, so a round runs as well.
        if !is_settled || !self.are_a_quorum([self.config.id, from]) {
            self.read_index_asked(from, id);
        }
    }

    pub(super) fn index_offered(&mut self, from: NodeId, id: u64, offer: Offer) {
        self.leader_committed(offer.commit);
        if let Some(question) = self.asking.sent.get_mut(&id) {
            question.replies.offer.get_or_insert(offer);
            self.term_confirmed(from, id);
        }
    }

    pub(super) fn term_confirmed(&mut self, from: NodeId, id: u64) {
        let Some(question) = self.asking.sent.get_mut(&id) else { return };
        let Replies { confirmed_by, offer, index } = &mut question.replies;
        confirmed_by.extend([self.config.id, from]);
        let Some(offer) = offer else { return };
        let mut votes: Vec<_> = offer.voters.iter().map(|id| confirmed_by.contains(id)).collect();
        if reached(&mut votes) {
            *index = Some(offer.index);
        }
    }

    /// Releases the confirmed reads whose index is committed. Until then the entry could be lost
    /// with its leader, and the caller would wait for an index that may never be applied.
    pub(crate) fn release_direct_reads(&mut self) {
        let commit = self.commit.max(self.reported_commit.index);
        self.asking.sent.retain(|_, question| {
            let Some(index) = question.replies.index.filter(|index| *index <= commit) else {
                return true;
            };
            self.out.reads.extend(question.tickets.iter().map(|ticket| (*ticket, index)));
            false
        });
    }
}

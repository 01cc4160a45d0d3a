//! The messages by which a follower counts a majority itself, and saves a round trip.
//!
//! `early_commit` has the rules for writes, and `direct_reads` those for reads. The argument for
//! both is in `docs/raft.md`.

pub(super) mod direct_reads;
pub(super) mod early_commit;

use serde::{Deserialize, Serialize};

use super::message::Message;
use super::node::{Node, Role};
use crate::types::{Index, NodeId};

/// The content of a [`Message::Shortcut`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub enum Shortcut {
    /// The sender's disk has the leader's log up to this entry, which is of the message's term.
    #[serde(rename = "s")]
    Stored(Index),
    /// Are you still in this term? The number identifies the question and is never reused.
    #[serde(rename = "a")]
    Ask(u64),
    /// A follower's answer to that question.
    #[serde(rename = "c")]
    Confirm(u64),
    /// The leader's answer to that question.
    #[serde(rename = "o")]
    Offer(u64, Box<Offer>),
}

/// A read index that becomes valid once a majority has confirmed the term.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub struct Offer {
    /// See [`Node::read_index`].
    pub index: Index,
    /// The leader's commit index.
    pub commit: Index,
    /// The leader's voters. The follower's own list may be out of date.
    pub voters: Vec<NodeId>,
}

impl Shortcut {
    pub(super) fn largest_number(&self) -> u64 {
        match self {
            Shortcut::Stored(index) => index.0,
            Shortcut::Ask(id) | Shortcut::Confirm(id) => *id,
            Shortcut::Offer(id, offer) => offer.index.max(offer.commit).0.max(*id),
        }
    }
}

impl Node {
    /// Handles a message of the current term.
    pub(super) fn shortcut_received(&mut self, from: NodeId, step: Shortcut) {
        match step {
            Shortcut::Stored(index) => self.stored_reported(from, index),
            Shortcut::Ask(id) => self.asked_directly(from, id),
            Shortcut::Confirm(id) => self.term_confirmed(from, id),
            Shortcut::Offer(id, offer) => self.index_offered(from, id, *offer),
        }
    }

    pub(super) fn send_shortcut(&mut self, to: NodeId, step: Shortcut) {
        self.send(to, Message::Shortcut { term: self.term(), step });
    }

    /// Whether this node leads, has committed in its term, and is not changing the members.
    pub(super) fn is_settled_leader(&self) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        self.commit >= leader.term_start && !self.change_under_way()
    }

    /// Whether these two nodes need no third for a quorum.
    pub(super) fn are_a_quorum(&self, pair: [NodeId; 2]) -> bool {
        self.membership.reached(|id| pair.contains(&id))
    }
}

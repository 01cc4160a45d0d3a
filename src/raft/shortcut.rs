//! Lets followers count a majority themselves, which saves a round trip. `src/raft/README.md` explains
//! why this is safe.
//!
//! For writes, the leader reports what its disk has, and followers count the copies. They never
//! commit beyond that report, so the leader knows the highest index that its reads must see. It
//! reports only entries that it has sent to a majority, so a read waits at most for a follower's
//! sync.
//!
//! For reads, a follower asks the voters to confirm the term while it waits for the leader's read
//! index. If a majority is still in this term after the read arrived, no later leader was elected
//! before the read.

use serde::{Deserialize, Serialize};

use crate::message::Message;
use crate::types::{Index, NodeId, Term};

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
    /// See [`Node::read_index`](crate::Node::read_index).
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

    pub(crate) fn in_term(self, term: Term) -> Message {
        Message::Shortcut { term, step: self }
    }
}

//! What the nodes tell each other about who should lead.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::message::Message;
use crate::types::{NodeId, Term};

/// The facts from outside Raft that affect the choice of a successor. The caller provides them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Surroundings {
    /// Whether priorities have an effect, and a leader with a stuck state machine gives way.
    pub allows_priorities: bool,
    /// Whether a leader in [`Trouble`] gives way.
    pub allows_trouble: bool,
    /// Whether this process is about to stop.
    pub is_stopping: bool,
    /// This node's trouble.
    pub trouble: Trouble,
    /// The measured round trips to the peers.
    pub round_trips: BTreeMap<NodeId, Duration>,
}

/// How serious the problems are that make a running node a poor leader.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Hash,
)]
pub enum Trouble {
    /// Nothing is wrong.
    #[default]
    #[serde(rename = "n")]
    None,
    /// The node serves, but slowly or perhaps not for long.
    #[serde(rename = "m")]
    Minor,
    /// As leader, the node refuses writes.
    #[serde(rename = "s")]
    Severe,
}

impl Trouble {
    pub(super) fn is_none(&self) -> bool {
        *self == Self::None
    }

    /// The rank of a node with this trouble and priority.
    #[must_use]
    pub fn rank(self, priority: u16) -> Rank {
        (Reverse(self), priority)
    }
}

/// Orders the nodes as leaders: first by their trouble, then by their priority.
pub type Rank = (Reverse<Trouble>, u16);

/// The content of a [`Message::Priority`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub enum PriorityStep {
    /// A follower tests its link to another voter, in both directions.
    #[serde(rename = "p")]
    Probe,
    /// The answer to a probe.
    #[serde(rename = "e")]
    Echo,
    /// A follower reports to its leader.
    #[serde(rename = "b")]
    Bid(Box<Bid>),
    /// An operator chose the receiver to lead the next term, so it ignores priorities for a while.
    #[serde(rename = "c")]
    Chosen,
    /// A leader asks for bids, because it is in trouble or its state machine is late.
    #[serde(rename = "w")]
    Wanted,
}

impl PriorityStep {
    pub(super) fn in_term(self, term: Term) -> Message {
        Message::Priority { term, step: self }
    }
}

/// A follower's report on whether it should lead.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub struct Bid {
    /// The follower's priority.
    pub priority: u16,
    /// The follower can campaign and is not stopping. It is also unfit if it has trouble that it
    /// cannot report, because some member's version would not understand the report.
    pub is_fit: bool,
    /// The follower's state is current, so it could answer requests at once.
    pub is_caught_up: bool,
    /// The voters that answered a probe within the last election timeout.
    pub reaches: Vec<NodeId>,
    /// The follower's trouble.
    #[serde(default, skip_serializing_if = "Trouble::is_none")]
    pub trouble: Trouble,
}

//! The messages between nodes. Every one is one-way; a reply is just another message.

use serde::{Deserialize, Serialize};

use crate::shortcut::Shortcut;
use crate::succession::bid::PriorityStep;
use crate::types::{Entry, Index, Position, Term};

/// A message from one node to another. Variants are named as in the paper, with short wire names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub enum Message {
    /// Would you vote for me in `term`? Changes nothing on either side (dissertation §9.6).
    #[serde(rename = "pv")]
    PreVote {
        /// The term that the sender would campaign in: its current term plus one.
        term: Term,
        /// The sender's last entry.
        last: Position,
    },
    /// The answer to [`Message::PreVote`].
    #[serde(rename = "pr")]
    PreVoteReply {
        /// The requested term if granted; otherwise the sender's own term.
        term: Term,
        /// Whether the vote would be given.
        granted: bool,
    },
    /// Vote for me in `term` (Raft §5.2).
    #[serde(rename = "rv")]
    RequestVote {
        /// The candidate's term.
        term: Term,
        /// The candidate's last entry.
        last: Position,
        /// The leader asked for this election, so a node may vote even if it still hears that
        /// leader (dissertation §3.10).
        #[serde(default)]
        transfer: bool,
    },
    /// The answer to [`Message::RequestVote`].
    #[serde(rename = "rr")]
    RequestVoteReply {
        /// The voter's term.
        term: Term,
        /// Whether the vote was granted.
        granted: bool,
    },
    /// Entries to store (Raft §5.3); without entries, a probe.
    #[serde(rename = "ae")]
    AppendEntries {
        /// The leader's term.
        term: Term,
        /// The entry before the first one.
        prev: Position,
        /// The leader's commit index.
        commit: Index,
        /// The entries, in order, without a gap.
        entries: Vec<Entry>,
    },
    /// The answer to [`Message::AppendEntries`].
    #[serde(rename = "ar")]
    AppendEntriesReply {
        /// The follower's term.
        term: Term,
        /// The `prev` index of the append, which identifies stale replies; 0 if the append was from
        /// an older term.
        prev: Index,
        /// Whether the entries were accepted.
        outcome: AppendOutcome,
    },
    /// Shows that the leader is alive, and confirms its leadership for reads (dissertation §6.4).
    #[serde(rename = "hb")]
    Heartbeat {
        /// The leader's term.
        term: Term,
        /// The leader's commit index, capped at what the follower has acknowledged.
        commit: Index,
        /// The number of this round of heartbeats, rising within a term.
        round: u64,
        /// Followers keep the entries after this index for lagging members. Earlier entries need
        /// not stay in memory, even on the next leader. 0 if unknown.
        kept_behind: Index,
    },
    /// The answer to [`Message::Heartbeat`]. Promises nothing about the disk.
    #[serde(rename = "hr")]
    HeartbeatReply {
        /// The follower's term.
        term: Term,
        /// The heartbeat's round. It is 0 if the heartbeat was from an older term, or if this reply
        /// only reports that a part of a long message has arrived.
        round: u64,
        /// The index of the follower's last entry, durable or not.
        last: Index,
    },
    /// A copy of a heartbeat that overtakes the appends. It travels against the direction of the
    /// follower's connection.
    #[serde(rename = "fh")]
    FastHeartbeat {
        /// The leader's term.
        term: Term,
        /// The leader's commit index, capped at the follower's match index.
        commit: Index,
        /// The heartbeat's round.
        round: u64,
    },
    /// The answer to [`Message::FastHeartbeat`]. Says nothing about the log.
    #[serde(rename = "fr")]
    FastHeartbeatReply {
        /// The term of both nodes.
        term: Term,
        /// The heartbeat's round.
        round: u64,
    },
    /// Campaign at once: your log holds all of mine (dissertation §3.10).
    #[serde(rename = "tn")]
    TimeoutNow {
        /// The leader's term.
        term: Term,
    },
    /// A follower asks which index it must apply before it answers a read (dissertation §6.4).
    #[serde(rename = "ri")]
    ReadIndex {
        /// The follower's term.
        term: Term,
        /// Identifies the request. Never reused.
        id: u64,
    },
    /// The answer to [`Message::ReadIndex`]. It is sent once a quorum has confirmed a round that
    /// started after the request arrived.
    #[serde(rename = "rx")]
    ReadIndexReply {
        /// The leader's term.
        term: Term,
        /// The request's id.
        id: u64,
        /// The index that must be applied before the read is answered.
        index: Index,
    },
    /// A follower has lost its state, and cannot apply its log until it gets a snapshot.
    #[serde(rename = "ws")]
    WantSnapshot {
        /// The follower's term.
        term: Term,
    },
    /// Lets a follower count a majority itself.
    #[serde(rename = "sc")]
    Shortcut {
        /// The sender's term.
        term: Term,
        /// What the sender reports or asks.
        step: Shortcut,
    },
    /// Helps a leader choose its successor.
    #[serde(rename = "py")]
    Priority {
        /// The sender's term.
        term: Term,
        /// What the sender reports or asks.
        step: PriorityStep,
    },
}

/// The result of an AppendEntries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub enum AppendOutcome {
    /// Everything up to and including this index matches the leader and is durable.
    #[serde(rename = "a")]
    Accepted(Index),
    /// `prev` does not match. The hint is the follower's last entry at or below `prev` in both
    /// index and term. The leader continues from its own last entry at or below the hint, so each
    /// round trip skips a whole term (Raft §5.3, end).
    #[serde(rename = "r")]
    Rejected(Position),
}

/// The upper limit for terms, indexes and rounds, so that no peer can make them overflow. At a
/// million per second it would take 146,000 years to reach.
const LARGEST: u64 = 1 << 62;

impl Message {
    /// The term in the message.
    #[must_use]
    pub fn term(&self) -> Term {
        match self {
            Message::PreVote { term, .. }
            | Message::PreVoteReply { term, .. }
            | Message::RequestVote { term, .. }
            | Message::RequestVoteReply { term, .. }
            | Message::AppendEntries { term, .. }
            | Message::AppendEntriesReply { term, .. }
            | Message::Heartbeat { term, .. }
            | Message::HeartbeatReply { term, .. }
            | Message::FastHeartbeat { term, .. }
            | Message::FastHeartbeatReply { term, .. }
            | Message::TimeoutNow { term }
            | Message::ReadIndex { term, .. }
            | Message::ReadIndexReply { term, .. }
            | Message::Shortcut { term, .. }
            | Message::Priority { term, .. }
            | Message::WantSnapshot { term } => *term,
        }
    }

    /// Whether all numbers in the message are small enough to be real.
    pub(super) fn is_plausible(&self) -> bool {
        let (first, second) = match self {
            Message::PreVote { last, .. } | Message::RequestVote { last, .. } => {
                (last.index.0, last.term.0)
            }
            Message::AppendEntries { prev, commit, .. } => (prev.index.0, commit.0),
            Message::AppendEntriesReply { prev, outcome, .. } => match outcome {
                AppendOutcome::Accepted(index) => (prev.0, index.0),
                AppendOutcome::Rejected(hint) => (prev.0, hint.index.0),
            },
            Message::Heartbeat { commit, round, kept_behind, .. } => {
                (commit.0.max(kept_behind.0), *round)
            }
            Message::HeartbeatReply { round, last, .. } => (last.0, *round),
            Message::FastHeartbeat { commit, round, .. } => (commit.0, *round),
            Message::FastHeartbeatReply { round, .. } => (0, *round),
            Message::Shortcut { step, .. } => (0, step.largest_number()),
            Message::ReadIndex { id, .. } => (0, *id),
            Message::ReadIndexReply { id, index, .. } => (index.0, *id),
            Message::PreVoteReply { .. }
            | Message::RequestVoteReply { .. }
            | Message::TimeoutNow { .. }
            | Message::Priority { .. }
            | Message::WantSnapshot { .. } => (0, 0),
        };
        self.term().0.max(first).max(second) < LARGEST
    }
}

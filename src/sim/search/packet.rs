//! The messages that the search follows.

use quorate_protocol::types::{Index, NodeId};
use quorate_raft::Message;

use super::fingerprint::{Print, print};

/// A message on its way.
#[derive(Debug)]
pub(super) struct Packet {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) message: Message,
    pub(super) print: Print,
}

impl Packet {
    pub(super) fn new(from: NodeId, to: NodeId, message: Message) -> Self {
        let print = print(&(from, to, &message));
        Self { from, to, message, print }
    }

    /// Whether both are appends, or both are replies to appends, of one term and link, and this one
    /// is about a later entry.
    pub(super) fn follows(&self, other: &Self) -> bool {
        use Message::{AppendEntries, AppendEntriesReply};
        let is_later = match (&self.message, &other.message) {
            (AppendEntries { prev, .. }, AppendEntries { prev: it, .. }) => prev.index > it.index,
            (AppendEntriesReply { prev, .. }, AppendEntriesReply { prev: it, .. }) => prev > it,
            _ => false,
        };
        let stream = |packet: &Self| (packet.from, packet.to, packet.message.term());
        is_later && stream(self) == stream(other)
    }
}

/// Whether the search delivers this kind of message. Pre-votes are granted at once, the first
/// heartbeats carry no information, and heartbeat replies serve only read rounds.
pub(super) fn is_followed(message: &Message) -> bool {
    match message {
        Message::RequestVote { .. }
        | Message::RequestVoteReply { .. }
        | Message::AppendEntries { .. }
        | Message::Shortcut { .. }
        | Message::AppendEntriesReply { .. } => true,
        Message::Heartbeat { commit, .. } => *commit > Index(0),
        Message::PreVote { .. }
        | Message::PreVoteReply { .. }
        | Message::HeartbeatReply { .. }
        | Message::TimeoutNow { .. }
        | Message::Priority { .. }
        | Message::ReadIndex { .. }
        | Message::ReadIndexReply { .. }
        | Message::FastHeartbeat { .. }
        | Message::FastHeartbeatReply { .. }
        | Message::WantSnapshot { .. } => false,
    }
}

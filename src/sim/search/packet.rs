//! The messages that the search follows.

use quorate_protocol::types::{Index, NodeId};
use quorate_raft::Message;

use super::print::{Print, print};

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

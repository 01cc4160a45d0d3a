//! I8: a message is sent only after the state that it promises is on disk (Raft figure 2: "updated
//! on stable storage before responding").
//!
//! A vote request promises the candidate's own vote, a granted vote promises that vote, and an
//! acknowledgement promises the entry. Every message promises its term, except for pre-vote
//! requests and granted pre-votes.

use quorate_protocol::types::{Index, NodeId, Term};
use quorate_raft::{AppendOutcome, Message, RoleKind, Shortcut};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::{GlobalState, NodeImage};
use crate::run_log::message_words;

/// Messages promise only durable state.
#[derive(Debug, Default)]
pub(super) struct PromisesAreDurable;

fn broken(
    known: &GlobalState,
    from: NodeId,
    to: NodeId,
    message: &Message,
) -> Option<&'static str> {
    let image = known.nodes.get(&from)?;
    let durable = image.durable_hard_state;
    let term = message.term();
    match message {
        Message::PreVote { .. } | Message::PreVoteReply { granted: true, .. } => return None,
        Message::RequestVote { .. } => {
            if durable.term == term && durable.vote != Some(from) {
                return Some("its own vote");
            }
        }
        Message::RequestVoteReply { granted: true, .. } => {
            if durable.term == term && durable.vote != Some(to) {
                return Some("the vote");
            }
        }
        Message::AppendEntriesReply { outcome: AppendOutcome::Accepted(index), .. } => {
            // Check only within the same term: in a later term, the entry may have been removed
            // again.
            if durable.term == term && index.0 > 0 && image.durable_log.get(*index).is_none() {
                return Some("the entry");
            }
            if durable.term == term && !same_as_the_leaders(known, image, to, term, *index) {
                return Some("the leader's entry");
            }
        }
        Message::Shortcut { step: Shortcut::Stored(index), .. } => {
            let stored = image.durable_log.get(*index).map(|entry| entry.term);
            if durable.term == term && stored != Some(term) {
                return Some("that entry of its term");
            }
        }
        Message::PreVoteReply { .. }
        | Message::RequestVoteReply { .. }
        | Message::AppendEntries { .. }
        | Message::TimeoutNow { .. }
        | Message::Priority { .. }
        | Message::ReadIndex { .. }
        | Message::ReadIndexReply { .. }
        | Message::Shortcut { .. }
        | Message::FastHeartbeat { .. }
        | Message::FastHeartbeatReply { .. }
        | Message::WantSnapshot { .. }
        | Message::AppendEntriesReply { .. }
        | Message::Heartbeat { .. }
        | Message::HeartbeatReply { .. } => {}
    }
    (durable.term < term).then_some("the term")
}

fn same_as_the_leaders(
    known: &GlobalState,
    image: &NodeImage,
    leader: NodeId,
    term: Term,
    index: Index,
) -> bool {
    let Some(leader) = known.nodes.get(&leader) else { return true };
    let leads = leader.role == Some(RoleKind::Leader) && leader.hard_state.term == term;
    !leads || leader.log.get(index) == image.durable_log.get(index)
}

impl Invariant for PromisesAreDurable {
    fn id(&self) -> &'static str {
        "I8"
    }

    fn claim(&self) -> &'static str {
        "a node sends a vote, an acknowledgement or a new term only after syncing it to disk"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Sent { from, to, message } = fact else { return Ok(()) };
        match broken(known, *from, *to, message) {
            None => Ok(()),
            Some(what) => Err(format!(
                "node {from} sends node {to} {}, and {what} is not on its disk",
                message_words(message)
            )),
        }
    }
}

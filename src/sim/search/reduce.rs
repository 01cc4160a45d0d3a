//! Drops messages that make states differ without affecting their future. Runs after every step if
//! the bounds enable it. These messages are dropped:
//!
//! * **Replies that are no longer awaited**, because the receiver has left that term or role.
//! * **Requests that will always be refused**, because the receiver's disk has a newer term or a
//!   vote for another node. The reply could only announce a newer term.
//! * **Vote requests of former candidates**, which could only use up a vote or raise a term.
//! * **Refusals that only announce a newer term.**
//!
//! The term on a disk never decreases, so these conditions are permanent. For the first two kinds,
//! the search verifies that the core really ignores or refuses the message, and keeps it otherwise.
//!
//! A node that misses a newer term this way can still reach it: through a request or append from
//! the node that began the term, or by timing out as a candidate whose messages are lost. Staying
//! in the older term takes no options away from it. The tests check this reasoning against
//! unreduced searches and planted bugs.

use quorate_protocol::types::{HardState, Term};
use quorate_raft::{AppendOutcome, Message, RoleKind};

use super::machine::Machine;
use super::packet::Packet;
use super::state::State;

/// Drops the messages that can no longer matter.
pub(super) fn reduce(
    state: &mut State,
    mut changes_nothing: impl FnMut(&Packet, &Machine) -> bool,
) {
    let State { machines, packets, .. } = state;
    let find = |id| machines.iter().find(|machine| machine.id == id);
    packets.retain(|packet| {
        let (Some(sender), Some(receiver)) = (find(packet.from), find(packet.to)) else {
            return false;
        };
        let moot = is_moot(packet, sender, receiver)
            || (is_idle(packet, receiver) && changes_nothing(packet, receiver));
        !moot
    });
}

/// Whether a message can be dropped regardless of how the receiver would react.
fn is_moot(packet: &Packet, sender: &Machine, receiver: &Machine) -> bool {
    match &packet.message {
        Message::RequestVote { term, .. } => has_left(sender, *term, RoleKind::Candidate),
        Message::RequestVoteReply { .. } | Message::AppendEntriesReply { .. } => {
            is_refusal(&packet.message) && packet.message.term() > receiver.term
        }
        _ => false,
    }
}

/// Whether a correct receiver will always ignore or refuse the message.
fn is_idle(packet: &Packet, receiver: &Machine) -> bool {
    let HardState { term: disk_term, vote } = receiver.disk.hard_state;
    match &packet.message {
        Message::RequestVote { term, .. } => {
            let bound = *term == disk_term && vote.is_some_and(|vote| vote != packet.from);
            *term < disk_term || bound
        }
        Message::AppendEntries { term, .. }
        | Message::Heartbeat { term, .. }
        | Message::Shortcut { term, .. } => *term < disk_term,
        Message::RequestVoteReply { term, .. } => has_left(receiver, *term, RoleKind::Candidate),
        Message::AppendEntriesReply { term, .. } => has_left(receiver, *term, RoleKind::Leader),
        _ => false,
    }
}

pub(super) fn is_refusal(message: &Message) -> bool {
    match message {
        Message::RequestVoteReply { granted, .. } => !granted,
        Message::AppendEntriesReply { outcome, .. } => {
            matches!(outcome, AppendOutcome::Rejected(_))
        }
        _ => false,
    }
}

/// Whether a machine is not in that role in that term, and never will be again.
fn has_left(machine: &Machine, term: Term, role: RoleKind) -> bool {
    let disk_term = machine.disk.hard_state.term;
    let there = machine.term == term && machine.role == role;
    disk_term > term || (disk_term == term && !there)
}

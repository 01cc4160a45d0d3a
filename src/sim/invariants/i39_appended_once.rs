//! I39: a leader does not append a write again while a copy from its own term waits in its log.
//!
//! The exception is a write that the same node appended in an earlier term. A repeat of that copy
//! may still be queued at the state machine, and is appended if the session has no reply for it.

use std::collections::BTreeMap;

use quorate_protocol::types::{Entry, Index, NodeId, Payload, Term};
use quorate_raft::RoleKind;
use quorate_state::kv::Command;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// A write that waits is not appended again.
#[derive(Debug, Default)]
pub(super) struct AppendedOnce {
    first_copies: BTreeMap<(Term, [u64; 3]), Index>,
    /// The first term in which each node appended each write.
    first_terms: BTreeMap<(NodeId, [u64; 3]), Term>,
}

/// The token, session and id of a session's write.
fn write_of(entry: &Entry) -> Option<[u64; 3]> {
    let Payload::Command(bytes) = &entry.payload else { return None };
    let (token, command) = match Command::decode(bytes).ok()? {
        Command::By { token, command } => (token, *command),
        command => (0, command),
    };
    let Command::Write { session: session @ 1.., id, .. } = command else { return None };
    Some([token, session, id])
}

impl Invariant for AppendedOnce {
    fn id(&self) -> &'static str {
        "I39"
    }

    fn claim(&self) -> &'static str {
        "a leader does not append a write again while its own first copy waits in the log"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Staged { node, persist } = fact else { return Ok(()) };
        let Some(image) = known.nodes.get(node) else { return Ok(()) };
        let leads = image.role == Some(RoleKind::Leader);
        for entry in persist.entries.iter().filter(|entry| leads && entry.term == image.term) {
            let Some(write) = write_of(entry) else { continue };
            let index = entry.index;
            let first = *self.first_copies.entry((entry.term, write)).or_insert(index);
            let first_term = *self.first_terms.entry((*node, write)).or_insert(entry.term);
            if first < index && first > image.applied && first_term == entry.term {
                return Err(format!("node {node} appends at {index} what waits at {first}"));
            }
        }
        Ok(())
    }
}

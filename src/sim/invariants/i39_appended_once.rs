//! I39: a leader does not append a write whose first copy of its term still waits in its log.

use std::collections::BTreeMap;

use quorate_core::kv::Command;
use quorate_core::raft::RoleKind;
use quorate_core::types::{Entry, Index, Payload, Term};

use super::Invariant;
use crate::facts::Fact;
use crate::known::Known;

/// A write that waits is not appended again.
#[derive(Debug, Default)]
pub(super) struct AppendedOnce {
    first_copies: BTreeMap<(Term, [u64; 3]), Index>,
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

    fn check(&mut self, known: &Known, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Staged { node, persist } = fact else { return Ok(()) };
        let Some(image) = known.nodes.get(node) else { return Ok(()) };
        let leads = image.role == Some(RoleKind::Leader);
        for entry in persist.entries.iter().filter(|entry| leads && entry.term == image.term) {
            let Some(write) = write_of(entry) else { continue };
            let index = entry.index;
            let first = *self.first_copies.entry((entry.term, write)).or_insert(index);
            if first < index && first > image.applied {
                return Err(format!("node {node} appends at {index} what waits at {first}"));
            }
        }
        Ok(())
    }
}

//! I2, log matching (Raft §5.3): if two logs have an entry with the same index and term, they are
//! identical up to that entry.
//!
//! Checked on every append: an (index, term) always has the same payload and the same preceding
//! term. The full property follows by induction over the index.

use std::collections::BTreeMap;

use quorate_protocol::types::{Entry, NodeId, Term};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::{Digest, GlobalState};

/// An (index, term) identifies an entry and all entries before it.
#[derive(Debug, Default)]
pub(super) struct LogMatching {
    entries: BTreeMap<(u64, Term), (u64, Term)>,
}

impl LogMatching {
    fn add(&mut self, node: NodeId, entry: &Entry, before: Term) -> Result<(), String> {
        let seen = (Digest::of(entry).hash, before);
        let known = *self.entries.entry((entry.index.0, entry.term)).or_insert(seen);
        if known != seen {
            let position = entry.position();
            let what = if known.0 == seen.0 { "the preceding term" } else { "the entry" };
            return Err(format!("{what} at {position} on node {node} differs from another log"));
        }
        Ok(())
    }
}

impl Invariant for LogMatching {
    fn id(&self) -> &'static str {
        "I2"
    }

    fn claim(&self) -> &'static str {
        "if two logs have an entry with the same index and term, they are identical up to that \
         entry"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let (node, entries) = match fact {
            Fact::Staged { node, persist } => (*node, persist.entries.as_slice()),
            Fact::Started { node, log, .. } => (*node, *log),
            _ => return Ok(()),
        };
        let Some(first) = entries.first() else { return Ok(()) };
        let log = match fact {
            Fact::Started { .. } => Some(&known.found),
            _ => known.nodes.get(&node).map(|image| &image.log),
        };
        let before = log.and_then(|log| log.get(first.index.previous()));
        let mut before = before.map(|entry| entry.term).unwrap_or_default();
        for entry in entries {
            self.add(node, entry, before)?;
            before = entry.term;
        }
        Ok(())
    }
}

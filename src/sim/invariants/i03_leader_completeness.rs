//! I3, leader completeness (Raft §5.4): "if a log entry is committed in a given term, then that
//! entry will be present in the logs of the leaders for all higher-numbered terms".
//!
//! Only higher terms are checked. A paused candidate may count its votes late and become leader of
//! an old term after a newer term has committed entries.
//!
//! This catches votes for outdated logs, entries of earlier terms committed by counting copies
//! (figure 8), and disks that lose acknowledged entries.

use std::collections::BTreeSet;

use quorate_protocol::types::{Index, Term};
use quorate_raft::RoleKind;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// A new leader has everything that was committed.
#[derive(Debug, Default)]
pub(super) struct LeaderCompleteness {
    seen: BTreeSet<Term>,
}

impl Invariant for LeaderCompleteness {
    fn id(&self) -> &'static str {
        "I3"
    }

    fn claim(&self) -> &'static str {
        "a new leader's log has every entry that was ever committed"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Drained { node, status, .. } = fact else { return Ok(()) };
        if status.role != RoleKind::Leader || !self.seen.insert(status.term) {
            return Ok(());
        }
        let Some(image) = known.nodes.get(node) else { return Ok(()) };
        for (index, term) in (1..).map(Index).zip(&known.committed_in) {
            if *term < status.term && image.log.get(index) != known.committed.get(index) {
                let term = status.term;
                return Err(format!(
                    "node {node} leads in term {term} without the entry {index}, which was committed"
                ));
            }
        }
        Ok(())
    }
}

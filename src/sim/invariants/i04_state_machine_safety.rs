//! I4, state machine safety (Raft §5.4.3): all nodes commit the same entry at each index, and that
//! entry never changes.
//!
//! Checked whenever a node commits or applies an entry.

use std::collections::BTreeMap;

use quorate_protocol::types::{Index, NodeId};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::{Digest, GlobalState};

/// All nodes commit and apply the same entries.
#[derive(Debug, Default)]
pub(super) struct StateMachineSafety {
    /// The index up to which each node's commits have been compared since it last started.
    compared: BTreeMap<NodeId, Index>,
}

impl StateMachineSafety {
    fn covered(&mut self, known: &GlobalState, node: NodeId, commit: Index) -> Result<(), String> {
        let Some(image) = known.nodes.get(&node) else { return Ok(()) };
        let compared = self.compared.entry(node).or_default();
        for index in (compared.0 + 1..=commit.0).map(Index) {
            if image.log.get(index) != known.committed.get(index) {
                return Err(format!("node {node} commits a different entry at {index}"));
            }
        }
        *compared = commit.max(*compared);
        Ok(())
    }
}

impl Invariant for StateMachineSafety {
    fn id(&self) -> &'static str {
        "I4"
    }

    fn claim(&self) -> &'static str {
        "all nodes commit and apply the same entry at each index, and that entry never changes"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Started { node, .. } => {
                self.compared.remove(node);
                Ok(())
            }
            Fact::Drained { node, status, .. } => self.covered(known, *node, status.commit),
            Fact::Applied { node, entry, .. } => {
                let committed = known.committed.get(entry.index);
                if committed != Some(Digest::of(entry)) {
                    let position = entry.position();
                    return Err(format!(
                        "node {node} applies {position}, but the committed entry is {committed:?}"
                    ));
                }
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

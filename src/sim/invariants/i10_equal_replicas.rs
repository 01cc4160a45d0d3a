//! I10: replicas that have applied the same log have the same state (Raft §2).
//!
//! State hashes, which include sessions and replies, must be equal at the same applied index. This
//! also applies to a state installed from a snapshot.

use quorate_protocol::types::NodeId;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// The state is a function of the log.
#[derive(Debug, Default)]
pub(super) struct EqualReplicas {
    /// The index of the backup that the store began with; 0 if it began empty.
    base: u64,
    /// The first node's hash at each later index.
    hashes: Vec<(u64, NodeId)>,
}

impl Invariant for EqualReplicas {
    fn id(&self) -> &'static str {
        "I10"
    }

    fn claim(&self) -> &'static str {
        "nodes at the same applied index have the same state, including sessions and replies"
    }

    fn check(&mut self, _: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        let (node, index, hash) = match fact {
            Fact::Applied { node, entry, hash, .. } => (node, entry.index.0, hash),
            Fact::Installed { node, position, hash } => (node, position.index.0, hash),
            Fact::StoreRestored { index } => {
                self.base = index.0;
                return Ok(());
            }
            _ => return Ok(()),
        };
        let place = usize::try_from(index - self.base - 1).unwrap_or(usize::MAX);
        let Some((first, by)) = self.hashes.get(place) else {
            if place != self.hashes.len() {
                return Err(format!("node {node} has the state at {index}, which nobody applied"));
            }
            self.hashes.push((*hash, *node));
            return Ok(());
        };
        if first != hash {
            return Err(format!("nodes {by} and {node} differ after applying {index}"));
        }
        Ok(())
    }
}

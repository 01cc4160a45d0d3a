//! I7: a node's indexes are in order and agree with its log.
//!
//! applied <= commit <= last, and durable <= last. A checkpoint covers all trimmed entries. The
//! last index does not exceed the staged log, and the durable index does not exceed the log on
//! disk.

use quorate_protocol::types::Index;
use quorate_raft::Status;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// The order of a node's indexes.
#[derive(Debug, Default)]
pub(super) struct Order;

impl Invariant for Order {
    fn id(&self) -> &'static str {
        "I7"
    }

    fn claim(&self) -> &'static str {
        "applied <= commit <= last and durable <= last; durable entries are on disk, and a \
         checkpoint covers all trimmed entries"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        if let Fact::Trimmed { node, to } = fact {
            let held = known.nodes.get(node).map_or(Index(0), |image| image.checkpoint.index);
            let what =
                || format!("node {node} trims entries up to {to}; its checkpoint holds {held}");
            return if *to > held { Err(what()) } else { Ok(()) };
        }
        let Fact::Drained { node, status, .. } = fact else { return Ok(()) };
        let Some(image) = known.nodes.get(node) else { return Ok(()) };
        let Status { applied, commit, last_index, durable_index, .. } = status;
        let Status { first_index, checkpoint_index, lacks_state, .. } = status;
        let begins_late = |held: u64| first_index.0 > held + 1 && !lacks_state;
        let last = image.log.last().index;
        let held = (1..=durable_index.0).next_back().map(Index);
        let durable = held.is_none_or(|at| {
            // Entries covered by a checkpoint are durable regardless of the log.
            image.durable_log.get(at) == image.log.get(at) || at <= image.checkpoint.index
        });
        let broken = [
            (applied > commit, "applied is beyond commit"),
            (commit > last_index, "commit is beyond the log"),
            (durable_index > last_index, "durable is beyond the log"),
            (begins_late(applied.0), "the log begins after applied"),
            (
                begins_late(image.checkpoint.index.0),
                "the log lacks entries that no checkpoint covers",
            ),
            (*checkpoint_index > image.checkpoint.index, "no such checkpoint is on the disk"),
            (*last_index != last, "the last index differs from the staged log"),
            (*applied > image.applied, "applied is beyond the state machine"),
            (!durable, "entries reported as durable are not on disk"),
        ];
        match broken.iter().find(|(broken, _)| *broken) {
            Some((_, what)) => Err(format!(
                "node {node}: {what} (applied {applied}, commit {commit}, durable {durable_index}, \
                 last {last_index})"
            )),
            None => Ok(()),
        }
    }
}

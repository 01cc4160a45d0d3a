//! I27: a read of a key or range returns the data as of its revision, however old. A revision is
//! reported as compacted only if the store was allowed to drop it.
//!
//! This catches a history that misses, repeats or reorders a change, differs between nodes, is lost
//! in a restart, or is trimmed while there is still room.

use std::collections::BTreeMap;

use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{ErrorCode, Op};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// Reads return the data as of their revision.
#[derive(Debug, Default)]
pub(super) struct ReadsAtARevision {
    /// The pending reads.
    asked: BTreeMap<u64, Op>,
}

impl Invariant for ReadsAtARevision {
    fn id(&self) -> &'static str {
        "I27"
    }

    fn claim(&self) -> &'static str {
        "a read returns the data as of its revision, and old revisions are kept while there is \
         room"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Invoked { call, op: op @ (Op::Get(_) | Op::Range(_)), .. } => {
                self.asked.insert(*call, (*op).clone());
            }
            Fact::Completed { call, outcome, .. } => {
                let Some(op) = self.asked.remove(call) else { return Ok(()) };
                match outcome {
                    Outcome::Done(told) => {
                        let there = known.oracle.read_at(&op, told);
                        if there.as_ref() != Some(told) {
                            return Err(format!("{op:?} gives {told:?}; expected {there:?}"));
                        }
                    }
                    Outcome::NotExecuted(failure) if failure.code == ErrorCode::Compacted => {
                        let oldest = failure.revision.unwrap_or(u64::MAX);
                        if !known.oracle.may_begin_at(oldest) {
                            return Err(format!(
                                "{op:?} is refused: {failure}; that revision must still be kept"
                            ));
                        }
                    }
                    _ => {}
                }
            }
            _ => {}
        }
        Ok(())
    }
}

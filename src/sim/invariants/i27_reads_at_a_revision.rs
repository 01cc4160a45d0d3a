//! I27: what is read of a key or a range is what the log had made of it at that revision, also long ago; and
//! what is said to be kept no more may be gone.
//!
//! Broken by a history that lacks a change, has it twice or in another order, or is another on some node; by
//! one that is lost with a process, or that lets go of what it has room for.

use std::collections::BTreeMap;

use quorate_core::client::Outcome;
use quorate_core::wire::client::{ErrorCode, Op};

use super::Invariant;
use crate::facts::Fact;
use crate::known::Known;

/// Reads give what was there.
#[derive(Debug, Default)]
pub(super) struct ReadsAtARevision {
    /// The reads that are open.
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

    fn check(&mut self, known: &Known, fact: &Fact<'_>) -> Result<(), String> {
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
                            return Err(format!("{op:?} gives {told:?}; there was {there:?}"));
                        }
                    }
                    Outcome::NotExecuted(failure) if failure.code == ErrorCode::Compacted => {
                        let oldest = failure.revision.unwrap_or(u64::MAX);
                        if !known.oracle.may_begin_at(oldest) {
                            return Err(format!(
                                "{op:?} is refused: {failure}; more is to be kept"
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

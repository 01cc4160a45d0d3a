//! I27: a read of a key or range returns the data as of its revision, however old. A revision is
//! reported as compacted only if the store was allowed to drop it.
//!
//! This catches a history that misses, repeats or reorders a change, differs between nodes, is lost
//! in a restart, or is trimmed while there is still room.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{ErrorCode, Op, Success};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// Reads return the data as of their revision.
#[derive(Debug, Default)]
pub(super) struct ReadsAtARevision {
    /// The pending reads.
    asked: BTreeMap<u64, Op>,
    /// The pending reads of a time to live, whose answers have no revision. Each has its key, and
    /// the leases that the key has had since the call, with their times to live.
    expiries: BTreeMap<u64, (Bytes, Vec<Expiry>)>,
}

/// The lease of a key that exists, and its time to live.
type Expiry = Option<(u64, u64)>;

fn expiry(known: &GlobalState, key: &Bytes) -> Expiry {
    let lease = known.oracle.lease_of(key)?;
    Some((lease, known.oracle.lease_ttl_ms(lease).unwrap_or(0)))
}

fn check_expiry(key: &Bytes, possible: &[Expiry], outcome: &Outcome) -> Result<(), String> {
    let reported = match outcome {
        Outcome::Done(Success::Lease(reported)) => Some((reported.lease, reported.ttl_ms)),
        Outcome::NotExecuted(failure) if failure.code == ErrorCode::NotFound => None,
        _ => return Ok(()),
    };
    let is_true = possible.contains(&reported);
    is_true.then_some(()).ok_or_else(|| format!("{key:?} had {possible:?}, and not {outcome:?}"))
}

impl Invariant for ReadsAtARevision {
    fn id(&self) -> &'static str {
        "I27"
    }

    fn claim(&self) -> &'static str {
        "a read returns the data as of its revision, and old revisions are kept within the \
         history's limits"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Invoked {
                call,
                op: op @ (Op::Get(_) | Op::Range(_) | Op::Queues(_) | Op::QueueItems(_)),
                ..
            } => {
                self.asked.insert(*call, (*op).clone());
            }
            Fact::Invoked { call, op: Op::Ttl { key }, .. } => {
                self.expiries.insert(*call, (key.clone(), vec![expiry(known, key)]));
            }
            Fact::Applied { .. } if known.newly_executed.is_some() => {
                self.expiries.values_mut().for_each(|(key, all)| all.push(expiry(known, key)));
            }
            Fact::Completed { call, outcome, .. } => {
                if let Some((key, all)) = self.expiries.remove(call) {
                    return check_expiry(&key, &all, outcome);
                }
                let Some(op) = self.asked.remove(call) else { return Ok(()) };
                match outcome {
                    Outcome::Done(reported) => {
                        let there = known.oracle.read_at(&op, reported);
                        if there.as_ref() != Some(reported) {
                            return Err(format!("{op:?} gives {reported:?}; expected {there:?}"));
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

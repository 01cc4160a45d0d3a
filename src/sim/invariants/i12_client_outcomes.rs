//! I12: the outcome reported to a client is true (dissertation §6.3).
//!
//! A write reported as done was executed at the reported index with the reported result. A write
//! reported as not executed is never executed, in any session. Any other outcome is unknown. Each
//! call ends exactly once.

use std::collections::BTreeMap;

use quorate_protocol::client::Outcome;
use quorate_state::kv::WriteOp;

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;
use crate::oracle::{Execution, same};

#[derive(Debug, Default)]
struct Call {
    write: bool,
    ended: bool,
    /// The call was reported as not executed.
    denied: bool,
    /// The index at which the call was executed successfully.
    executed: Option<u64>,
}

/// Reported outcomes are true.
#[derive(Debug, Default)]
pub(super) struct ClientOutcomes {
    calls: BTreeMap<u64, Call>,
    /// Which call a request belongs to.
    posted: BTreeMap<(u64, u64), u64>,
}

impl ClientOutcomes {
    fn completed(
        &mut self,
        known: &GlobalState,
        call: u64,
        outcome: &Outcome,
    ) -> Result<(), String> {
        let Some(state) = self.calls.get_mut(&call) else {
            return Err(format!("call {call}, which nobody made, ends"));
        };
        if std::mem::replace(&mut state.ended, true) {
            return Err(format!("call {call} ends a second time: {outcome:?}"));
        }
        match outcome {
            Outcome::Done(success) if state.write => {
                // Not every answer includes the index of its entry.
                let named = success.place().map(|(_, index)| index);
                let index = named.or(state.executed).unwrap_or(0);
                let reported = Ok(success.clone());
                let so = known.oracle.at(index).is_some_and(|execution| {
                    execution.fresh
                        && self.posted.get(&(execution.session, execution.id)) == Some(&call)
                        && execution.result.as_ref().is_some_and(|result| same(result, &reported))
                });
                if !so {
                    let at = known.oracle.at(index);
                    return Err(format!(
                        "call {call} returned {success:?}, but the execution was {at:?}"
                    ));
                }
            }
            Outcome::NotExecuted(_) | Outcome::Unreachable { .. } => {
                state.denied = true;
                if let Some(index) = state.executed {
                    return Err(format!(
                        "call {call} was reported as not executed, but was executed at {index}"
                    ));
                }
            }
            Outcome::Done(_) | Outcome::Unknown { .. } => {}
        }
        Ok(())
    }

    fn executed(&mut self, execution: &Execution) -> Result<(), String> {
        let worked = execution.fresh && matches!(execution.result, Some(Ok(_)));
        if !worked || execution.op.is_none() {
            return Ok(());
        }
        let session = execution.session;
        let id = execution.id;
        let index = execution.index;
        let Some(call) = self.posted.get(&(session, id)) else {
            let is_an_operators = matches!(execution.op, Some(WriteOp::SetQuota { .. }));
            if does_nothing(execution) || is_an_operators {
                return Ok(());
            }
            return Err(format!("request {session}:{id} is executed, and no client sent it"));
        };
        let Some(state) = self.calls.get_mut(call) else { return Ok(()) };
        if state.denied {
            return Err(format!(
                "call {call} was reported as not executed, but is now executed at {index}"
            ));
        }
        if let Some(first) = state.executed.replace(index) {
            return Err(format!("call {call} is executed at {first} and again at {index}"));
        }
        Ok(())
    }
}

/// Whether this is the empty transaction that a client sends when it resumes another program's
/// session.
fn does_nothing(execution: &Execution) -> bool {
    let Some(WriteOp::Transaction(transaction)) = &execution.op else { return false };
    transaction.success.is_empty() && transaction.failure.is_empty()
}

impl Invariant for ClientOutcomes {
    fn id(&self) -> &'static str {
        "I12"
    }

    fn claim(&self) -> &'static str {
        "a write reported as done was executed, a write reported as not executed never is, and \
         each call ends once"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Invoked { call, op, .. } => {
                self.calls.insert(*call, Call { write: op.is_write(), ..Call::default() });
                Ok(())
            }
            Fact::Posted { call, session, id, .. } => {
                let first = *self.posted.entry((*session, *id)).or_insert(*call);
                if first == *call {
                    return Ok(());
                }
                Err(format!("request {session}:{id} is sent for call {first} and for call {call}"))
            }
            Fact::Completed { call, outcome, .. } => self.completed(known, *call, outcome),
            Fact::Applied { .. } => match known.newly_executed.and_then(|at| known.oracle.at(at)) {
                Some(execution) => self.executed(execution),
                None => Ok(()),
            },
            _ => Ok(()),
        }
    }
}

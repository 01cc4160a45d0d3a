//! I28: the answer of `resolve` is true and never changes.
//!
//! A write reported as executed had the reported result. A write reported as not executed or as
//! forgotten is not executed by any later entry. This catches an answer that is not recorded in the
//! session.

use std::collections::BTreeMap;

use quorate_protocol::client::Outcome;
use quorate_protocol::wire::client::{Op, Resolved, Success};

use super::Invariant;
use crate::facts::Fact;
use crate::global_state::GlobalState;

/// A session's write.
type Name = (u64, u64);

/// The answers of `resolve` stay true.
#[derive(Debug, Default)]
pub(super) struct ResolveIsFinal {
    /// The pending `resolve` calls.
    asked: BTreeMap<u64, Name>,
    /// The index at which each write was executed.
    executed: BTreeMap<Name, u64>,
    /// The answers given for writes that were not executed.
    reported: BTreeMap<Name, &'static str>,
}

impl ResolveIsFinal {
    fn check_answer(
        &mut self,
        known: &GlobalState,
        name: Name,
        resolved: &Resolved,
    ) -> Result<(), String> {
        let (session, id) = name;
        let executed = self.executed.get(&name);
        let state = resolved.as_str();
        match (resolved, executed) {
            (Resolved::Executed(reported), Some(index)) => {
                let result = known.oracle.at(*index).and_then(|at| at.result.as_ref());
                let place = |result: &Success| result.place();
                let is_it = result.is_some_and(|result| match (result, reported) {
                    // The answer does not identify its operation, so compare only revision and
                    // index.
                    (Ok(result), Ok(reported)) => place(result) == place(reported),
                    (Err(result), Err(reported)) => result.code == reported.code,
                    (Ok(_), Err(_)) | (Err(_), Ok(_)) => false,
                });
                if !is_it {
                    return Err(format!(
                        "write {session}:{id} gave {result:?}, but resolves to {reported:?}"
                    ));
                }
            }
            (Resolved::Executed(_), None) | (Resolved::NotExecuted, Some(_)) => {
                return Err(format!("write {session}:{id} is said to be {state}: {executed:?}"));
            }
            (Resolved::NotExecuted, None) | (Resolved::Forgotten, _) => {
                self.reported.insert(name, state);
            }
        }
        Ok(())
    }
}

impl Invariant for ResolveIsFinal {
    fn id(&self) -> &'static str {
        "I28"
    }

    fn claim(&self) -> &'static str {
        "the answer of `resolve` is true and never changes"
    }

    fn check(&mut self, known: &GlobalState, fact: &Fact<'_>) -> Result<(), String> {
        match fact {
            Fact::Invoked { call, op: Op::Resolve { session, id }, .. } => {
                self.asked.insert(*call, (*session, *id));
            }
            Fact::Completed { call, outcome, .. } => {
                let name = self.asked.remove(call);
                if let (Some(name), Outcome::Done(Success::Resolved(resolved))) = (name, outcome) {
                    return self.check_answer(known, name, resolved);
                }
            }
            Fact::Applied { .. } => {
                let newest = known.newly_executed.and_then(|at| known.oracle.at(at));
                let Some(newest) = newest.filter(|it| it.fresh && it.session != 0) else {
                    return Ok(());
                };
                let name = (newest.session, newest.id);
                self.executed.insert(name, newest.index);
                if let Some(state) = self.reported.get(&name) {
                    let (session, id) = name;
                    return Err(format!(
                        "write {session}:{id} is executed at {}, and was said to be {state}",
                        newest.index
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

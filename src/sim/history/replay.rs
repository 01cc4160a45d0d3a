//! Replays all executed writes and compares every answer with the result.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::Op;

use super::model::{self, Effect, Span, State};
use super::order::{Answer, Order};
use super::violation::{Rule, Violation};
use super::{Operation, text_diagram};

/// A write that the state machine executed. Retries answered from the session do not count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedWrite {
    /// Its log index.
    pub index: u64,
    /// The executed operation. One that writes several keys only increases the revision here.
    pub op: Op,
}

/// Compares a history's answers with a replay of `log`. Returns how many unanswered writes took
/// effect.
///
/// # Errors
/// At the first difference.
pub(super) fn replay(order: &Order<'_>, log: &[LoggedWrite]) -> Result<u64, Violation> {
    let mut store = Store { keys: BTreeMap::new(), revision: 1 };
    let mut answers = order.answers.iter().peekable();
    let mut unclaimed = Vec::new();
    let mut last = 0;
    for write in log {
        // An entry that ends several leases creates several revisions at one index.
        if write.index < last || write.index == last && write.op.key().is_some() {
            let message = format!("the log's index {} follows {last}", write.index);
            return Err(Violation::new(Rule::Execution, [], message));
        }
        last = write.index;
        while let Some(answer) = answers.next_if(|answer| answer.index < write.index) {
            store.answer_outside(answer)?;
        }
        let reported =
            answers.next_if(|answer| answer.index == write.index && answer.operation.op.is_write());
        match reported {
            Some(answer) => store.answer_logged(answer, write)?,
            None if store.execute(&write.op) => unclaimed.push(write),
            None => {}
        }
    }
    for answer in answers {
        store.answer_outside(answer)?;
    }
    assign(order, &unclaimed)?;
    Ok(unclaimed.len() as u64)
}

/// The state that results from replaying the log.
struct Store<'a> {
    keys: BTreeMap<&'a Bytes, State>,
    revision: u64,
}

impl<'a> Store<'a> {
    /// Executes an unanswered write. Returns `false` if the key's value made it fail.
    fn execute(&mut self, op: &'a Op) -> bool {
        let Some(key) = op.key() else {
            // A write to several keys. Those keys are not checked here.
            self.revision += 1;
            return false;
        };
        let state = self.keys.entry(key).or_default();
        let effect = model::effect(op, None, state);
        self.revision += u64::from(effect.writes(state));
        let is_allowed = effect != Effect::Refuse;
        *state = effect.apply(state, Span::exact(self.revision));
        is_allowed
    }

    /// Checks an answer whose index is that of an executed write.
    fn answer_logged(
        &mut self,
        answer: &Answer<'a>,
        write: &'a LoggedWrite,
    ) -> Result<(), Violation> {
        if answer.operation.op != write.op {
            let message = format!("at index {} was executed: {:?}", write.index, write.op);
            return Err(Violation::new(Rule::Execution, [answer.operation], message));
        }
        self.answer(answer)
    }

    /// Checks a read, or an answer at an index where no write was executed.
    fn answer_outside(&mut self, answer: &Answer<'a>) -> Result<(), Violation> {
        if answer.operation.op.is_write() {
            let message = format!("no write was executed at its index {}", answer.index);
            return Err(Violation::new(Rule::Execution, [answer.operation], message));
        }
        self.answer(answer)
    }

    fn answer(&mut self, answer: &Answer<'a>) -> Result<(), Violation> {
        let Answer { operation, reported, index, .. } = *answer;
        let Some(key) = operation.op.key() else { return Ok(()) };
        let state = self.keys.entry(key).or_default();
        self.revision += u64::from(model::effect(&operation.op, None, state).writes(state));
        let Some(after) = model::step(&operation.op, reported, state, Span::exact(self.revision))
        else {
            return Err(wrong_answer(operation, index, state));
        };
        *state = after;
        if answer.revision != self.revision {
            let message = format!("at index {index} the revision is {}", self.revision);
            return Err(Violation::new(Rule::Revision, [operation], message));
        }
        Ok(())
    }
}

/// The violation for an answer that contradicts the key's state.
pub(super) fn wrong_answer(operation: &Operation, index: u64, before: &State) -> Violation {
    let message = format!("before its index {index} the key was {}", text_diagram::state(before));
    Violation::new(Rule::Answer, [operation], message)
}

/// Matches each executed write that has no answer to an identical unanswered operation. That
/// operation must have been called before any operation with a higher index ended, and is used only
/// once.
fn assign(order: &Order<'_>, unclaimed: &[&LoggedWrite]) -> Result<(), Violation> {
    let mut free: BTreeMap<Identity<'_>, Vec<_>> = BTreeMap::new();
    if !unclaimed.is_empty() {
        for maybe in &order.maybes {
            free.entry(identity(&maybe.operation.op)).or_default().push(maybe);
        }
    }
    for write in unclaimed {
        let maybes = free.entry(identity(&write.op)).or_default();
        let equal = maybes.iter().enumerate().filter(|(_, maybe)| maybe.operation.op == write.op);
        // Among identical operations take the lowest lower bound. Indexes increase, so this is
        // safe.
        match equal.min_by_key(|(_, maybe)| maybe.lower_bound) {
            Some((at, maybe)) if maybe.lower_bound < write.index => {
                maybes.swap_remove(at);
            }
            Some((_, maybe)) => {
                let message = format!("it was executed at index {}, before its call", write.index);
                return Err(Violation::new(Rule::Execution, [maybe.operation], message));
            }
            None => return Err(unexplained(order, write)),
        }
    }
    Ok(())
}

/// The violation for an executed write that matches no client operation.
fn unexplained(order: &Order<'_>, write: &LoggedWrite) -> Violation {
    let LoggedWrite { index, op } = write;
    let is_it = |operation: &&Operation| operation.op == *op;
    let refused: Vec<_> = order.refused.iter().copied().filter(is_it).take(1).collect();
    let done = order.answers.iter().map(|answer| answer.operation);
    let (message, operations) = if refused.is_empty() {
        let done: Vec<_> = done.filter(is_it).take(1).collect();
        let once = if done.is_empty() { "nobody asked for it" } else { "once more than asked for" };
        (format!("at index {index} was executed, {once}: {op:?}"), done)
    } else {
        (format!("it was executed at index {index}, but reported as not executed"), refused)
    };
    Violation::new(Rule::Execution, operations, message)
}

/// A lookup key that is equal for identical writes and rarely equal for different ones.
type Identity<'a> = (&'static str, Option<&'a Bytes>, Option<&'a Bytes>);

fn identity(op: &Op) -> Identity<'_> {
    (op.name(), op.key(), op.value())
}

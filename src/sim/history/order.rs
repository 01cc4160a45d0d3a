//! Sorts a history by the servers' log indexes, and checks the rules that this order must satisfy
//! regardless of the values in the answers.

use std::collections::BTreeMap;

use quorate_protocol::wire::client::Success;

use super::violation::{Rule, Violation};
use super::{Execution, Operation, model};

/// An operation that was answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Answer<'a> {
    pub(super) operation: &'a Operation,
    pub(super) reported: &'a Success,
    pub(super) index: u64,
    pub(super) revision: u64,
    /// How many unanswered writes took effect before this operation, derived from its revision.
    pub(super) unanswered: u64,
}

impl Answer<'_> {
    fn is_read(&self) -> bool {
        !self.operation.op.is_write()
    }

    /// The highest index of another write that is visible to this operation.
    pub(super) fn sees(&self) -> u64 {
        if self.is_read() { self.index } else { self.index.saturating_sub(1) }
    }

    /// Whether the answer shows that the operation increased the revision.
    pub(super) fn has_written(&self) -> bool {
        model::has_written(&self.operation.op, self.reported)
    }
}

/// A write that may have taken effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Maybe<'a> {
    pub(super) operation: &'a Operation,
    /// The highest index of an operation that ended before this call. The write's index is higher.
    pub(super) lower_bound: u64,
    /// How many unanswered writes took effect up to `lower_bound`.
    pub(super) unanswered: u64,
}

/// A history in order.
#[derive(Debug, Default)]
pub(super) struct Order<'a> {
    /// Sorted by index. A write comes before the reads at its index.
    pub(super) answers: Vec<Answer<'a>>,
    pub(super) maybes: Vec<Maybe<'a>>,
    /// Writes that were reported as not executed.
    pub(super) refused: Vec<&'a Operation>,
    /// How many operations of each name were answered.
    pub(super) done: BTreeMap<&'static str, u64>,
}

impl<'a> Order<'a> {
    /// Sorts a history by index.
    ///
    /// # Errors
    /// If an answer does not fit its operation, two writes share an index, or the order contradicts
    /// real time.
    pub(super) fn of(history: &'a [Operation]) -> Result<Self, Violation> {
        let mut order = Self::default();
        for operation in history {
            order.add(operation)?;
        }
        order.answers.sort_by_key(|answer| (answer.index, answer.is_read()));
        order.check_indexes()?;
        let lower_bounds = LowerBounds::of(order.answers.iter().map(|it| (it.operation, it.index)));
        order.check_real_time(&lower_bounds)?;
        for maybe in &mut order.maybes {
            maybe.lower_bound =
                lower_bounds.at(maybe.operation.invoked).map_or(0, |lower_bound| lower_bound.index);
        }
        Ok(order)
    }

    fn add(&mut self, operation: &'a Operation) -> Result<(), Violation> {
        if !operation.is_judged() {
            return Ok(());
        }
        match operation.execution() {
            Execution::Maybe => {
                self.maybes.push(Maybe { operation, lower_bound: 0, unanswered: 0 });
            }
            Execution::Not if operation.op.is_write() => self.refused.push(operation),
            Execution::Not => {}
            Execution::Done(reported) => {
                let Some((revision, index)) = reported.place() else {
                    let message = "the answer belongs to another kind of operation";
                    return Err(Violation::new(Rule::Index, [operation], message));
                };
                *self.done.entry(operation.op.name()).or_default() += 1;
                self.answers.push(Answer { operation, reported, index, revision, unanswered: 0 });
            }
        }
        Ok(())
    }

    fn check_indexes(&self) -> Result<(), Violation> {
        for pair in self.answers.windows(2) {
            let [first, second] = pair else { continue };
            if first.index == second.index && !first.is_read() && !second.is_read() {
                let message = format!("two writes have the index {}", first.index);
                let both = [first.operation, second.operation];
                return Err(Violation::new(Rule::Index, both, message));
            }
        }
        Ok(())
    }

    fn check_real_time(&self, lower_bounds: &LowerBounds<'_>) -> Result<(), Violation> {
        for answer in &self.answers {
            let Some(lower_bound) = lower_bounds.at(answer.operation.invoked) else { continue };
            let is_late_enough = lower_bound.index <= answer.sees();
            if is_late_enough || answer.operation.is_stale_read() {
                continue;
            }
            let message = format!(
                "the second was called after the end of the first, and has index {} after {}",
                answer.index, lower_bound.index
            );
            let both = [lower_bound.operation, answer.operation];
            return Err(Violation::new(Rule::RealTime, both, message));
        }
        Ok(())
    }

    /// Derives from the revisions how many unanswered writes took effect before each answer.
    ///
    /// # Errors
    /// If a revision is too low for the writes before it, or too high for the writes requested.
    pub(super) fn count_unanswered(&mut self) -> Result<(), Violation> {
        let mut written = 0;
        let mut before: Option<Answer<'_>> = None;
        for answer in &mut self.answers {
            written += u64::from(answer.has_written());
            let earlier = before.map_or(0, |before| before.unanswered);
            let room = answer.sees().saturating_sub(before.map_or(0, |before| before.index));
            // An empty store is at revision 1.
            let unanswered = answer.revision.checked_sub(1 + written);
            let risen = unanswered.and_then(|unanswered| unanswered.checked_sub(earlier));
            if risen.is_none_or(|risen| risen > room) {
                return Err(wrong_revision(before.as_ref(), answer, 1 + written + earlier));
            }
            answer.unanswered = unanswered.unwrap_or(earlier);
            before = Some(*answer);
        }
        self.check_supply()?;
        self.place_maybes();
        Ok(())
    }

    /// Checks that enough unanswered writes exist to account for the revision of each answer.
    fn check_supply(&mut self) -> Result<(), Violation> {
        self.maybes.sort_by_key(|maybe| maybe.lower_bound);
        for answer in &self.answers {
            let supply = self.maybes.partition_point(|maybe| maybe.lower_bound < answer.sees());
            if answer.unanswered > supply as u64 {
                let message = format!(
                    "revision {} shows {} writes without an answer, there are {supply}",
                    answer.revision, answer.unanswered
                );
                return Err(Violation::new(Rule::Revision, [answer.operation], message));
            }
        }
        Ok(())
    }

    fn place_maybes(&mut self) {
        for maybe in &mut self.maybes {
            let above = self.answers.partition_point(|answer| answer.index <= maybe.lower_bound);
            let last = above.checked_sub(1).and_then(|last| self.answers.get(last));
            maybe.unanswered = last.map_or(0, |answer| answer.unanswered);
        }
    }
}

fn wrong_revision(before: Option<&Answer<'_>>, answer: &Answer<'_>, least: u64) -> Violation {
    let message = format!(
        "index {} has revision {}, where {least} is the one that follows from the operations \
         before it",
        answer.index, answer.revision
    );
    let both = before.map(|before| before.operation).into_iter().chain([answer.operation]);
    Violation::new(Rule::Revision, both, message)
}

/// For each moment, the operation with the largest index among those that have ended. Callers may
/// pass revisions instead of indexes.
pub(super) struct LowerBounds<'a> {
    by_end: Vec<LowerBound<'a>>,
}

#[derive(Clone, Copy)]
pub(super) struct LowerBound<'a> {
    ended: u64,
    pub(super) index: u64,
    pub(super) operation: &'a Operation,
}

impl<'a> LowerBounds<'a> {
    pub(super) fn of(answers: impl Iterator<Item = (&'a Operation, u64)>) -> Self {
        let lower_bound = |(operation, index): (&'a Operation, u64)| {
            operation.ended.map(|ended| LowerBound { ended, index, operation })
        };
        let mut by_end: Vec<LowerBound<'a>> = answers.filter_map(lower_bound).collect();
        by_end.sort_by_key(|lower_bound| lower_bound.ended);
        let mut highest: Option<LowerBound<'a>> = None;
        for lower_bound in &mut by_end {
            if let Some(highest) = highest.filter(|highest| highest.index > lower_bound.index) {
                lower_bound.index = highest.index;
                lower_bound.operation = highest.operation;
            }
            highest = Some(*lower_bound);
        }
        Self { by_end }
    }

    /// The highest-indexed operation that ended before `moment`. An end and a call in the same
    /// microsecond count as concurrent, because their order is unknown.
    pub(super) fn at(&self, moment: u64) -> Option<&LowerBound<'a>> {
        let ended = self.by_end.partition_point(|lower_bound| lower_bound.ended < moment);
        ended.checked_sub(1).and_then(|last| self.by_end.get(last))
    }
}

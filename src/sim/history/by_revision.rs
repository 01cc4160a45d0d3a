//! The witness check in the order of revisions, for histories whose answers lack log indexes, as
//! those of etcd's API do.
//!
//! A watch of all keys says what each revision changed. Like the indexes, these events need not be
//! trusted: the history is linearizable if
//!
//! 1. each answer follows from the store at its revision, and a write causes exactly that
//!    revision's events,
//! 2. each revision has one cause: an answered write, a write with an unknown outcome that is used
//!    only once, or the end of a lease,
//! 3. an operation sees the revision of every operation that ended before its call.

use std::collections::{BTreeMap, BTreeSet};

use quorate_protocol::wire::client::{EventKind, Events, Op, Success};

use super::model::Entry;
use super::multi_key_model::{Changed, DraftModel, Past, has_written};
use super::order::{LowerBounds, Order};
use super::violation::{Rule, Violation};
use super::{Execution, Operation};

/// Checks a history exactly, given the events of every revision from 2 on. Answers with an index
/// other than 0 must also obey the rules for indexes. Keys for which `is_foreign` holds may be
/// written by calls that are not in the history.
///
/// # Errors
/// The first violation found.
pub fn check_with_changes(
    history: &[Operation],
    changes: &[Events],
    is_foreign: fn(&[u8]) -> bool,
) -> Result<(), Violation> {
    check_indexes(history)?;
    let on_keys = || history.iter().filter(|operation| is_on_keys(&operation.op));
    let answers: Vec<Answer<'_>> = on_keys().filter_map(Answer::of).collect::<Result<_, _>>()?;
    let lower_bounds =
        LowerBounds::of(answers.iter().map(|answer| (answer.operation, answer.revision)));
    let mut store = Store::of(changes)?;
    for answer in &answers {
        answer.check_real_time(&lower_bounds)?;
        store.check(answer)?;
    }
    let maybes: Vec<_> =
        on_keys().filter(|operation| operation.execution() == Execution::Maybe).collect();
    let mut causes = Causes::default();
    for change in changes {
        let is_exempt = change.events.iter().all(|event| is_foreign(&event.entry.key));
        if is_exempt || !store.is_unexplained(change) {
            continue;
        }
        let fits = |number: &usize| {
            let Operation { op, invoked, .. } = maybes[*number];
            lower_bounds.at(*invoked).is_none_or(|lower_bound| lower_bound.index < change.revision)
                && store.causes(change.revision, |draft| draft.execute(op, None))
        };
        if !causes.add(change.revision, (0..maybes.len()).filter(fits).collect()) {
            let message =
                format!("no call explains this change, or only one that is used up: {change:?}");
            return Err(Violation::new(Rule::Execution, [], message));
        }
    }
    Ok(())
}

fn is_on_keys(op: &Op) -> bool {
    op.key().is_some() || matches!(op, Op::Range(_) | Op::DeleteRange(_) | Op::Transaction(_))
}

/// Checks that the indexes respect real time, and give the same order as the revisions.
fn check_indexes(history: &[Operation]) -> Result<(), Violation> {
    let has_index = |operation: &&Operation| matches!(operation.execution(), Execution::Done(reported) if reported.place().is_some_and(|(_, index)| index > 0));
    let indexed: Vec<Operation> = history.iter().filter(has_index).cloned().collect();
    let order = Order::of(&indexed)?;
    match order.answers.windows(2).find(|pair| pair[0].revision > pair[1].revision) {
        Some(pair) => {
            let both = pair.iter().map(|answer| answer.operation);
            Err(Violation::new(Rule::Revision, both, "a later index has an earlier revision"))
        }
        None => Ok(()),
    }
}

/// An operation that was answered.
struct Answer<'a> {
    operation: &'a Operation,
    reported: &'a Success,
    revision: u64,
    /// The store's revision when the operation began to execute. If the operation wrote, this is
    /// one below the answer's revision.
    sees: u64,
}

impl<'a> Answer<'a> {
    fn of(operation: &'a Operation) -> Option<Result<Self, Violation>> {
        let Execution::Done(reported) = operation.execution() else { return None };
        let Some((revision, _)) = reported.place() else {
            let message = "the answer belongs to another kind of operation";
            return Some(Err(Violation::new(Rule::Index, [operation], message)));
        };
        let sees = revision.saturating_sub(has_written(&operation.op, reported).into());
        Some(Ok(Self { operation, reported, revision, sees }))
    }

    fn check_real_time(&self, lower_bounds: &LowerBounds<'_>) -> Result<(), Violation> {
        match lower_bounds.at(self.operation.invoked) {
            Some(lower_bound)
                if lower_bound.index > self.sees && !self.operation.is_stale_read() =>
            {
                let message = format!(
                    "the second was called after the end of the first, and found revision {} after {}",
                    self.sees, lower_bound.index
                );
                Err(Violation::new(
                    Rule::RealTime,
                    [lower_bound.operation, self.operation],
                    message,
                ))
            }
            Some(_) | None => Ok(()),
        }
    }
}

/// Every revision of the store.
struct Store {
    past: Past,
    newest: u64,
    /// The revisions that no answered write has claimed yet.
    unclaimed: BTreeMap<u64, Changed>,
}

impl Store {
    fn of(changes: &[Events]) -> Result<Self, Violation> {
        let mut store = Self { past: Past::default(), newest: 1, unclaimed: BTreeMap::new() };
        for change in changes {
            let has_previous = change.events.iter().all(|event| {
                let shown = event.previous.as_ref().map(|shown| shown.as_ref().map(Entry::of));
                shown.is_none_or(|shown| shown == store.past.at(&event.entry.key, store.newest))
            });
            if change.revision != store.newest + 1 || !has_previous {
                let message = format!("revision {} cannot be followed by {change:?}", store.newest);
                return Err(Violation::new(Rule::Revision, [], message));
            }
            store.newest = change.revision;
            store.unclaimed.insert(change.revision, store.past.add(change));
        }
        Ok(store)
    }

    fn check(&mut self, answer: &Answer<'_>) -> Result<(), Violation> {
        let Answer { operation, reported, revision, sees } = *answer;
        let wrong = |rule, message| Err(Violation::new(rule, [operation], message));
        if revision > self.newest {
            return wrong(Rule::Revision, format!("the store never reached revision {revision}"));
        }
        let mut draft = DraftModel::at(&self.past, sees);
        if !draft.execute(&operation.op, Some(reported)) {
            let op = &operation.op;
            return wrong(
                Rule::Answer,
                format!("at revision {sees}, {op:?} cannot yield {reported:?}"),
            );
        }
        let events =
            if sees < revision { self.unclaimed.remove(&revision) } else { Some(Changed::new()) };
        match events {
            Some(events) if events == draft.changed => Ok(()),
            Some(events) => wrong(Rule::Execution, format!("revision {revision} is {events:?}")),
            None => wrong(Rule::Revision, format!("two writes have revision {revision}")),
        }
    }

    /// Whether neither an answered write nor the end of a lease caused this change.
    fn is_unexplained(&self, change: &Events) -> bool {
        let deleted = change.events.first().filter(|event| event.kind == EventKind::Delete);
        let lease = deleted.map_or(0, |event| event.entry.lease);
        let end_lease = |draft: &mut DraftModel<'_>| {
            draft.end_lease(lease);
            true
        };
        self.unclaimed.contains_key(&change.revision)
            && (lease == 0 || !self.causes(change.revision, end_lease))
    }

    /// Whether `execute` succeeds, and changes exactly what an unclaimed revision does.
    fn causes(&self, revision: u64, execute: impl FnOnce(&mut DraftModel<'_>) -> bool) -> bool {
        let mut draft = DraftModel::at(&self.past, revision - 1);
        execute(&mut draft) && self.unclaimed.get(&revision) == Some(&draft.changed)
    }
}

/// Assigns a different unanswered write to each revision, as its cause. Several writes may fit one
/// revision, such as two deletes.
#[derive(Default)]
struct Causes {
    /// The writes that fit each revision.
    candidates: BTreeMap<u64, Vec<usize>>,
    /// The revision that each used write explains.
    used: BTreeMap<usize, u64>,
}

impl Causes {
    fn add(&mut self, revision: u64, candidates: Vec<usize>) -> bool {
        self.candidates.insert(revision, candidates);
        self.assign(revision, &mut BTreeSet::new())
    }

    /// Assigns an unused write to the revision, or a used one whose own revision can switch to
    /// another write (Kuhn's matching).
    fn assign(&mut self, revision: u64, tried: &mut BTreeSet<usize>) -> bool {
        for write in self.candidates[&revision].clone() {
            if tried.insert(write)
                && self.used.get(&write).copied().is_none_or(|other| self.assign(other, tried))
            {
                self.used.insert(write, revision);
                return true;
            }
        }
        false
    }
}

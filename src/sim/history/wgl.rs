//! The linearizability search of Wing and Gong (1993), as refined by Lowe (2017) and porcupine. It
//! looks for any order of the operations that respects real time and explains the answers, without
//! relying on the servers' indexes.
//!
//! ```text
//!   client 1   |--- put "a" ---|          first return: nothing called later can come first,
//!   client 2        |--- put "b" --|      so only the calls before it are tried
//!   client 3                      |-- get -> "a" --|
//! ```
//!
//! * **One key at a time**, since linearizability is local (Herlihy and Wing §3.3).
//! * **Depth first.** Calls and returns form a linked list in time order. If the state allows an
//!   operation, it is removed and the search restarts at the head. Reaching a return undoes the
//!   last choice.
//! * **Memo.** If two orders of the same operations lead to the same state, only the first is
//!   explored. Sets and states are compared in full.
//! * **Unanswered writes ("maybes")** have no return. They are tried last and may be left out. Few
//!   are usually needed in a row, so the first passes limit that number. Writes known not to have
//!   happened are ignored.
//! * **A budget**, since the problem is NP-complete. If it runs out, [`check_or_guess`] tries one
//!   likely order.
//!
//! Answers are compared by values, lengths, counts, numbers and versions, but not by revisions. A
//! compare-and-swap that expects a revision may therefore succeed on any existing entry.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use quorate_protocol::wire::client::{Op, Success};

use super::memo::Memo;
use super::model::{self, Span, State};
use super::{Execution, Operation, index_order_fallback, text_diagram};

/// How many unanswered writes may follow each other, for each pass of the search. Short chains
/// explain most valid histories, but an unlimited search would try long ones first.
const CHAINS: [usize; 5] = [0, 1, 2, 4, usize::MAX];

/// The budget for shrinking a counterexample, as a multiple of the search's budget.
const SHRINK_FACTOR: u64 = 4;

/// What the search found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Linearizability {
    /// Every key has a valid order.
    Linearizable,
    /// This key has no valid order.
    Violation(Counterexample),
    /// The budget ran out for this key, and no other key has a violation. This counts as a failure.
    Unknown {
        /// The key.
        key: Bytes,
        /// How many steps were tried.
        steps: u64,
    },
}

/// Operations of one key that no order explains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counterexample {
    /// The key.
    pub key: Bytes,
    /// The operations called before the first unexplainable answer, without irrelevant reads. The
    /// operation with that answer comes last.
    pub operations: Vec<Operation>,
}

impl fmt::Display for Counterexample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let key = text_diagram::text(&self.key);
        writeln!(f, "key {key}: no order of these operations explains the answers")?;
        text_diagram::draw(f, &self.operations)?;
        let Some(last) = self.operations.last() else { return Ok(()) };
        writeln!(f, "the first answer that cannot be:")?;
        writeln!(f, "  {}", text_diagram::line(last))
    }
}

/// Searches for a valid order of each key's operations, with at most `budget` steps per key.
#[must_use]
pub fn check(history: &[Operation], budget: u64) -> Linearizability {
    check_keys(history, budget, |_| false)
}

/// Like [`check`], but if a key's budget runs out, also tries the order of the answers' indexes.
/// That order is accepted if it respects real time and explains every answer.
#[must_use]
pub fn check_or_guess(history: &[Operation], budget: u64) -> Linearizability {
    check_keys(history, budget, index_order_fallback::explains)
}

fn check_keys(
    history: &[Operation],
    budget: u64,
    guess: impl Fn(&[&Operation]) -> bool,
) -> Linearizability {
    let mut keys: BTreeMap<&Bytes, Vec<&Operation>> = BTreeMap::new();
    for operation in history {
        if let Some(key) = operation.op.key().filter(|_| operation.is_judged())
            && operation.execution() != Execution::Not
            && !operation.is_stale_read()
        {
            keys.entry(key).or_default().push(operation);
        }
    }
    let mut verdict = Linearizability::Linearizable;
    for (key, operations) in keys {
        let mut left = budget;
        match search(&operations, u64::MAX, &mut left) {
            SearchResult::Order => {}
            SearchResult::OutOfBudget if guess(&operations) => {}
            SearchResult::OutOfBudget => {
                verdict = Linearizability::Unknown { key: key.clone(), steps: budget };
            }
            SearchResult::NoOrder => {
                let operations = shrink(operations, budget.saturating_mul(SHRINK_FACTOR));
                return Linearizability::Violation(Counterexample { key: key.clone(), operations });
            }
        }
    }
    verdict
}

/// Searches for a valid order of one key's operations, using only the history up to `until`.
fn search(operations: &[&Operation], until: u64, budget: &mut u64) -> SearchResult {
    for chain in CHAINS {
        let mut search = Search::new(operations, until, chain);
        match search.run(budget) {
            SearchResult::NoOrder if search.is_limited => {}
            found => return found,
        }
    }
    SearchResult::OutOfBudget
}

/// The result of the search for one key.
#[derive(Debug)]
enum SearchResult {
    Order,
    NoOrder,
    OutOfBudget,
}

/// An operation that was answered.
#[derive(Debug)]
struct Call<'a> {
    op: &'a Op,
    reported: &'a Success,
    /// The highest version that the key may have before this call.
    version: u64,
}

/// A write that may have taken effect.
#[derive(Debug)]
struct Maybe<'a> {
    op: &'a Op,
    invoked: u64,
    /// An identical write that was called earlier. The two are interchangeable, so the earlier one
    /// is always taken first.
    twin: Option<usize>,
}

/// What to try next.
#[derive(Clone, Copy, Debug)]
enum Cursor {
    /// An entry of the list.
    Entry(usize),
    /// A maybe that is tried before the return at this time.
    Maybe(usize, u64),
}

/// The search on one key.
#[derive(Debug)]
struct Search<'a> {
    calls: Vec<Call<'a>>,
    maybes: Vec<Maybe<'a>>,
    list: List,
    /// A bit set of the operations placed so far: first the calls, then the maybes.
    taken: Vec<u64>,
    state: State,
    memo: Memo,
    /// The operations placed so far, in order, each with the state before it.
    path: Vec<(Cursor, State)>,
    /// How many maybes may follow each other.
    chain: usize,
    /// Whether the `chain` limit has cut off part of the search.
    is_limited: bool,
}

impl<'a> Search<'a> {
    /// A search that treats answers after `until` as not yet received.
    fn new(operations: &[&'a Operation], until: u64, chain: usize) -> Self {
        let mut calls = Vec::new();
        let mut maybes: Vec<Maybe<'a>> = Vec::new();
        let mut times = Vec::new();
        let rises = !operations.iter().any(|operation| model::may_remove(&operation.op));
        for operation in operations.iter().filter(|operation| operation.invoked <= until) {
            let Operation { op, invoked, ended, .. } = *operation;
            let known = ended.is_some_and(|ended| ended <= until);
            match operation.execution() {
                Execution::Done(reported) if known || until == u64::MAX => {
                    let version = model::version_before(reported).filter(|_| rises);
                    calls.push(Call { op, reported, version: version.unwrap_or(u64::MAX) });
                    times.push((*invoked, ended.unwrap_or(u64::MAX)));
                }
                Execution::Done(_) | Execution::Maybe if op.is_write() => {
                    maybes.push(Maybe { op, invoked: *invoked, twin: None });
                }
                Execution::Done(_) | Execution::Maybe | Execution::Not => {}
            }
        }
        pair(&mut maybes);
        let taken = vec![0; (calls.len() + maybes.len()).div_ceil(64)];
        let list = List::new(&times);
        let memo = Memo::default();
        let path = Vec::new();
        Self { calls, maybes, list, taken, state: None, memo, path, chain, is_limited: false }
    }

    fn run(&mut self, budget: &mut u64) -> SearchResult {
        let mut cursor = self.list.first();
        while let Some(next) = cursor {
            let Some(left) = budget.checked_sub(1) else { return SearchResult::OutOfBudget };
            *budget = left;
            cursor = match self.after(next) {
                Some(after) if self.take(next, &after) => {
                    let before = std::mem::replace(&mut self.state, after);
                    self.path.push((next, before));
                    if let Cursor::Entry(entry) = next {
                        self.list.lift(entry);
                    }
                    let Some(first) = self.list.first() else { return SearchResult::Order };
                    Some(first)
                }
                Some(_) | None => self.following(next).or_else(|| self.undo()),
            };
        }
        if self.list.is_empty() { SearchResult::Order } else { SearchResult::NoOrder }
    }

    /// The state after the operation at `cursor`; `None` if it is impossible or useless here.
    fn after(&self, cursor: Cursor) -> Option<State> {
        match cursor {
            Cursor::Entry(entry) => {
                let call = self.calls.get(self.list.operation(entry))?;
                let after = model::step(call.op, call.reported, &self.state, Span::ANY)?;
                let is_read = !call.op.is_write();
                (is_read || self.is_in_time(&after, self.list.operation(entry))).then_some(after)
            }
            Cursor::Maybe(number, _) => {
                self.after_maybe(number).filter(|after| self.is_in_time(after, usize::MAX))
            }
        }
    }

    fn after_maybe(&self, number: usize) -> Option<State> {
        let maybe = self.maybes.get(number)?;
        let is_left = |number: usize| !self.is_taken(self.calls.len() + number);
        if !is_left(number) || maybe.twin.is_some_and(is_left) {
            return None;
        }
        let effect = model::effect(maybe.op, None, &self.state);
        effect.writes(&self.state).then(|| effect.apply(&self.state, Span::ANY))
    }

    /// Checks that no remaining call saw an older version. The version of a key that is never
    /// deleted cannot decrease.
    fn is_in_time(&self, after: &State, taken_now: usize) -> bool {
        let version = after.as_ref().map_or(0, |entry| entry.version);
        let mut calls = self.calls.iter().enumerate();
        !calls.any(|(bit, call)| call.version < version && bit != taken_now && !self.is_taken(bit))
    }

    /// How many maybes were taken since the last call.
    fn chained(&self) -> usize {
        let is_maybe = |(cursor, _): &&(Cursor, State)| matches!(cursor, Cursor::Maybe(..));
        self.path.iter().rev().take_while(is_maybe).count()
    }

    fn bit(&self, cursor: Cursor) -> usize {
        match cursor {
            Cursor::Entry(entry) => self.list.operation(entry),
            Cursor::Maybe(number, _) => self.calls.len() + number,
        }
    }

    fn is_taken(&self, bit: usize) -> bool {
        self.taken[bit / 64] & (1 << (bit % 64)) != 0
    }

    /// Marks an operation as taken. Returns `false` and does nothing if the result was visited
    /// before.
    fn take(&mut self, cursor: Cursor, after: &State) -> bool {
        let chained = match cursor {
            Cursor::Entry(_) => 0,
            Cursor::Maybe(..) => self.chained() + 1,
        };
        self.flip(cursor);
        self.taken.push(chained as u64);
        let is_new = self.memo.insert(&self.taken, after);
        self.taken.pop();
        if !is_new {
            self.flip(cursor);
        }
        is_new
    }

    fn flip(&mut self, cursor: Cursor) {
        let bit = self.bit(cursor);
        self.taken[bit / 64] ^= 1 << (bit % 64);
    }

    /// The next candidate after `cursor` in the same state: the calls up to the first return, then
    /// the maybes that were called before that return.
    fn following(&mut self, cursor: Cursor) -> Option<Cursor> {
        let (number, before) = match cursor {
            Cursor::Entry(entry) => match self.list.after(entry) {
                Next::Call(entry) => return Some(Cursor::Entry(entry)),
                Next::Return(time) => (0, time),
            },
            Cursor::Maybe(number, before) => (number + 1, before),
        };
        let is_there = self.maybes.get(number).is_some_and(|maybe| maybe.invoked <= before);
        let may_follow = is_there && self.chained() < self.chain;
        self.is_limited |= is_there && !may_follow;
        may_follow.then_some(Cursor::Maybe(number, before))
    }

    /// Undoes the last choice and returns the next candidate, if any.
    fn undo(&mut self) -> Option<Cursor> {
        loop {
            let (last, before) = self.path.pop()?;
            self.flip(last);
            self.state = before;
            if let Cursor::Entry(entry) = last {
                self.list.unlift(entry);
            }
            if let Some(next) = self.following(last) {
                return Some(next);
            }
        }
    }
}

/// What follows an entry of the list.
enum Next {
    /// The call at this entry.
    Call(usize),
    /// A return, at this time.
    Return(u64),
}

/// Sorts maybes by call time and links each to its twin.
fn pair(maybes: &mut [Maybe<'_>]) {
    maybes.sort_by_key(|maybe| maybe.invoked);
    for later in 1..maybes.len() {
        let (earlier, rest) = maybes.split_at_mut(later);
        if let Some(maybe) = rest.first_mut() {
            maybe.twin = earlier.iter().rposition(|twin| twin.op == maybe.op);
        }
    }
}

/// Calls and returns in real time, as a list from which operations are lifted and put back.
/// Entry 0 is the head; operation `n` has its call at entry `2n + 1`, its return at `2n + 2`.
#[derive(Debug)]
struct List {
    next: Vec<usize>,
    previous: Vec<usize>,
    /// When each operation returned.
    returns: Vec<u64>,
}

impl List {
    fn new(times: &[(u64, u64)]) -> Self {
        let mut entries = Vec::with_capacity(2 * times.len());
        for (operation, (invoked, ended)) in times.iter().enumerate() {
            // A call and a return in the same microsecond count as concurrent: calls first.
            entries.push((*invoked, false, 2 * operation + 1));
            entries.push((*ended, true, 2 * operation + 2));
        }
        entries.sort_unstable();
        let mut next = vec![0; entries.len() + 1];
        let mut previous = vec![0; entries.len() + 1];
        let mut last = 0;
        for (_, _, entry) in entries {
            next[last] = entry;
            previous[entry] = last;
            last = entry;
        }
        previous[0] = last;
        Self { next, previous, returns: times.iter().map(|(_, ended)| *ended).collect() }
    }

    fn is_empty(&self) -> bool {
        self.next[0] == 0
    }

    /// The first call.
    fn first(&self) -> Option<Cursor> {
        (!self.is_empty()).then(|| Cursor::Entry(self.next[0]))
    }

    fn operation(&self, entry: usize) -> usize {
        (entry - 1) / 2
    }

    /// The entry after a call. One always exists, because the call's own return follows it.
    fn after(&self, call: usize) -> Next {
        let next = self.next[call];
        if next % 2 == 1 { Next::Call(next) } else { Next::Return(self.returns[next / 2 - 1]) }
    }

    /// Takes out a call and its return.
    fn lift(&mut self, call: usize) {
        for entry in [call, call + 1] {
            let next = self.next[entry];
            let previous = self.previous[entry];
            self.next[previous] = next;
            self.previous[next] = previous;
        }
    }

    /// Reinserts the call and return that were removed last.
    fn unlift(&mut self, call: usize) {
        for entry in [call + 1, call] {
            let next = self.next[entry];
            let previous = self.previous[entry];
            self.next[previous] = entry;
            self.previous[next] = entry;
        }
    }
}

/// The shortest prefix of the history that has no valid order, without irrelevant reads. The result
/// may be longer if the budget runs out.
fn shrink(mut operations: Vec<&Operation>, mut budget: u64) -> Vec<Operation> {
    operations.sort_by_key(|operation| operation.ended.unwrap_or(u64::MAX));
    if let Some(until) = first_failure(&operations, &mut budget) {
        let is_late = |ended: Option<u64>| ended.is_none_or(|ended| ended > until);
        operations.retain(|operation| {
            operation.invoked <= until && (operation.op.is_write() || !is_late(operation.ended))
        });
        drop_needless_reads(&mut operations, until, &mut budget);
        // A stable sort that moves the offending operation to the end.
        operations.sort_by_key(|operation| operation.ended == Some(until));
    }
    operations.into_iter().cloned().collect()
}

fn fails(operations: &[&Operation], until: u64, budget: &mut u64) -> bool {
    matches!(search(operations, until, budget), SearchResult::NoOrder)
}

/// The time of the first unexplainable answer; `None` if the budget runs out.
fn first_failure(operations: &[&Operation], budget: &mut u64) -> Option<u64> {
    let mut ends: Vec<u64> = operations.iter().filter_map(|operation| operation.ended).collect();
    ends.dedup();
    // Every prefix of a valid history is valid, so bisection finds the first failure.
    let first = ends.partition_point(|end| !fails(operations, *end, budget));
    ends.get(first).copied()
}

/// Drops each read that is not needed for the history to remain a violation.
fn drop_needless_reads(operations: &mut Vec<&Operation>, until: u64, budget: &mut u64) {
    let mut at = 0;
    while let Some(operation) = operations.get(at).copied() {
        let is_last = operation.ended == Some(until);
        if operation.op.is_write() || is_last {
            at += 1;
            continue;
        }
        operations.remove(at);
        if !fails(operations, until, budget) {
            operations.insert(at, operation);
            at += 1;
        }
    }
}

//! The witness check: the servers report the order in which operations took effect, and this module
//! verifies that the order explains every answer and respects real time.
//!
//! Each answer carries a log index: the write's own, or the index at which a read was served. The
//! history is linearizable if
//!
//! 1. no two writes have the same index,
//! 2. an operation's index is at least that of every operation that ended before its call, and
//!    strictly higher for a write,
//! 3. a replay in index order, with a write before the reads at its index, reproduces every answer:
//!    values, lengths, counts, numbers, versions and revisions.
//!
//! Writes with an unknown outcome have no index. [`check_with_log`] finds them in the log of
//! executed writes and is exact. [`check`] has no log, so it searches for positions that explain
//! the answers. It searches each key separately, so it does not notice if unknown writes to two
//! keys are given the same revision.
//!
//! Reads with consistency `stale` are compared with the replay but may return old data.

use std::collections::BTreeMap;

use super::Operation;
pub use super::by_revision::check_with_changes;
use super::key_history::{KeyHistory, Misfit};
use super::order::Order;
use super::replay;
pub use super::replay::LoggedWrite;
pub use super::violation::{Rule, Violation};

/// The most nodes that the search for unknown writes may visit, over all keys. It needs one per
/// answer, and a few more for each unknown write whose effect is visible.
const SEARCH_NODES: u64 = 200_000;

/// Statistics of a history that passed the check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OrderSummary {
    /// How many operations of each name were answered.
    pub done: BTreeMap<&'static str, u64>,
    /// How many writes have an unknown outcome or never ended.
    pub unknown: u64,
    /// How many unknown writes took effect. Without a log, only those visible in an answer count.
    pub unknown_applied: u64,
}

/// Checks a history using the indexes in its answers. This takes about as long as sorting, unless
/// many unknown writes to one key took effect.
///
/// # Errors
/// The first violation found, or that the search for unknown writes ran out of budget.
pub fn check(history: &[Operation]) -> Result<OrderSummary, Violation> {
    let mut order = Order::of(history)?;
    order.count_unanswered()?;
    let mut keys: BTreeMap<_, KeyHistory<'_>> = BTreeMap::new();
    for answer in &order.answers {
        keys.entry(answer.operation.op.key()).or_default().answers.push(*answer);
    }
    for maybe in &order.maybes {
        keys.entry(maybe.operation.op.key()).or_default().maybes.push(*maybe);
    }
    let mut budget = SEARCH_NODES + order.answers.len() as u64;
    let mut applied = 0;
    for key in keys.values() {
        applied += key.fit(&mut budget).map_err(|misfit| violation(key, misfit))?;
    }
    Ok(witnessed(order, applied))
}

/// Checks a history exactly, by replaying the log. Each answer must match the replay, each answered
/// write must be in the log at its index, and every other logged write must have an unknown
/// outcome.
///
/// Failed increments may or may not be in `log`. Appends refused as too large must not be.
///
/// # Errors
/// The first violation found.
pub fn check_with_log(
    history: &[Operation],
    log: &[LoggedWrite],
) -> Result<OrderSummary, Violation> {
    let order = Order::of(history)?;
    let applied = replay::replay(&order, log)?;
    Ok(witnessed(order, applied))
}

fn witnessed(order: Order<'_>, unknown_applied: u64) -> OrderSummary {
    let Order { done, maybes, .. } = order;
    OrderSummary { done, unknown: maybes.len() as u64, unknown_applied }
}

fn violation(key: &KeyHistory<'_>, misfit: Misfit) -> Violation {
    match misfit {
        Misfit::Answer(at, state) => match key.answers.get(at) {
            Some(answer) => replay::wrong_answer(answer.operation, answer.index, &state),
            None => Violation::new(Rule::Answer, [], "no order explains the answers"),
        },
        Misfit::Undecided => {
            let maybes = key.maybes.iter().map(|maybe| maybe.operation);
            let message = "too many unknown writes may explain the answers of this key";
            Violation::new(Rule::Decidable, maybes, message)
        }
    }
}

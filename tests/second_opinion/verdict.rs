//! Runs the checker with a time limit, and finds the shortest illegal prefix of a history.

use std::sync::mpsc::channel;
use std::thread;
use std::time::{Duration, Instant};

use todc_utils::{Action, History, WGLChecker};

use crate::call::Timed;
use crate::store::Store;

/// The checker's result for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckResult {
    /// There is an order that explains every answer.
    Linearizable,
    /// No order explains every answer.
    Illegal,
    /// The search ran out of time.
    Undecided,
}

/// Searches for an order of the calls on one key. The checker cannot be cancelled: after a timeout,
/// it runs in the background until the process exits.
pub(crate) fn judge(calls: &[Timed], limit: Duration) -> CheckResult {
    if calls.is_empty() {
        return CheckResult::Linearizable;
    }
    let (told, verdict) = channel();
    let actions = actions(calls);
    thread::spawn(move || {
        let found = WGLChecker::<Store>::is_linearizable(History::from_actions(actions));
        // After a timeout, the receiver is gone.
        let _ = told.send(found);
    });
    match verdict.recv_timeout(limit) {
        Ok(true) => CheckResult::Linearizable,
        Ok(false) => CheckResult::Illegal,
        Err(_) => CheckResult::Undecided,
    }
}

type Operation = <Store as todc_utils::Specification>::Operation;

/// Calls and returns sorted by time, with calls first on a tie. Each call counts as a separate
/// process, since a client may have several in flight.
fn actions(calls: &[Timed]) -> Vec<(usize, Action<Operation>)> {
    let mut actions = Vec::with_capacity(2 * calls.len());
    for (place, timed) in calls.iter().enumerate() {
        let never = u64::MAX;
        actions.push((timed.invoked_ns, false, place));
        actions.push((timed.ended_ns.unwrap_or(never), true, place));
    }
    actions.sort_unstable();
    let action = |(_, is_return, place): (u64, bool, usize)| {
        let call = calls[place].call.clone();
        (place, if is_return { Action::Response(call) } else { Action::Call(call) })
    };
    actions.into_iter().map(action).collect()
}

/// The shortest illegal prefix of an illegal history that can be found within the time limit. The
/// call that ends last in it is the one that no order explains.
pub(crate) fn shortest(calls: &[Timed], limit: Duration) -> Vec<Timed> {
    let by = Instant::now() + limit;
    let mut ends: Vec<u64> = calls.iter().filter_map(|timed| timed.ended_ns).collect();
    ends.sort_unstable();
    // Every prefix of a linearizable history is linearizable.
    let is_right = |until: &u64| {
        let left = by.saturating_duration_since(Instant::now());
        judge(&beginning(calls, *until), left) == CheckResult::Linearizable
    };
    let first = ends.partition_point(is_right);
    let mut shortest = ends.get(first).map_or_else(|| calls.to_vec(), |end| beginning(calls, *end));
    shortest.sort_by_key(|timed| timed.ended_ns.unwrap_or(0));
    shortest
}

/// The history as it was at time `until`, without later calls and answers.
fn beginning(calls: &[Timed], until: u64) -> Vec<Timed> {
    let mut known = Vec::new();
    for timed in calls.iter().filter(|timed| timed.invoked_ns <= until) {
        if timed.ended_ns.is_some_and(|ended| ended <= until) {
            known.push(timed.clone());
        } else if let Some(open) = timed.unanswered() {
            known.push(open);
        }
    }
    known
}

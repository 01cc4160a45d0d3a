//! The control experiment: turns real histories into ones that are certainly wrong.

use std::sync::Arc;

use crate::call::{Answer, Op, Timed};

/// Makes one read in a key's history stale. The read gets the entry that another read saw before an
/// acknowledged write, where that write ended before the corrupted read began. This is always
/// illegal, because an entry's revision never recurs. Returns `None` if no read qualifies.
pub(crate) fn with_a_stale_read(calls: &[Timed]) -> Option<Vec<Timed>> {
    let mut calls = calls.to_vec();
    calls.sort_by_key(|timed| timed.invoked_ns);
    let (place, stale) = calls.iter().enumerate().rev().find_map(|(place, timed)| {
        let write =
            calls.iter().rev().find(|write| has_written(write) && ends_before(write, timed));
        let answers =
            calls.iter().filter(|read| write.is_some_and(|write| ends_before(read, write)));
        let old = answers.filter_map(found).next_back()?;
        found(timed)?;
        let answer = Answer { entry: old.entry.clone(), ..timed.call.answer.clone()? };
        Some((place, answer))
    })?;
    let timed = calls.get_mut(place)?;
    Arc::make_mut(&mut timed.call).answer = Some(stale);
    Some(calls)
}

fn ends_before(one: &Timed, other: &Timed) -> bool {
    one.ended_ns.is_some_and(|ended| ended < other.invoked_ns)
}

/// The answer of a read that found something.
fn found(timed: &Timed) -> Option<&Answer> {
    let is_read = matches!(timed.call.op, Op::Get { .. });
    timed.call.answer.as_ref().filter(|answer| is_read && answer.entry.is_some())
}

/// Whether the call is an acknowledged write that certainly changed the key.
fn has_written(timed: &Timed) -> bool {
    let Some(answer) = &timed.call.answer else { return false };
    match timed.call.op {
        Op::Put { .. } | Op::Append { .. } | Op::Increment { .. } => true,
        Op::Delete { .. } => answer.deleted == Some(1),
        Op::CompareAndSwap { .. } | Op::Get { .. } => false,
    }
}

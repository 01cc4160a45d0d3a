//! Compares a copy with its source.

use quorate_protocol::wire::client::{KeyRange, KeyValue, Range, Success};
use quorate_state::kv::copy::{Stage, Version};
use quorate_state::kv::{ReadOp, Selection, StateMachine};

use super::source::SourceModel;

/// Checks the keys at `revision`, and all events that a watch can get.
pub(super) fn equals(
    state: &StateMachine,
    source: &SourceModel,
    revision: u64,
) -> Result<(), String> {
    let Some(copy) = state.copy() else { return Ok(()) };
    let read = keys(state, revision);
    if copy.stage == Stage::Keys {
        return read.map_or(Ok(()), |_| Err("it was read while keys were missing".to_owned()));
    }
    let wanted: Vec<Version> = source.keys_at(revision).into_values().collect();
    if read.as_ref() != Some(&wanted) {
        return Err(format!("revision {revision} is {read:?}, and {wanted:?} at the source"));
    }
    let oldest = state.history().oldest_here().max(state.history().oldest());
    let mut opened = state.clone();
    opened.open_history(oldest);
    let events = opened.history().from(oldest).map(|change| version(change.event(false).entry));
    if !events.eq(source.between(oldest - 1, state.revision()).iter().cloned()) {
        return Err(format!("the events from revision {oldest} on differ from the source's"));
    }
    Ok(())
}

pub(super) fn keys(state: &StateMachine, revision: u64) -> Option<Vec<Version>> {
    let range = Range { revision, ..Range::of(KeyRange::all()) };
    let read = state.read(&ReadOp::Select(Box::new(Selection::of(range))));
    let Ok(Success::Range { entries, .. }) = read else { return None };
    Some(entries.into_iter().map(version).collect())
}

fn version(entry: KeyValue) -> Version {
    let KeyValue { key, value, create_revision, mod_revision, version, lease } = entry;
    Version { key, value, create_revision, mod_revision, version, lease }
}

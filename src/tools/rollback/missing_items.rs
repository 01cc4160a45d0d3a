//! Decides whether an item of a queue is missing. Its keys cannot tell one by one: an item moves to
//! another key when it is delayed, and a queue that was deleted gives out its numbers again.

use bytes::Bytes;
use quorate_protocol::wire::client::{QueueKey, QueuePart};

use super::plan::{Action, Change};

/// The keys under one number of a queue, earlier or now. They sort next to each other.
#[derive(Default)]
pub(super) struct HeldItem(Vec<Change>);

impl HeldItem {
    /// Whether this key, which comes next, belongs to something else.
    pub(super) fn ends_before(&self, key: &[u8]) -> bool {
        self.0.first().is_some_and(|first| place_of(&first.key) != place_of(key))
    }

    /// Keeps a key of an item, and returns any other key.
    pub(super) fn hold(&mut self, change: Change) -> Option<Change> {
        if place_of(&change.key).is_none() {
            return Some(change);
        }
        self.0.push(change);
        None
    }

    /// Returns what may be brought back, once all keys of the item are held.
    pub(super) fn take_missing(&mut self, force: bool) -> Vec<Change> {
        let mut keys = std::mem::take(&mut self.0);
        let items = keys.iter().filter(|it| has_value(&it.key));
        let present: Vec<Bytes> = items.filter_map(|it| Some(it.now.clone()?.value)).collect();
        if present.is_empty() {
            return keys;
        }
        // The note and the claim under this number are those of the present item.
        keys.retain(|it| {
            has_value(&it.key) && it.earlier.as_ref().is_some_and(|it| !present.contains(&it.value))
        });
        keys.into_iter().map(|change| displaced(change, force)).collect()
    }
}

/// The nodes give a delayed item a new number if its own is in use. So with `force`, a ready
/// item comes back as one that is overdue.
fn displaced(change: Change, force: bool) -> Change {
    let key = match QueueKey::parse(&change.key) {
        Some(key) if force && key.part == QueuePart::Item => {
            QueueKey { part: QueuePart::Delayed(1), ..key }.to_bytes()
        }
        _ => change.key,
    };
    let action = if force { Action::Restore } else { Action::KeepDisplaced };
    Change { key, action, earlier: change.earlier, now: None, seen: 0, tie: None }
}

/// The queue and the number of an item's key.
pub(super) fn place_of(key: &[u8]) -> Option<(&str, u64)> {
    QueueKey::parse(key).map(|key| (key.queue, key.number))
}

/// Whether a key holds the value of an item.
pub(super) fn has_value(key: &[u8]) -> bool {
    QueueKey::parse(key)
        .is_some_and(|it| matches!(it.part, QueuePart::Item | QueuePart::Delayed(_)))
}

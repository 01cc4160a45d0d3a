//! Decides what becomes of a queue's item that the author has put, removed or overwritten.
//!
//! An item has several keys, and nodes and workers write them all the time: it is claimed, given back,
//! delayed and due. Such *routine* steps leave it the same item. So they need no undoing, and do not
//! count as another's write either. A bad item is removed even after ten failed attempts.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{QueueKey, QueuePart};
use quorate_state::kv::PastChange;

use super::moves::End;
use super::saved_values::Saved;
use super::{KeyUndo, Undo, Verdict, mod_revision_after};

/// A change of one of an item's keys.
pub(super) struct ItemChange {
    revision: u64,
    part: QueuePart,
    is_own: bool,
    is_new: bool,
    /// The key's `mod_revision` afterwards; 0 if it was deleted.
    after: u64,
    /// Only the author's changes have it.
    previous: Option<Saved>,
}

impl ItemChange {
    pub(super) fn of(
        change: &PastChange,
        part: QueuePart,
        is_own: bool,
        previous: Option<Saved>,
    ) -> Self {
        let after = mod_revision_after(change);
        Self { revision: change.revision, part, is_own, is_new: change.is_new, after, previous }
    }
}

pub(super) fn has_value(part: QueuePart) -> bool {
    matches!(part, QueuePart::Item | QueuePart::Delayed(_))
}

/// Whether the changes of one revision leave the same item under its number.
fn is_routine(step: &[ItemChange]) -> bool {
    let values = || step.iter().filter(|it| has_value(it.part));
    let arrives = values().any(|it| it.is_new);
    let leaves = values().any(|it| it.after == 0);
    let is_rewritten = values().any(|it| !it.is_new && it.after != 0);
    // A claim rewrites the item to count the attempt, and so does giving it back without a delay.
    arrives == leaves && (!is_rewritten || step.iter().any(|it| it.part == QueuePart::Claim))
}

fn steps(changes: &[ItemChange]) -> impl Iterator<Item = &[ItemChange]> {
    changes.chunk_by(|one, next| one.revision == next.revision)
}

/// The revision of a step in which the author has put or removed the item, and which of the two.
fn end_of(step: &[ItemChange]) -> Option<(u64, End)> {
    let values = || step.iter().filter(|it| it.is_own && has_value(it.part));
    match (values().any(|it| it.is_new), values().any(|it| it.after == 0)) {
        (true, false) => Some((step[0].revision, End::Arrives)),
        (false, true) => Some((step[0].revision, End::Leaves)),
        _ => None,
    }
}

/// Each time that the author has put or removed an item.
pub(super) fn ends(changes: &[ItemChange]) -> impl Iterator<Item = (u64, End)> {
    steps(changes).filter_map(end_of)
}

/// The steps of an item from one of the author's on, until another removes or replaces it.
#[derive(Default)]
struct Run {
    /// What each key held before the author first changed it. The value is in only one of them.
    earlier: BTreeMap<Bytes, Option<Saved>>,
    /// Whether there was an item; `None` until the author has changed a key with a value.
    had_item: Option<bool>,
    /// The `mod_revision` of each key that has changed; 0 if it is gone.
    last: BTreeMap<Bytes, u64>,
    /// Whether the author has done more than routine.
    is_changed: bool,
    /// The revisions in which the author has put or removed the item.
    ends: Vec<u64>,
    is_overtaken: bool,
    /// Whether another has claimed the item.
    was_taken: bool,
}

impl Run {
    fn add(&mut self, item: QueueKey<'_>, step: &[ItemChange]) {
        let key = |change: &ItemChange| QueueKey { part: change.part, ..item }.to_bytes();
        self.last.extend(step.iter().map(|change| (key(change), change.after)));
        if !step[0].is_own {
            let is_claim = |it: &ItemChange| it.part == QueuePart::Claim && it.is_new;
            self.was_taken |= !self.is_overtaken && step.iter().any(is_claim);
            self.is_overtaken |= !is_routine(step);
            return;
        }
        self.is_changed |= !is_routine(step);
        self.ends.extend(end_of(step).map(|(revision, _)| revision));
        let knows_value = self.had_item.is_some();
        for change in step.iter().filter(|it| !(knows_value && has_value(it.part))) {
            self.earlier.entry(key(change)).or_insert(change.previous);
            if has_value(change.part) {
                self.had_item = self.had_item.max(Some(change.previous.is_some()));
            }
        }
    }
}

/// What undoes the author's changes to the item whose own key is `key`.
pub(super) fn undo(key: &Bytes, changes: &[ItemChange]) -> Option<Undo> {
    let item = QueueKey::parse(key)?;
    let key_of = |part| QueueKey { part, ..item }.to_bytes();
    let mut run = Run::default();
    for step in steps(changes) {
        if step[0].is_own && run.is_overtaken {
            run = Run::default();
        }
        run.add(item, step);
    }
    if !run.is_changed {
        return None;
    }
    let is_put_by_author = run.had_item != Some(true);
    // A claim never comes back: its worker has lost it.
    let is_held = run.last.remove(&key_of(QueuePart::Claim)).is_some_and(|last| last != 0);
    let verdict = match (run.is_overtaken, is_held) {
        (true, _) if is_put_by_author && run.was_taken => Verdict::Worked,
        (true, _) => Verdict::Overtaken,
        (false, true) => Verdict::Worked,
        (false, false) => Verdict::Own,
    };
    if is_put_by_author {
        run.earlier.clear();
        // An item that moves writes one of these, so they guard its removal.
        for part in [QueuePart::Item, QueuePart::Note] {
            run.last.entry(key_of(part)).or_default();
        }
    }
    let keys = run.last.into_iter().filter(|(other, _)| match verdict {
        Verdict::Worked => other == key,
        Verdict::Overtaken => QueueKey::parse(other).is_some_and(|it| has_value(it.part)),
        Verdict::Own | Verdict::Shared => true,
    });
    let earlier = |key: &Bytes| run.earlier.get(key).copied().flatten();
    let keys = keys.map(|(key, last)| KeyUndo { earlier: earlier(&key), key, last }).collect();
    let (undone, kept) =
        if verdict == Verdict::Own { (run.ends, Vec::new()) } else { (Vec::new(), run.ends) };
    Some(Undo { keys, verdict, undone, kept })
}

//! Old events may have their values in files. The thread that replays them also applies writes, so
//! it must not wait for the disk. A replay therefore stops before such an event, and continues once
//! another thread has read the values into memory.

use std::ops::RangeInclusive;

use super::{Previous, Watches, revision_of};
use crate::kv::{History, KeyChange, LargeValues, Loan, Value};

/// About how many bytes of values are read ahead.
const AHEAD_BYTES: usize = 4 << 20;
/// The most bytes that are read for one revision. A longer event is refused, or sent in pieces.
const REVISION_BYTES: usize = 16 << 20;

/// The values that the replay needs next, with the revisions that they belong to.
#[derive(Debug, Default)]
pub(super) enum ReadAhead {
    #[default]
    Idle,
    Wanted(RangeInclusive<u64>, LargeValues),
    Loading(RangeInclusive<u64>),
    Lent(RangeInclusive<u64>, #[expect(dead_code, reason = "held until it is dropped")] Loan),
}

impl ReadAhead {
    /// Whether the replay waits for values.
    pub(super) fn is_awaited(&self) -> bool {
        matches!(self, Self::Wanted(..) | Self::Loading(_))
    }

    pub(super) fn take_wanted(&mut self) -> Option<LargeValues> {
        let Self::Wanted(revisions, values) = self else { return None };
        let values = std::mem::take(values);
        *self = Self::Loading(revisions.clone());
        Some(values)
    }

    pub(super) fn receive(&mut self, loan: Loan) {
        let Self::Loading(revisions) = self else {
            panic!("values came that nobody has asked for")
        };
        *self = Self::Lent(revisions.clone(), loan);
    }

    pub(super) fn holds_values(&self) -> bool {
        matches!(self, Self::Lent(..))
    }

    /// Allows the values that were read ahead to leave memory.
    pub(super) fn release(&mut self) {
        if self.holds_values() {
            *self = Self::Idle;
        }
    }

    fn has_lent(&self, revision: u64) -> bool {
        matches!(self, Self::Lent(revisions, _) if revisions.contains(&revision))
    }
}

impl Watches {
    /// Whether the replay must stop before the changes of one revision. If so, their values are
    /// requested. It stops only once for each revision, so it makes progress even if values leave
    /// memory meanwhile.
    pub(super) fn awaits_values(&mut self, history: &History, changes: &[&KeyChange]) -> bool {
        let revision = revision_of(changes);
        let mut all = changes.iter().flat_map(|change| change.values(true)).flatten();
        let mut watched = changes.iter().flat_map(|change| self.watched_values(change));
        if self.read_ahead.has_lent(revision)
            || !all.any(Value::needs_file)
            || !watched.any(Value::needs_file)
        {
            return false;
        }
        self.read_ahead = self.values_from(history, revision);
        true
    }

    fn values_from(&self, history: &History, first: u64) -> ReadAhead {
        let mut values = Vec::new();
        let mut bytes = 0;
        let mut last = first;
        for (count, change) in history.from(first).enumerate() {
            let is_enough = bytes >= AHEAD_BYTES || count >= self.bounds.part_events;
            if change.revision() > self.published || (is_enough && change.revision() > last) {
                break;
            }
            last = change.revision();
            if bytes > AHEAD_BYTES + REVISION_BYTES {
                break;
            }
            values.extend(self.watched_values(change).inspect(|value| bytes += value.len()));
        }
        ReadAhead::Wanted(first..=last, values.into_iter().collect())
    }

    /// The values of a change that may be sent to the watches that are catching up.
    fn watched_values<'a>(
        &self,
        change: &'a KeyChange,
    ) -> impl Iterator<Item = &'a Value> + use<'a> {
        let mut with_previous = None;
        self.behind.watching(change.key(), |group| {
            let mut watches = group.iter().filter_map(|name| self.watches.get(name));
            let is_wanted = watches.any(|watch| watch.previous != Previous::Never);
            with_previous = with_previous.max(Some(is_wanted));
        });
        with_previous.into_iter().flat_map(|previous| change.values(previous)).flatten()
    }
}

//! Derives the number of keys in a range from an earlier count.
//!
//! Each page of a [`Selection`](crate::kv::Selection) reports how many keys are left. Counting them
//! again for every page would make paging quadratic. Instead, the keys of the previous page are
//! subtracted from its count, and the history supplies the keys that were created or removed since.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_protocol::wire::client::{EventKind, Range, Success};

use super::old_revisions::Past;
use crate::kv::read_budget::Allowance;

/// The most counts that are remembered.
const MOST: usize = 128;

/// The latest counts of one store. They make reads faster, and never change a result.
#[derive(Debug, Default)]
pub struct Counts(VecDeque<KnownCount>);

/// The number of keys that a range had at a revision.
#[derive(Clone, Debug)]
pub struct KnownCount {
    start: Bytes,
    end: Option<Bytes>,
    revision: u64,
    count: u64,
}

impl Counts {
    /// Remembers the count in the result of a selection of `range`, if it is at least `least`.
    pub fn remember(&mut self, range: &Range, result: &Success, least: u64) {
        let Success::Range { revision, count, .. } = *result else { return };
        if count < least {
            return;
        }
        let revision = if range.revision == 0 { revision } else { range.revision };
        // Copy the bounds, because slices would keep their whole request in memory.
        let start = Bytes::copy_from_slice(range.keys.start());
        let end = range.keys.end().as_deref().map(Bytes::copy_from_slice);
        self.0.truncate(MOST - 1);
        self.0.push_front(KnownCount { start, end, revision, count });
    }

    /// The known count that is the cheapest starting point for `range`. The store is at revision `now`.
    #[must_use]
    pub fn nearest(&self, range: &Range, now: u64) -> Option<&KnownCount> {
        let revision = if range.revision == 0 { now } else { range.revision };
        let end = range.keys.end();
        let covers =
            |known: &&KnownCount| known.covers(range.keys.start(), end.as_deref(), revision);
        let cost = |known: &&KnownCount| known.count.saturating_add(revision - known.revision);
        self.0.iter().filter(covers).min_by_key(cost)
    }
}

impl KnownCount {
    /// Whether `[start, end)` is the first or the last part of this range, and `revision` is not
    /// earlier than this count's.
    fn covers(&self, start: &[u8], end: Option<&[u8]>, revision: u64) -> bool {
        let is_last_part = end == self.end.as_deref() && self.contains(start);
        let is_first_part = self.start == start && end.is_some_and(|end| self.contains(end));
        self.revision <= revision && (is_last_part || is_first_part)
    }

    fn contains(&self, key: &[u8]) -> bool {
        self.start[..] <= *key && self.end.as_deref().is_none_or(|end| key < end)
    }

    /// The number of keys of `[start, end)` in `past`, if it can be derived in `steps` steps.
    pub(in crate::kv) fn derive(
        &self,
        past: &Past<'_>,
        start: &[u8],
        end: Option<&[u8]>,
        steps: u64,
    ) -> Option<u64> {
        if !self.covers(start, end, past.revision) {
            return None;
        }
        // With more steps than keys, counting again is cheaper.
        let allowance = Allowance::of(steps.min(self.count));
        let whole = self.updated(past, &allowance)?;
        let before = past.count(&self.start, Some(start), &allowance);
        let after = end.map_or(0, |end| past.count(end, self.end.as_deref(), &allowance));
        whole.checked_sub(before + after).filter(|_| !allowance.is_spent())
    }

    /// The count of the same range at the revision of `past`, if the history reaches back.
    fn updated(&self, past: &Past<'_>, allowance: &Allowance) -> Option<u64> {
        if self.revision == past.revision {
            return Some(self.count);
        }
        let is_retained = past.history.is_kept() && self.revision >= past.history.oldest();
        if !is_retained || past.history.doubts(self.revision + 1) {
            return None;
        }
        let changes = past.history.from(self.revision + 1);
        let changes = changes.take_while(|change| change.revision() <= past.revision);
        let mut count = self.count;
        for change in allowance.limit(changes).filter(|change| self.contains(change.key())) {
            count += u64::from(change.before().is_none());
            count -= u64::from(change.kind() == EventKind::Delete);
        }
        past.history.damage().is_none().then_some(count)
    }
}

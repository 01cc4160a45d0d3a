//! When changes were made, and by whom. This is for people only: no outcome depends on it.
//!
//! The leader puts its wall clock in the log before the first command of each tenth of a second
//! ([`Command::Time`](crate::kv::Command::Time)). Each change gets the latest time and the name of
//! its token. Leaders' clocks may differ, so times can go back.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::{Chunk, History, KeyChange};
use crate::kv::item::FIRST_REVISION;

/// The precision of times.
pub const TICK_MS: u64 = 100;

/// The most marks in a [`Timeline`]. Replicas must agree on it, so it must never change.
const MARKS: usize = 96;

/// About how many chunks are read to find the main author.
const SAMPLED_CHUNKS: usize = 32;

/// The time to put in the log at `unix_ms`, or `None` if it equals the `last` proposed time.
#[must_use]
pub fn due_time(unix_ms: u64, last: Option<u64>) -> Option<u64> {
    Some(unix_ms - unix_ms % TICK_MS).filter(|time| Some(*time) != last)
}

/// The time and author of a change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamp {
    /// Milliseconds since 1970, by the leader's clock.
    pub unix_ms: u64,
    /// The name of the token or user. It is empty without one, and for an expired lease.
    pub by: Arc<str>,
}

impl Stamp {
    pub(super) fn hash(&self) -> u64 {
        xxh3_64(self.by.as_bytes()) ^ self.unix_ms
    }
}

/// The store's revision at a given time. The two fields differ only if the leaders' clocks
/// disagreed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RevisionAt {
    /// All changes up to this revision were made before the requested time.
    pub revision: u64,
    /// No change after this revision has an earlier time.
    pub latest: u64,
}

/// Approximate times of revisions, kept even after eviction. Older periods have fewer marks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::kv) struct Timeline {
    /// All changes after this time have a stamp.
    since_ms: u64,
    /// Pairs of a revision and the last time at which it was the newest. The last pair is for the
    /// current time.
    marks: Vec<(u64, u64)>,
}

impl Timeline {
    fn now_ms(&self) -> u64 {
        self.marks.last().map_or(self.since_ms, |(_, time)| *time)
    }

    fn mark(&mut self, revision: u64, unix_ms: u64) {
        self.marks.pop_if(|(last, _)| *last == revision);
        self.marks.push((revision, unix_ms));
        if self.marks.len() <= MARKS {
            return;
        }
        let gap_by_age = |marks: &[(u64, u64)]| match marks {
            [(_, before), (_, time), (_, after)] => {
                before.abs_diff(*after).saturating_mul(1 << 20) / time.abs_diff(unix_ms).max(1)
            }
            _ => u64::MAX,
        };
        let gaps = self.marks.windows(3).map(gap_by_age).zip(1..);
        if let Some((_, least_needed)) = gaps.min() {
            self.marks.remove(least_needed);
        }
    }
}

impl Chunk {
    /// The position of a stamp in this chunk. Adds the stamp if it is missing.
    pub(super) fn place_of(&mut self, unix_ms: u64, by: &Arc<str>) -> Option<u8> {
        let newest = self.stamps.iter().enumerate().rev();
        let mut of_that_time = newest.take_while(|(_, stamp)| stamp.unix_ms == unix_ms);
        let found = of_that_time.find(|(_, stamp)| stamp.by == *by).map(|(place, _)| place);
        let place = found.unwrap_or_else(|| {
            self.add_stamp(Stamp { unix_ms, by: Arc::clone(by) });
            self.stamps.len() - 1
        });
        u8::try_from(place).ok()
    }

    pub(super) fn add_stamp(&mut self, stamp: Stamp) {
        self.stamps_hash = self.stamps_hash.wrapping_add(stamp.hash());
        self.stamps.push(stamp);
    }

    pub(super) fn stamp_of(&self, change: &KeyChange) -> Option<&Stamp> {
        self.stamps.get(usize::from(change.stamp?))
    }
}

impl History {
    /// Sets the time of the changes after `revision`. A local history ignores it.
    pub(in crate::kv) fn set_time(&mut self, unix_ms: u64, revision: u64) {
        if self.is_shared {
            let first = || Arc::new(Timeline { since_ms: unix_ms, marks: Vec::new() });
            Arc::make_mut(self.timeline.get_or_insert_with(first)).mark(revision, unix_ms);
        }
    }

    /// Sets the author of the following changes.
    pub(in crate::kv) fn set_author(&mut self, name: &str) {
        if self.author.as_deref() != Some(name) {
            self.author = Some(name.into());
        }
    }

    /// Notes that the current entry copies another store, whose times and authors are unknown.
    pub(in crate::kv) fn forget_earlier_times(&mut self) {
        self.author = None;
        if let Some(timeline) = self.timeline.as_mut().map(Arc::make_mut) {
            timeline.since_ms = timeline.now_ms();
        }
    }

    /// The latest time in the log, if it has one.
    #[must_use]
    pub fn time_ms(&self) -> Option<u64> {
        self.timeline.as_deref().map(Timeline::now_ms)
    }

    /// The time of the oldest mark.
    pub(in crate::kv) fn first_time_ms(&self) -> Option<u64> {
        self.timeline.as_ref()?.marks.first().map(|(_, time)| *time)
    }

    /// The retained changes in order, with their stamps. Doubted and damaged changes are left out.
    pub fn stamped(&self) -> impl DoubleEndedIterator<Item = (&KeyChange, Option<&Stamp>)> {
        let chunks = self.chunks.range(self.evicted..);
        let all = chunks.flat_map(|chunk| chunk.changes.iter().map(|it| (it, chunk.stamp_of(it))));
        all.filter(|(change, _)| self.check(change) && !change.is_before(self.oldest()))
    }

    /// The author of most of the history, with its percentage. It is estimated from a sample.
    #[must_use]
    pub fn main_author(&self) -> Option<(&str, u64)> {
        let chunks = self.chunks.range(self.evicted..);
        let step = chunks.len().div_ceil(SAMPLED_CHUNKS).max(1);
        let mut bytes = BTreeMap::<&str, u64>::new();
        for chunk in chunks.step_by(step) {
            for change in &chunk.changes {
                let author = chunk.stamp_of(change).map_or("", |stamp| &stamp.by);
                *bytes.entry(author).or_default() += change.bytes();
            }
        }
        let total = bytes.values().sum();
        let (author, most) = bytes.into_iter().max_by_key(|(_, bytes)| *bytes)?;
        Some((author, (most * 100).checked_div(total)?))
    }

    /// The stamp of a retained revision.
    #[must_use]
    pub fn stamp(&self, revision: u64) -> Option<&Stamp> {
        let chunk = self.chunks.get(self.chunk_with(revision))?;
        let place = chunk.changes.partition_point(|change| change.is_before(revision));
        let change = chunk.changes.get(place).filter(|change| change.revision == revision)?;
        chunk.stamp_of(change).filter(|_| revision >= self.oldest())
    }

    /// Estimates when a revision was made, even after its eviction. The estimate may be too early.
    #[must_use]
    pub fn rough_time_ms(&self, revision: u64) -> Option<u64> {
        let marks = &self.timeline.as_ref()?.marks;
        marks.iter().rev().find(|(marked, _)| *marked < revision).map(|(_, time)| *time)
    }

    /// The revision at a given time, if the history still knows it. `now` is the store's current
    /// revision.
    #[must_use]
    pub fn revision_at(&self, unix_ms: u64, now: u64) -> Option<RevisionAt> {
        let timeline = self.timeline.as_ref()?;
        let is_later = |stamp: &Option<&Stamp>| stamp.is_some_and(|it| it.unix_ms >= unix_ms);
        let first_later = self.stamped().find(|(_, stamp)| is_later(stamp));
        let revision = first_later.map_or(now, |(change, _)| change.revision - 1);
        let last_earlier = self.stamped().rev().find(|(_, stamp)| !is_later(stamp));
        let latest = last_earlier.map_or(0, |(change, _)| change.revision).max(revision);
        let is_complete = self.complete_after == self.begun_after;
        let is_known = revision == FIRST_REVISION
            || self.stamp(revision).is_some()
            || (unix_ms > timeline.since_ms && (is_complete || revision >= self.oldest()))
            || (revision == now && unix_ms > timeline.now_ms());
        let is_readable = !self.doubts(revision) && self.damage().is_none();
        (is_known && is_readable).then_some(RevisionAt { revision, latest })
    }
}

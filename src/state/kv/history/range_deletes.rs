//! Finds the keys of a large removal. Its changes are next to each other and in the order of their
//! keys, so a binary search finds a key, and the index needs no entry for each.

use std::ops::Range;

use quorate_protocol::wire::client::EventKind;

use super::index::ChangePosition;
use super::{History, KeyChange};
use crate::kv::key_map::small_bytes::SmallBytes;

/// The most runs. A look-up searches every run, so any further large removal is indexed key by key.
const MOST_RUNS: usize = 16;

/// Adjacent removals at one revision, with rising keys.
#[derive(Clone, Copy, Debug)]
pub(super) struct Run {
    pub(super) revision: u64,
    first: ChangePosition,
    last: ChangePosition,
}

/// The newest changes, if they form a run or may still become one.
#[derive(Clone, Debug)]
struct Streak {
    revision: u64,
    last_key: SmallBytes,
    length: u64,
    is_run: bool,
}

/// The runs of a history, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Runs {
    pub(super) all: Vec<Run>,
    streak: Option<Streak>,
}

impl Runs {
    /// Records the newest change, and returns whether it is in a run. A run begins after `shortest`
    /// removals.
    pub(super) fn add(&mut self, change: &KeyChange, place: ChangePosition, shortest: u64) -> bool {
        let KeyChange { revision, ref key, .. } = *change;
        if change.kind != EventKind::Delete {
            self.streak = None;
            return false;
        }
        let goes_on = |it: &Streak| it.revision == revision && it.last_key < *key;
        self.streak.take_if(|streak| !goes_on(streak));
        let new = || Streak { revision, last_key: key.clone(), length: 0, is_run: false };
        let streak = self.streak.get_or_insert_with(new);
        streak.last_key.clone_from(key);
        streak.length += 1;
        if let Some(run) = self.all.last_mut().filter(|_| streak.is_run) {
            run.last = place;
        } else {
            streak.is_run = streak.length > shortest && self.all.len() < MOST_RUNS;
            self.all.extend(streak.is_run.then_some(Run { revision, first: place, last: place }));
        }
        streak.is_run
    }

    /// Whether all changes of this chunk are in one run.
    pub(super) fn covers(&self, chunk: usize) -> bool {
        self.all.iter().any(|run| run.first.chunk < chunk && chunk < run.last.chunk)
    }

    /// Forgets the runs that end before this chunk.
    pub(super) fn keep_from(&mut self, chunk: usize) {
        self.all.retain(|run| run.last.chunk >= chunk);
    }
}

impl Run {
    /// The run's removal of `key`.
    pub(super) fn find<'a>(self, history: &'a History, key: &[u8]) -> Option<&'a KeyChange> {
        let changes = self.within(history, self.chunk_from(history, key));
        changes.get(place_of(history, changes, key)).filter(|change| change.key() == key)
    }

    /// The run's removals in `[start, end)`.
    pub(super) fn range<'a>(
        self,
        history: &'a History,
        start: &'a [u8],
        end: Option<&'a [u8]>,
    ) -> impl DoubleEndedIterator<Item = &'a KeyChange> {
        let last = end.map_or(self.last.chunk, |end| self.chunk_from(history, end));
        (self.chunk_from(history, start)..=last).flat_map(move |chunk| {
            let changes = self.within(history, chunk);
            let to = end.map_or(changes.len(), |end| place_of(history, changes, end));
            let found = changes.get(place_of(history, changes, start)..to).unwrap_or_default();
            found.iter().filter(move |change| history.check(change))
        })
    }

    /// The run's first chunk that has a key at or after `key`, or else the run's last chunk.
    fn chunk_from(self, history: &History, key: &[u8]) -> usize {
        let mut left: Range<usize> = self.first.chunk.max(history.dropped)..self.last.chunk;
        while !left.is_empty() {
            let middle = left.start.midpoint(left.end);
            match self.within(history, middle).last() {
                Some(last) if history.check(last) && last.key() < key => left.start = middle + 1,
                Some(_) | None => left.end = middle,
            }
        }
        left.start
    }

    /// The run's changes in one of its chunks.
    fn within(self, history: &History, chunk: usize) -> &[KeyChange] {
        let changes = history.chunks.get(chunk - history.dropped).map_or(&[][..], |it| &it.changes);
        let from = if chunk == self.first.chunk { self.first.change } else { 0 };
        let to = if chunk == self.last.chunk { self.last.change + 1 } else { changes.len() };
        changes.get(from..to).unwrap_or_default()
    }
}

/// The position of the first of these sorted changes whose key is not before `key`.
fn place_of(history: &History, changes: &[KeyChange], key: &[u8]) -> usize {
    let place = changes.partition_point(|change| change.key() < key);
    let mut around = changes.iter().take(place + 1).skip(place.saturating_sub(1));
    history.require(around.all(KeyChange::is_intact));
    place
}

//! Recent changes to keys. Watches get their events from here, and reads of an old revision use the
//! changes to reconstruct old values.
//!
//! # What is stored
//!
//! A change stores the item that it replaced. The write would drop that item anyway, so keeping it
//! costs very little. The new item is found in the key's next change, or in the current state:
//!
//! ```text
//!   revision    write       stored as
//!   5           put a=1     (5, a, before: none)
//!   8           put a=2     (8, a, before: 1)        current state: a=2
//! ```
//!
//! A read of `a` at revision 6 finds the next change, at revision 8, and returns 1. While watches
//! exist the history is **open**: changes also hold their new item, in memory only. That makes a
//! write about a tenth more expensive.
//!
//! # How long changes are kept
//!
//! Changes are grouped in chunks, and the oldest chunk is **evicted** when the history exceeds its
//! size limit. An evicted chunk stays in memory until its events are published to the watches.
//!
//! ```text
//!   revision 1 ───── begun_after ──── here_after ─────────────────── complete_after ──── now
//!       never recorded    │    dropped    │    evicted, still in memory    │    retained
//! ```
//!
//! # Shared and local histories
//!
//! After a [`Command::KeepHistory`](super::Command::KeepHistory) the history is **shared**: it is
//! the same on every node, it is part of checkpoints and snapshots, and the log alone decides what
//! is evicted. Until then, for example while a node still runs version 0.1.0, each node keeps a
//! **local** history of the entries that it has applied since it started.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;

use super::item::{FIRST_REVISION, Item};
use super::keyed::small_bytes::SmallBytes;
use crate::wire::client::{ErrorCode, Event, EventKind, Failure, KeyValue};

mod index;
mod opening;
mod stored;

use index::{ChangeIndex, Place};

/// The most changes in a chunk. Replicas must agree on this constant and the next three, so they
/// must never change.
const CHUNK: usize = 256;
/// A chunk is also full at `1 / SHARE` of the size limit, which bounds how much is evicted at once.
const SHARE: u64 = 32;
/// The estimated size of a change, apart from its key and the replaced value.
const CHANGE_BYTES: u64 = 160;
/// The largest size limit of a shared history, in bytes.
const LARGEST: u64 = 1 << 40;

/// [`History::trim`] drops this many evicted chunks, and one more for each this many that wait.
const DROPPED_AT_ONCE: usize = 64;
/// How many changes of one key [`History::is_complete_for`] follows backwards at most.
const MOST_STEPS: usize = 1_000;
/// The estimated size of an entry in an event, apart from its key and value.
const ENTRY_BYTES: usize = 80;

/// One change to one key.
#[derive(Clone, Debug)]
pub struct KeyChange {
    revision: u64,
    kind: EventKind,
    /// The lease whose end removed the key; 0 for none.
    ended: u64,
    key: SmallBytes,
    before: Option<Item>,
    /// The item after the change. `None` for a delete, or if the history was closed.
    now: Option<Box<Item>>,
}

impl KeyChange {
    /// The revision of the change.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The key that changed.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Whether the key was written or deleted.
    #[must_use]
    pub fn kind(&self) -> EventKind {
        self.kind
    }

    /// The item that the change replaced.
    pub(super) fn before(&self) -> Option<&Item> {
        self.before.as_ref()
    }

    /// Converts the change to a watch event.
    ///
    /// # Panics
    /// When the history was not opened from this revision on.
    #[must_use]
    pub fn event(&self, with_previous: bool) -> Event {
        assert!(self.now.is_some() || self.kind == EventKind::Delete, "the history is closed");
        let key = self.key.bytes();
        let gone = || KeyValue {
            key: key.clone(),
            value: Bytes::new(),
            create_revision: 0,
            mod_revision: self.revision,
            version: 0,
            lease: self.ended,
        };
        let previous = || self.before.as_ref().map(|item| item.entry(key.clone()));
        Event {
            kind: self.kind(),
            previous: with_previous.then(previous),
            entry: self.now.as_ref().map_or_else(gone, |item| item.entry(key.clone())),
        }
    }

    /// The estimated size of the encoded event, in bytes.
    #[must_use]
    pub fn told_bytes(&self, with_previous: bool) -> usize {
        let entry = |item: &Item| self.key.len() + item.value.len() + ENTRY_BYTES;
        let previous = self.before.as_ref().filter(|_| with_previous).map_or(0, entry);
        previous + self.now.as_ref().map_or(self.key.len() + ENTRY_BYTES, |now| entry(now))
    }

    /// The estimated memory of this change. The new value is not included: it counts towards the
    /// state, or towards the later change that replaces it.
    fn bytes(&self) -> u64 {
        let before = self.before.as_ref().map_or(0, |before| before.value.len());
        (self.key.len() + before) as u64 + CHANGE_BYTES
    }
}

/// A group of changes that is stored and evicted as a unit.
#[derive(Clone, Debug, Default)]
pub(super) struct Chunk {
    changes: Vec<KeyChange>,
    bytes: u64,
    last_revision: u64,
}

impl Chunk {
    /// Appends and indexes a change. `position` is that of this chunk, as in [`Place`].
    fn push(&mut self, change: KeyChange, position: usize, index: &mut ChangeIndex) {
        index.add(&change, Place { chunk: position, change: self.changes.len() });
        self.bytes += change.bytes();
        self.last_revision = change.revision;
        self.changes.push(change);
    }
}

/// The most recent changes, in order, up to a size limit.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The size limit in bytes; 0 keeps nothing.
    bound: u64,
    bytes: u64,
    /// Whether the history is the same on every node.
    is_shared: bool,
    chunks: VecDeque<Arc<Chunk>>,
    /// How many chunks at the front are evicted. They stay until their events are published.
    evicted: usize,
    /// How many chunks were dropped since this history was created or loaded.
    dropped: usize,
    index: ChangeIndex,
    /// The number of the first retained chunk.
    first: u64,
    /// All changes after this revision are retained.
    complete_after: u64,
    /// All changes after this revision are still in memory, including evicted ones.
    here_after: u64,
    /// Recording began after this revision.
    begun_after: u64,
    /// See [`History::compacted`].
    compacted: Option<u64>,
    /// Whether new changes also hold their new item.
    is_open: bool,
    /// While the history is open, all changes from this revision on hold their new item.
    open_from: u64,
}

impl History {
    /// Creates an empty local history that starts after `revision` and holds about `bound` bytes.
    pub(super) fn starting_after(revision: u64, bound: usize) -> Self {
        let begun = begun_after(revision);
        let complete_after = begun;
        let here_after = begun;
        let begun_after = begun;
        let bound = bound as u64;
        Self { bound, complete_after, here_after, begun_after, ..Self::default() }
    }

    /// Whether the history is enabled.
    #[must_use]
    pub fn is_kept(&self) -> bool {
        self.bound > 0
    }

    /// The size limit of a shared history, or `None` for a local history.
    #[must_use]
    pub fn shared_bound(&self) -> Option<u64> {
        self.is_shared.then_some(self.bound)
    }

    /// Makes the history shared, and sets its size limit. A history that was local or disabled
    /// starts empty after `revision`.
    pub(super) fn share(&mut self, bound: u64, revision: u64) {
        if !self.is_shared || self.bound == 0 {
            // Continue the numbering after any chunks that a checkpoint holds.
            self.first = self.chunk_numbers().1;
            self.bytes = 0;
            self.is_shared = true;
            self.evicted = self.chunks.len();
            self.complete_after = begun_after(revision);
            self.begun_after = self.complete_after;
        }
        self.bound = bound.min(LARGEST);
        self.shorten();
    }

    /// Evicts the changes before `revision`. Returns the oldest retained revision.
    pub(super) fn compact(&mut self, revision: u64, now: u64) -> Result<u64, Failure> {
        if !self.is_shared || self.bound == 0 {
            let message = "this cluster keeps no history that could be compacted";
            return Err(Failure::new(ErrorCode::Unsupported, message));
        }
        if revision > now {
            let message = format!("revision {revision} does not exist yet: the store is at {now}");
            return Err(Failure::new(ErrorCode::BadRequest, message));
        }
        self.complete_after = self.complete_after.max(revision.saturating_sub(1));
        self.compacted = self.compacted.max(Some(revision));
        let end = self.complete_after;
        let is_compacted =
            |chunk: &Arc<Chunk>| chunk.changes.last().is_none_or(|last| last.revision <= end);
        while self.chunks.get(self.evicted).is_some_and(is_compacted) {
            self.evict_oldest();
        }
        Ok(self.oldest())
    }

    /// The highest revision of a compaction since this history was loaded. It is not stored, so
    /// replicas may differ in it.
    #[must_use]
    pub fn compacted(&self) -> Option<u64> {
        self.compacted
    }

    /// The oldest revision whose changes are all retained.
    #[must_use]
    pub fn oldest(&self) -> u64 {
        self.complete_after + 1
    }

    /// The oldest revision that can be read while the store is at `now`. A history that is not
    /// shared differs between the replicas, so it must not decide the outcome of a write.
    pub(super) fn oldest_everywhere(&self, now: u64) -> u64 {
        match self.shared_bound() {
            None => 0,
            Some(0) => now,
            Some(_) => self.oldest().min(now),
        }
    }

    /// The oldest revision whose changes are all still in memory, counting evicted chunks.
    #[must_use]
    pub fn oldest_here(&self) -> u64 {
        self.here_after + 1
    }

    /// Whether all changes to `key` since revision `from` are still available, even though other
    /// changes of that time were dropped. `newest` is the key's current `mod_revision`.
    ///
    /// Returns false if that cannot be proved: if the key did not exist the whole time, or if
    /// `from` is before recording began. Such revisions may belong to the store that this one was
    /// restored from.
    pub(super) fn is_complete_for(&self, key: &[u8], from: u64, newest: u64) -> bool {
        let mut written = newest;
        for _ in 0..MOST_STEPS {
            if from <= self.begun_after || written < from {
                return from > self.begun_after;
            }
            let mut then = self.from(written).take_while(|change| change.revision == written);
            let before = then.find(|change| *change.key == *key).and_then(|it| it.before.as_ref());
            let Some(before) = before else { return false };
            written = before.mod_revision;
        }
        false
    }

    /// The estimated size of the retained changes, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Iterates over the changes in order, starting at `revision`.
    pub fn from(&self, revision: u64) -> impl Iterator<Item = &KeyChange> {
        let revision = revision.max(self.oldest_here());
        let is_before = |change: &KeyChange| change.revision < revision;
        let first = self.chunk_with(revision);
        let within =
            self.chunks.get(first).map_or(0, |chunk| chunk.changes.partition_point(is_before));
        self.chunks.range(first..).flat_map(|chunk| &chunk.changes).skip(within)
    }

    /// The position of the first chunk with a change at or after `revision`.
    fn chunk_with(&self, revision: u64) -> usize {
        self.chunks.partition_point(|chunk| chunk.last_revision < revision)
    }

    /// Records a write to `key`.
    pub(super) fn written(&mut self, key: &[u8], now: &Item, before: Option<Item>) {
        let revision = now.mod_revision;
        let kind = EventKind::Put;
        let ended = 0;
        if self.bound == 0 {
            return self.passed(revision);
        }
        let now = self.is_open.then(|| Box::new(now.clone()));
        self.add(KeyChange { revision, kind, ended, key: SmallBytes::copied(key), before, now });
    }

    /// Records the removal of `key`. `ended` is the lease whose end caused it, or 0.
    pub(super) fn removed(&mut self, key: &[u8], revision: u64, before: &Item, ended: u64) {
        if self.bound == 0 {
            return self.passed(revision);
        }
        let kind = EventKind::Delete;
        let key = SmallBytes::copied(key);
        let before = Some(before.clone());
        self.add(KeyChange { revision, kind, ended, key, before, now: None });
    }

    /// Moves the start of a history that is still empty to after `revision`.
    pub(super) fn begin_after(&mut self, revision: u64) {
        self.begun_after = revision;
        self.passed(revision);
    }

    /// Advances to `revision` without recording its changes.
    pub(super) fn passed(&mut self, revision: u64) {
        self.complete_after = revision;
        self.here_after = revision;
    }

    fn add(&mut self, change: KeyChange) {
        let bytes = change.bytes();
        let is_full = |chunk: &Chunk| {
            chunk.changes.len() == CHUNK || chunk.bytes + bytes > self.bound / SHARE
        };
        let counts = self.chunks.len() > self.evicted;
        if !counts || self.chunks.back().is_none_or(|chunk| is_full(chunk)) {
            // Chunks are mostly of equal length, and growing one would copy it several times.
            let expected = self.chunks.back().map_or(0, |last| last.changes.len());
            let changes = Vec::with_capacity(expected);
            self.chunks.push_back(Arc::new(Chunk { changes, ..Chunk::default() }));
        }
        self.bytes += bytes;
        let position = self.dropped + self.chunks.len() - 1;
        if let Some(chunk) = self.chunks.back_mut() {
            // This copies the chunk only if a clone of the state shares it.
            Arc::make_mut(chunk).push(change, position, &mut self.index);
        }
        self.shorten();
    }

    /// Evicts the oldest chunks until the history fits its size limit.
    fn shorten(&mut self) {
        while self.bytes > self.bound && self.chunks.len() > self.evicted {
            self.evict_oldest();
        }
    }

    fn evict_oldest(&mut self) {
        let Some(oldest) = self.chunks.get(self.evicted) else { return };
        self.bytes -= oldest.bytes;
        let last = oldest.changes.last().map_or(0, KeyChange::revision);
        self.complete_after = self.complete_after.max(last);
        self.evicted += 1;
        self.first += 1;
    }

    /// Whether [`StateMachine::trim_history`](super::StateMachine::trim_history) has anything to do.
    #[must_use]
    pub fn needs_trim(&self) -> bool {
        self.evicted > 0 || self.here_after != self.complete_after
    }

    /// Drops evicted chunks. Call this after their events were published. What a large compaction
    /// evicted is dropped over several calls, so that none of them takes long.
    pub(crate) fn trim(&mut self) {
        let count = self.evicted.min(DROPPED_AT_ONCE + self.evicted / DROPPED_AT_ONCE);
        for chunk in self.chunks.drain(..count) {
            chunk.changes.iter().for_each(|change| self.index.remove(change));
        }
        self.evicted -= count;
        self.dropped += count;
        self.here_after = self.complete_after;
    }
}

/// The start of a history created at `revision`. If the store was never written to, the history is
/// complete from revision 1.
fn begun_after(revision: u64) -> u64 {
    if revision == FIRST_REVISION { 0 } else { revision }
}

#[cfg(test)]
impl History {
    /// An open history for the watch tests, which need several events in one revision.
    pub(crate) fn of_test(bound: usize) -> Self {
        Self::begun_after(0, bound)
    }

    /// An open history that starts after `revision`.
    pub(crate) fn begun_after(revision: u64, bound: usize) -> Self {
        Self { is_open: true, ..Self::starting_after(revision, bound) }
    }

    /// Records a write, or a removal if `value` is `None`.
    pub(crate) fn happened(&mut self, revision: u64, key: &[u8], value: Option<&[u8]>) {
        let record = |value| {
            Item::created(key, super::keyed::small_bytes::Value::copied(value), revision, 0)
        };
        match value {
            Some(value) => self.written(key, &record(value), Some(record(value))),
            None => self.removed(key, revision, &record(b""), 0),
        }
    }
}

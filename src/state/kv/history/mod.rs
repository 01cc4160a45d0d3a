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
//! The value that an append replaces is a prefix of the next one. Such a change holds only the old
//! length and hash, in memory and in records, and weighs no more than that.
//!
//! # How long changes are kept
//!
//! Changes are grouped in chunks, and the oldest chunk is **evicted** when the history exceeds its
//! limits (`retention.rs`). An evicted chunk stays in memory until its events are published to the
//! watches. After that, only a summary of its removals remains (`evicted_deletes.rs`).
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
//! is evicted. Until then each node keeps a **local** history of the entries that it has applied
//! since it started. Replay needs this: a stored log may have any number of writes before that command.
//!
//! # Damage
//!
//! | in | found by | costs |
//! |---|---|---|
//! | memory | `checks.rs` | a rebuild of the state, which restores the history too |
//! | stored changes | `contradictions.rs` | this node's history up to the load |
//! | a file of values | `lost_values.rs` | this node's history up to that value |

use std::collections::VecDeque;
use std::sync::Arc;

use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::{ErrorCode, EventKind, Failure};

use super::item::{FIRST_REVISION, Item};
use super::key_map::small_bytes::SmallBytes;
use super::value::spill::Replaced;

mod bit_flip;
mod change;
mod checks;
mod contradictions;
pub(super) mod encoding;
pub(super) mod evicted_deletes;
mod index;
mod later_removals;
pub(super) mod listing;
mod lost_values;
mod range_deletes;
pub(super) mod reach;
mod repack;
pub(super) mod retention;
pub(super) mod timestamps;
pub(super) mod undo_forecast;
mod watch_access;

pub use change::KeyChange;
use checks::Findings;
use evicted_deletes::Forgotten;
use index::{ChangeIndex, ChangePosition};
use retention::{Removal, Rule, Weight};
use timestamps::{Stamp, Timeline};

/// The most changes in a chunk. Replicas must agree on this constant and the next two, so they
/// must never change.
const CHUNK: usize = 256;
/// A chunk is also full at `1 / SHARE` of the size limit, which bounds how much is evicted at once.
const SHARE: u64 = 32;
/// The largest size limit of a shared history, in bytes.
const LARGEST: u64 = 1 << 40;

/// [`History::trim`] drops this many evicted chunks, plus `1 / DROPPED_AT_ONCE` of all evicted ones.
const DROPPED_AT_ONCE: usize = 64;

/// A group of changes that is stored and evicted as a unit.
#[derive(Clone, Debug, Default)]
pub(super) struct Chunk {
    changes: Vec<KeyChange>,
    stamps: Vec<Stamp>,
    /// The sum of the stamps' hashes.
    stamps_hash: u64,
    weight: Weight,
    last_revision: u64,
    has_removals: bool,
}

impl Chunk {
    /// Appends and indexes a change. `position` is that of this chunk, as in [`ChangePosition`].
    fn push(
        &mut self,
        mut change: KeyChange,
        position: usize,
        index: &mut ChangeIndex,
        bound: u64,
    ) {
        change.seal();
        index.add(&change, ChangePosition { chunk: position, change: self.changes.len() }, bound);
        self.weight += change.weight();
        self.last_revision = change.revision;
        self.has_removals |= change.kind == EventKind::Delete;
        self.changes.push(change);
    }
}

/// What a write does to the bytes of its key's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Rewrite {
    Replaces,
    /// It keeps them, and may add more.
    Extends,
}

/// How many times keys were changed. It is neither stored nor hashed.
#[derive(Clone, Copy, Debug, Default)]
pub struct ChangeCounts {
    /// Keys that were written.
    pub written: u64,
    /// Keys that were deleted, or whose lease ended.
    pub removed: u64,
}

/// The most recent changes, in order, up to a size limit.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The size limit in bytes; 0 keeps nothing.
    bound: u64,
    weight: Weight,
    /// The further limits, from the first [`Command::Retain`](super::Command::Retain) on.
    rule: Option<Rule>,
    /// The size and memory of the part of the latest large removal that is still retained.
    large_weight: Weight,
    /// What the current entry has removed so far.
    removing: Removal,
    /// The cluster clock after the last entry.
    second: u32,
    /// The wall clock, from the first [`Command::Time`](super::Command::Time) on.
    timeline: Option<Arc<Timeline>>,
    /// The token or user of the current entry; `None` if its changes get no stamp.
    author: Option<Arc<str>>,
    forgotten: Forgotten,
    pub(super) replaced: Replaced,
    pub(super) counts: ChangeCounts,
    /// Whether the history is the same on every node.
    is_shared: bool,
    /// Whether new changes may be [appends](KeyChange::is_append). Stored data needs the other case:
    /// earlier entries were weighed by whole values, and what is evicted decides results.
    pub(super) stores_prefixes: bool,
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
    findings: Arc<Findings>,
    /// The revision at which the history was loaded, if it had contradictions.
    doubted_until: Option<u64>,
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
            self.evict_all(revision);
            self.is_shared = true;
        }
        self.bound = bound.min(LARGEST);
        self.shorten();
    }

    /// Restarts the history after the store has jumped to `revision`. Watches at earlier revisions
    /// end.
    pub(super) fn restart_after(&mut self, revision: u64, compacted: u64) {
        self.evict_all(revision);
        self.here_after = self.complete_after;
        self.compacted = self.compacted.max(Some(compacted).filter(|compacted| *compacted > 0));
    }

    fn evict_all(&mut self, revision: u64) {
        // Continue the numbering after any chunks that a checkpoint holds.
        self.first = self.chunk_numbers().1;
        self.weight = Weight::default();
        self.large_weight = Weight::default();
        self.evicted = self.chunks.len();
        self.complete_after = begun_after(revision);
        self.begun_after = self.complete_after;
        self.forgotten = Forgotten::after(self.complete_after);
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
        // Watches that are behind a compaction must end anyway, so the compacted removals need no
        // summary.
        if end < revision {
            self.forgotten = Forgotten::after(end);
        }
        while let Some(oldest) = self.chunks.get(self.evicted)
            && self.require(oldest.matches_last_change())
            && oldest.last_revision <= end
        {
            self.evict_oldest();
        }
        Ok(self.oldest())
    }

    /// The highest revision that a compaction has requested. It is stored only if a retention is
    /// set, so it may differ between replicas.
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

    /// The oldest revision whose changes are all in memory and not doubted, counting evicted chunks.
    #[must_use]
    pub fn oldest_here(&self) -> u64 {
        self.here_after.max(self.doubted_until.unwrap_or(0)) + 1
    }

    /// The estimated size of the retained changes, in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.weight.bytes
    }

    /// Iterates over the changes in order, starting at `revision`. It ends early if there is
    /// [damage](Self::damage).
    pub fn from(&self, revision: u64) -> impl Iterator<Item = &KeyChange> {
        let revision = revision.max(self.oldest_here());
        let is_before = move |change: &KeyChange| change.is_before(revision);
        let first = self.chunk_with(revision);
        let within =
            self.chunks.get(first).map_or(0, |chunk| chunk.changes.partition_point(is_before));
        let skipped = match within.checked_sub(1) {
            Some(last) => self.chunks.get(first).and_then(|chunk| chunk.changes.get(last)),
            None => first.checked_sub(1).and_then(|chunk| self.chunks.get(chunk)?.changes.last()),
        };
        self.require(skipped.is_none_or(|change| change.is_intact() && is_before(change)));
        let changes = self.chunks.range(first..).flat_map(|chunk| &chunk.changes).skip(within);
        changes.take_while(move |change| self.require(change.is_intact() && !is_before(change)))
    }

    /// The position of the first chunk with a change at or after `revision`.
    fn chunk_with(&self, revision: u64) -> usize {
        self.chunks.partition_point(|chunk| chunk.last_revision < revision)
    }

    /// Records a write to `key`.
    pub(super) fn written(&mut self, key: &SmallBytes, now: &Item, before: Option<Item>) {
        self.rewritten(key, now, before, Rewrite::Replaces);
    }

    /// Records a write to `key` that may have kept the old value's bytes.
    pub(super) fn rewritten(
        &mut self,
        key: &SmallBytes,
        now: &Item,
        before: Option<Item>,
        rewrite: Rewrite,
    ) {
        self.counts.written += 1;
        let revision = now.mod_revision;
        before.iter().for_each(|before| self.note_replaced(before));
        if self.bound == 0 {
            return self.passed(revision);
        }
        let is_append = self.stores_prefixes
            && rewrite == Rewrite::Extends
            && before.as_ref().is_some_and(|before| before.value.as_large().is_some());
        let now = self.is_open.then(|| Box::new(now.clone()));
        self.add(KeyChange {
            now,
            is_append,
            ..KeyChange::new(revision, EventKind::Put, key.clone(), before)
        });
    }

    /// Records the removal of `key`. `ended` is the lease whose end caused it.
    pub(super) fn removed(
        &mut self,
        key: &SmallBytes,
        revision: u64,
        before: &Item,
        ended: Option<LeaseId>,
    ) {
        self.note_replaced(before);
        self.add_removal(key, revision, Some(before), ended);
    }

    /// Records the removal of a key whose last item is unknown, because the copied store had
    /// compacted it.
    pub(super) fn removed_unknown(&mut self, key: &[u8], revision: u64) {
        self.add_removal(&SmallBytes::copied(key), revision, None, None);
    }

    fn add_removal(
        &mut self,
        key: &SmallBytes,
        revision: u64,
        before: Option<&Item>,
        ended: Option<LeaseId>,
    ) {
        self.counts.removed += 1;
        if self.bound == 0 {
            return self.passed(revision);
        }
        let mut change = KeyChange::new(revision, EventKind::Delete, key.clone(), before.cloned());
        change.ended = ended;
        self.removing.add(&change);
        self.add(change);
    }

    fn note_replaced(&mut self, item: &Item) {
        if self.rule.is_some() {
            self.replaced.add(&item.value);
        }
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

    fn add(&mut self, mut change: KeyChange) {
        change.second = self.second;
        let weight = change.weight();
        let is_full = |chunk: &Chunk| {
            chunk.changes.len() == CHUNK || chunk.weight.bytes + weight.bytes > self.bound / SHARE
        };
        let counts = self.chunks.len() > self.evicted;
        if !counts || self.chunks.back().is_none_or(|chunk| is_full(chunk)) {
            // Chunks are mostly of equal length, and growing one would copy it several times.
            let expected = self.chunks.back().map_or(0, |last| last.changes.len());
            let changes = Vec::with_capacity(expected);
            self.chunks.push_back(Arc::new(Chunk { changes, ..Chunk::default() }));
        }
        self.weight += weight;
        let position = self.dropped + self.chunks.len() - 1;
        let time = self.time_ms();
        if let Some(chunk) = self.chunks.back_mut() {
            // This copies the chunk only if a clone of the state shares it.
            let chunk = Arc::make_mut(chunk);
            change.stamp =
                time.zip(self.author.as_ref()).and_then(|(time, by)| chunk.place_of(time, by));
            chunk.push(change, position, &mut self.index, self.bound);
        }
        self.shorten();
    }

    /// Evicts the oldest chunks until the history fits its size limit. Does nothing if a retention
    /// is set.
    fn shorten(&mut self) {
        while self.rule.is_none() && self.bytes() > self.bound && self.chunks.len() > self.evicted {
            self.evict_oldest();
        }
    }

    /// Evicts the oldest chunk, and returns how many removals it had.
    fn evict_oldest(&mut self) -> u64 {
        let Some(oldest) = self.chunks.get(self.evicted) else { return 0 };
        self.require(oldest.can_be_evicted());
        self.weight -= oldest.weight;
        let mut removals = 0;
        for removal in oldest.changes.iter().filter(|change| change.kind == EventKind::Delete) {
            self.forgotten.add(removal.key(), removal.revision);
            if self.is_of_large_removal(removal) {
                self.large_weight -= removal.weight();
            }
            removals += 1;
        }
        self.complete_after = self.complete_after.max(oldest.last_revision);
        if oldest.changes.first().is_some_and(|change| change.is_doubted) {
            self.forgotten = Forgotten::after(self.complete_after);
        }
        self.evicted += 1;
        self.first += 1;
        removals
    }

    /// Whether [`StateMachine::trim_history`](super::StateMachine::trim_history) has anything to do.
    #[must_use]
    pub fn needs_trim(&self) -> bool {
        self.evicted > 0 || self.here_after != self.complete_after
    }

    /// Whether watches may still need the evicted chunks.
    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    /// Drops evicted chunks. Call this after their events were published. After a large compaction,
    /// the chunks are dropped over several calls, so that no call takes long.
    pub(crate) fn trim(&mut self) {
        let count = self.evicted.min(DROPPED_AT_ONCE + self.evicted / DROPPED_AT_ONCE);
        for (position, chunk) in (self.dropped..).zip(self.chunks.drain(..count)) {
            self.index.remove(&chunk, position);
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
        let key = &SmallBytes::copied(key);
        let record = |value| Item::created(key, super::Value::copied(value), revision, None);
        match value {
            Some(value) => self.written(key, &record(value), Some(record(value))),
            None => self.removed(key, revision, &record(b""), None),
        }
    }
}

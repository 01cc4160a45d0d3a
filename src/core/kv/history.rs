//! The newest changes: what watches are told from and resume in, and what the state was at an old revision.
//!
//! Once the cluster has said how much is kept ([`Command::KeepHistory`](super::Command::KeepHistory)), the
//! history is **shared**: it is the same on every node, lies in checkpoints and snapshots, and what is let go
//! is decided by the log alone. Until then, as in a cluster with nodes of version 0.1.0, each node has its own, of
//! what it has applied since its start.
//!
//! A change is kept as what it replaced, which the state gives away anyway: a write is hardly dearer for it.
//! What it made is what the next change of that key replaced, or what the state has now. While somebody
//! watches both are kept, in memory only; that costs a write about a tenth more.
//!
//! Changes are in chunks, which come and go as a whole. One that goes is still there until those who watch
//! have been told of it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::digest;
use super::item::{FIRST_REVISION, Item};
use super::keyed::Keyed;
use super::record::{HistoryHead, KeyRecord, RecordError};
use super::small_bytes::SmallBytes;
use crate::wire::client::{ErrorCode, Event, EventKind, Failure, KeyValue};

/// The most changes of a chunk. Part of what replicas must agree on, as the next three: they never change.
const CHUNK: usize = 256;
/// A chunk of long values has fewer, so that this is the share of the bound that goes at once.
const SHARE: u64 = 32;
/// What a change is counted with beside its key and the value that it replaced.
const CHANGE_BYTES: u64 = 160;
/// A shared history has at most this bound.
const LARGEST: u64 = 1 << 40;

/// The most changes of one key that are looked at to learn when it was written before the oldest one.
const MOST_STEPS: usize = 1_000;
/// What an entry has in an event beside its key and value, about.
const ENTRY_BYTES: usize = 80;

/// One change of one key, as it is kept.
#[derive(Clone, Debug)]
pub struct KeyChange {
    revision: u64,
    kind: EventKind,
    /// The lease whose end removed the key; 0 for none.
    ended: u64,
    key: SmallBytes,
    before: Option<Item>,
    /// The record afterwards; none where the key was removed, and not known in a closed history.
    now: Option<Box<Item>>,
}

impl KeyChange {
    /// The revision that it made.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// The key that changed.
    #[must_use]
    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// What happened to it.
    #[must_use]
    pub fn kind(&self) -> EventKind {
        self.kind
    }

    /// What was there before.
    pub(super) fn before(&self) -> Option<&Item> {
        self.before.as_ref()
    }

    /// The event, as watches are told.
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

    /// About how many bytes the event has.
    #[must_use]
    pub fn told_bytes(&self, with_previous: bool) -> usize {
        let entry = |item: &Item| self.key.len() + item.value.len() + ENTRY_BYTES;
        let previous = self.before.as_ref().filter(|_| with_previous).map_or(0, entry);
        previous + self.now.as_ref().map_or(self.key.len() + ENTRY_BYTES, |now| entry(now))
    }

    /// What it is counted with: about what is in memory because of it. The new value is the state's, or is
    /// counted as the old one of a later change.
    fn bytes(&self) -> u64 {
        let before = self.before.as_ref().map_or(0, |before| before.value.len());
        (self.key.len() + before) as u64 + CHANGE_BYTES
    }
}

/// Changes that come and go together.
#[derive(Clone, Debug, Default)]
pub(super) struct Chunk {
    changes: Vec<KeyChange>,
    bytes: u64,
}

impl Chunk {
    /// As a checkpoint has it.
    pub(super) fn encode(&self) -> Bytes {
        let change = |change: &KeyChange| {
            let KeyChange { revision, kind, ended, key, before, .. } = change;
            let before = before.as_ref().map(Item::to_stored);
            ChangeRecord(*revision, *kind == EventKind::Delete, *ended, key.bytes(), before)
        };
        let changes: Vec<ChangeRecord> = self.changes.iter().map(change).collect();
        super::record::encode_with_room(&changes, usize::try_from(self.bytes).unwrap_or(0))
    }
}

/// The newest changes, in order, within a bound of bytes.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The most bytes; 0 keeps nothing.
    bound: u64,
    bytes: u64,
    /// Whether it is the same on every node.
    is_shared: bool,
    chunks: VecDeque<Arc<Chunk>>,
    /// So many of the first chunks do not count any more, and are there until they have been told.
    evicted: usize,
    /// The number of the first chunk that counts.
    first: u64,
    /// Everything that happened behind this revision counts.
    complete_after: u64,
    /// Everything that happened behind this revision is here.
    here_after: u64,
    /// What happened behind this one counted once.
    begun_after: u64,
    /// Whether changes are kept with what they made.
    is_open: bool,
    /// From this revision on they are.
    open_from: u64,
}

/// One change, as a checkpoint has it: its revision, whether the key was removed, the lease that ended, the
/// key, and what was there before.
#[derive(Serialize, Deserialize)]
struct ChangeRecord(u64, bool, u64, Bytes, Option<KeyRecord<Bytes>>);

impl History {
    /// An empty one of a node's own that begins behind that revision, and takes at most about so many bytes.
    pub(super) fn starting_after(revision: u64, bound: usize) -> Self {
        let begun = begun_after(revision);
        let complete_after = begun;
        let here_after = begun;
        let begun_after = begun;
        let bound = bound as u64;
        Self { bound, complete_after, here_after, begun_after, ..Self::default() }
    }

    /// Whether anything is kept.
    #[must_use]
    pub fn is_kept(&self) -> bool {
        self.bound > 0
    }

    /// The bound of a history that is the same on every node; `None` of a node's own.
    #[must_use]
    pub fn shared_bound(&self) -> Option<u64> {
        self.is_shared.then_some(self.bound)
    }

    /// From now on it is the same on every node, and has that bound. What a node had of its own counts no
    /// more, and where nothing was kept it begins now.
    pub(super) fn share(&mut self, bound: u64, revision: u64) {
        if !self.is_shared || self.bound == 0 {
            // What a checkpoint holds of it has lower numbers.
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

    /// Lets the changes before a revision go. Gives the oldest one that is kept.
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
        let end = self.complete_after;
        let is_compacted =
            |chunk: &Arc<Chunk>| chunk.changes.last().is_none_or(|last| last.revision <= end);
        while self.chunks.get(self.evicted).is_some_and(is_compacted) {
            self.evict_oldest();
        }
        Ok(self.oldest())
    }

    /// The first revision of which everything counts.
    #[must_use]
    pub fn oldest(&self) -> u64 {
        self.complete_after + 1
    }

    /// The first revision of which everything is here: what counts no more is, until it has been told.
    #[must_use]
    pub fn oldest_here(&self) -> u64 {
        self.here_after + 1
    }

    /// Whether nothing is missing here of what happened to a key from that revision on, although events
    /// from then on were let go: `newest` is when it was last written, according to the state. Of a key
    /// that was not there all the time nobody knows, nor of what was before this history began: that may
    /// have been another store, of which this one is restored.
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

    /// The bytes that it is counted with.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// What happened from that revision on, in order.
    pub fn from(&self, revision: u64) -> impl Iterator<Item = &KeyChange> {
        let revision = revision.max(self.oldest_here());
        let is_before = |change: &KeyChange| change.revision < revision;
        let first =
            self.chunks.partition_point(|chunk| chunk.changes.last().is_some_and(is_before));
        let within =
            self.chunks.get(first).map_or(0, |chunk| chunk.changes.partition_point(is_before));
        self.chunks.range(first..).flat_map(|chunk| &chunk.changes).skip(within)
    }

    /// Makes events from that revision on readable. `state` is what they led to.
    pub(super) fn open(&mut self, from: u64, state: &Keyed<Item>) {
        if !std::mem::replace(&mut self.is_open, true) {
            self.open_from = u64::MAX;
        }
        if from >= self.open_from {
            return;
        }
        let mut replaced: BTreeMap<SmallBytes, Option<Item>> = BTreeMap::new();
        for chunk in self.chunks.iter_mut().rev() {
            let chunk = Arc::make_mut(chunk);
            let changes = chunk.changes.iter_mut().rev();
            for change in changes.take_while(|change| change.revision >= from) {
                if change.now.is_none() && change.kind == EventKind::Put {
                    let later = replaced.get(&change.key).cloned();
                    let now = later.unwrap_or_else(|| state.get(&change.key).cloned());
                    change.now = now.map(Box::new);
                }
                replaced.insert(change.key.clone(), change.before.clone());
            }
            if chunk.changes.first().is_some_and(|first| first.revision < from) {
                break;
            }
        }
        self.open_from = from;
    }

    /// Nobody reads it for now.
    pub(super) fn close(&mut self) {
        self.is_open = false;
    }

    /// A key was written.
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

    /// A key was removed at that revision, by the end of that lease; 0 for none.
    pub(super) fn removed(&mut self, key: &[u8], revision: u64, before: &Item, ended: u64) {
        if self.bound == 0 {
            return self.passed(revision);
        }
        let kind = EventKind::Delete;
        let key = SmallBytes::copied(key);
        let before = Some(before.clone());
        self.add(KeyChange { revision, kind, ended, key, before, now: None });
    }

    /// A revision was made of which nothing is kept.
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
            self.chunks.push_back(Arc::default());
        }
        self.bytes += bytes;
        if let Some(chunk) = self.chunks.back_mut() {
            // A copy only where a point in time has it, too.
            let chunk = Arc::make_mut(chunk);
            chunk.bytes += bytes;
            chunk.changes.push(change);
        }
        self.shorten();
    }

    /// Lets the oldest chunks count no more while there are too many bytes.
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

    /// Forgets what counts no more: those who watch have been told.
    pub(crate) fn trim(&mut self) {
        if self.evicted > 0 {
            self.chunks.drain(..self.evicted);
            self.evicted = 0;
        }
        self.here_after = self.complete_after;
    }

    /// The numbers of the chunks that are to be kept durably: the first one, and the one behind the last.
    pub(super) fn chunk_numbers(&self) -> (u64, u64) {
        if !self.is_shared {
            return (0, 0);
        }
        (self.first, self.first + (self.chunks.len() - self.evicted) as u64)
    }

    pub(super) fn head(&self) -> HistoryHead {
        if !self.is_shared {
            return HistoryHead::default();
        }
        let (first, end) = self.chunk_numbers();
        HistoryHead {
            is_shared: true,
            bound: self.bound,
            first,
            chunks: end - first,
            complete_after: self.complete_after,
            begun_after: self.begun_after,
        }
    }

    /// A hash of its numbers, which are equal where histories that all nodes share are; 0 of a node's own.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        if self.is_shared { digest::history(&self.head(), self.bytes) } else { 0 }
    }

    /// The chunk of that number, if it counts.
    pub(super) fn chunk(&self, number: u64) -> Option<&Arc<Chunk>> {
        let (first, end) = self.chunk_numbers();
        let place = usize::try_from(number.checked_sub(first)?).ok()?;
        (number < end).then(|| self.chunks.get(self.evicted + place))?
    }

    /// About how many bytes the chunks from that number on have.
    pub(super) fn bytes_from(&self, number: u64) -> u64 {
        let (first, end) = self.chunk_numbers();
        let changed = (number.max(first)..end).filter_map(|number| self.chunk(number));
        changed.map(|chunk| chunk.bytes).sum()
    }

    /// One that is put together: its chunks follow in order.
    pub(super) fn of_head(head: &HistoryHead) -> Self {
        let HistoryHead { is_shared, bound, first, complete_after, begun_after, .. } = *head;
        let here_after = complete_after;
        Self { bound, is_shared, first, complete_after, here_after, begun_after, ..Self::default() }
    }

    /// Puts the next chunk in as its record says.
    pub(super) fn insert(&mut self, number: u64, record: &[u8]) -> Result<(), RecordError> {
        if number != self.chunk_numbers().1 {
            return Err(RecordError(format!("chunk {number} of the history is out of order")));
        }
        let mut chunk = Chunk::default();
        for change in super::record::decode::<Vec<ChangeRecord>>(record)? {
            let ChangeRecord(revision, is_gone, ended, key, before) = change;
            let kind = if is_gone { EventKind::Delete } else { EventKind::Put };
            let before = before.map(|before| Item::of_stored(&key, before));
            let change = KeyChange {
                revision,
                kind,
                ended,
                key: SmallBytes::copied(&key),
                before,
                now: None,
            };
            chunk.bytes += change.bytes();
            chunk.changes.push(change);
        }
        self.bytes += chunk.bytes;
        self.chunks.push_back(Arc::new(chunk));
        Ok(())
    }
}

/// Of a store that was never written to everything is known, also from revision 1 on.
fn begun_after(revision: u64) -> u64 {
    if revision == FIRST_REVISION { 0 } else { revision }
}

#[cfg(test)]
impl History {
    /// One for the tests of watches, which want several events in a revision.
    pub(crate) fn of_test(bound: usize) -> Self {
        Self::begun_after(0, bound)
    }

    /// One that begins behind that revision.
    pub(crate) fn begun_after(revision: u64, bound: usize) -> Self {
        Self { is_open: true, ..Self::starting_after(revision, bound) }
    }

    /// A key is written, or removed.
    pub(crate) fn happened(&mut self, revision: u64, key: &[u8], value: Option<&[u8]>) {
        let record = |value| Item::created(key, SmallBytes::copied(value), revision, 0);
        match value {
            Some(value) => self.written(key, &record(value), Some(record(value))),
            None => self.removed(key, revision, &record(b""), 0),
        }
    }
}

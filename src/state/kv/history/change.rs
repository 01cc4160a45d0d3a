//! One change in the history, and the event that it becomes.

use bytes::Bytes;
use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::{Event, EventKind, KeyValue};
use xxhash_rust::xxh3::xxh3_64;

use super::retention::Weight;
use crate::kv::item::Item;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::value::encoding::Form;
use crate::kv::value::{Lost, Value};

/// The estimated size of a change, apart from its key and the replaced value. Replicas must agree on
/// this constant and the next, so they must never change.
const CHANGE_BYTES: u64 = 160;
/// The estimated memory of a removal in the history's index.
const INDEXED_BYTES: u64 = 96;
/// The estimated size of an entry in an event, apart from its key and value.
const ENTRY_BYTES: usize = 80;

/// One change to one key.
#[derive(Clone, Debug)]
pub struct KeyChange {
    pub(super) revision: u64,
    pub(super) kind: EventKind,
    /// When it happened, by the cluster clock.
    pub(super) second: u32,
    /// The position of its stamp (time and author) in the chunk's list of stamps.
    pub(super) stamp: Option<u8>,
    /// The lease whose end removed the key.
    pub(super) ended: Option<LeaseId>,
    pub(super) key: SmallBytes,
    pub(super) before: Option<Item>,
    /// The item after the change. `None` for a delete, or if the history was closed.
    pub(super) now: Option<Box<Item>>,
    /// Whether `before` has a large value that the new one begins with, so that it is stored and
    /// weighed without its bytes.
    pub(super) is_append: bool,
    /// Whether it was loaded from a history with [contradictions](super::contradictions).
    pub(super) is_doubted: bool,
    /// Covers the other fields, and the hash of `before`. `now` is filled in later, and has its own hash.
    pub(super) checksum: u32,
}

impl KeyChange {
    /// A change without a time. It gets its checksum when it joins a chunk.
    pub(super) fn new(
        revision: u64,
        kind: EventKind,
        key: SmallBytes,
        before: Option<Item>,
    ) -> Self {
        Self {
            revision,
            kind,
            second: 0,
            stamp: None,
            ended: None,
            key,
            before,
            now: None,
            is_append: false,
            is_doubted: false,
            checksum: 0,
        }
    }

    /// A change that the history has evicted: it wrote `now`, or else removed the key. What it
    /// replaced is unknown.
    pub(in crate::kv) fn rebuilt(revision: u64, key: &[u8], now: Option<&Item>) -> Self {
        let kind = if now.is_some() { EventKind::Put } else { EventKind::Delete };
        let now = now.cloned().map(Box::new);
        Self { now, ..Self::new(revision, kind, SmallBytes::copied(key), None) }
    }

    /// Only the key is hashed, since every write pays for this. One flipped bit in any number still
    /// changes the result.
    fn sum(&self) -> u32 {
        let stamp = self.stamp.map_or(0, |stamp| 1 << 8 | u64::from(stamp));
        let flags = u64::from(self.kind == EventKind::Delete) << 1 | u64::from(self.is_doubted);
        let small =
            u64::from(self.second) << 32 | u64::from(self.is_append) << 16 | stamp << 2 | flags;
        let before = self.before().map_or(0, |item| item.hash);
        let all =
            xxh3_64(&self.key) ^ self.revision ^ LeaseId::or_zero(self.ended) ^ small ^ before;
        u32::try_from((all >> 32) ^ (all & u64::from(u32::MAX))).unwrap_or(0)
    }

    pub(super) fn seal(&mut self) {
        self.checksum = self.sum();
    }

    pub(super) fn is_intact(&self) -> bool {
        self.checksum == self.sum()
    }

    pub(super) fn doubt(&mut self) {
        self.is_doubted = true;
        self.seal();
    }

    /// Whether a reader that starts at `revision` skips this change. Doubted changes come before all
    /// others, whatever their revision says.
    pub(super) fn is_before(&self, revision: u64) -> bool {
        self.is_doubted || self.revision < revision
    }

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

    /// The same key, in a form whose clones share a long key's memory.
    pub(in crate::kv) fn shared_key(&self) -> &SmallBytes {
        &self.key
    }

    /// Whether the key was written or deleted.
    #[must_use]
    pub fn kind(&self) -> EventKind {
        self.kind
    }

    /// The lease whose end removed the key.
    #[must_use]
    pub fn ended_lease(&self) -> Option<LeaseId> {
        self.ended
    }

    /// What the change counts towards the history's size.
    pub(in crate::kv) fn bytes(&self) -> u64 {
        self.weight().bytes
    }

    /// The item that the change replaced.
    pub(in crate::kv) fn before(&self) -> Option<&Item> {
        self.before.as_ref()
    }

    /// The item that the change wrote, if the history is open from its revision on.
    pub(in crate::kv) fn after(&self) -> Option<&Item> {
        self.now.as_deref()
    }

    /// The replaced value, unless it is stored as a prefix of the next.
    pub(super) fn own_value(&self) -> Option<&Value> {
        self.before().filter(|_| !self.is_append).map(|item| &item.value)
    }

    /// The replaced value, if it is stored as a prefix of the next.
    pub(super) fn prefix(&self) -> Option<&Value> {
        self.before().filter(|_| self.is_append).map(|item| &item.value)
    }

    /// How a record of this form holds the replaced value.
    pub(super) fn form(&self, of_record: Form) -> Form {
        if self.is_append { Form::Prefix } else { of_record }
    }

    /// Whether the replaced value is known to be lost.
    pub(super) fn is_lost(&self) -> bool {
        self.before.as_ref().is_some_and(|before| before.value.is_lost())
    }

    /// Converts the change to a watch event. This may read its values from files.
    ///
    /// # Errors
    /// If a file is damaged.
    ///
    /// # Panics
    /// When the history was not opened from this revision on.
    pub fn read_event(&self, with_previous: bool) -> Result<Event, Lost> {
        let mut event = self.event_without_values(with_previous);
        let entries = [Some(&mut event.entry), event.previous.as_mut().and_then(Option::as_mut)];
        for (entry, value) in entries.into_iter().zip(self.values(with_previous)) {
            if let Some((entry, value)) = entry.zip(value) {
                entry.value = value.read()?;
            }
        }
        Ok(event)
    }

    /// Like [`read_event`](Self::read_event), for tests and the simulator.
    ///
    /// # Panics
    /// Also if a value is lost.
    #[must_use]
    pub fn event(&self, with_previous: bool) -> Event {
        self.read_event(with_previous).expect("no value is lost")
    }

    /// Like [`read_event`](Self::read_event), with empty values; see [`values`](Self::values).
    ///
    /// # Panics
    /// See [`read_event`](Self::read_event).
    #[must_use]
    pub fn event_without_values(&self, with_previous: bool) -> Event {
        assert!(self.now.is_some() || self.kind == EventKind::Delete, "the history is closed");
        let key = self.key.bytes();
        let gone = || KeyValue {
            key: key.clone(),
            value: Bytes::new(),
            create_revision: 0,
            mod_revision: self.revision,
            version: 0,
            lease: LeaseId::or_zero(self.ended),
        };
        let previous = || self.before.as_ref().map(|item| item.entry_without_value(key.clone()));
        Event {
            kind: self.kind(),
            previous: with_previous.then(previous),
            entry: self
                .now
                .as_ref()
                .map_or_else(gone, |item| item.entry_without_value(key.clone())),
        }
    }

    /// The event's new value and its previous one.
    #[must_use]
    pub fn values(&self, with_previous: bool) -> [Option<&Value>; 2] {
        let previous = self.before.as_ref().filter(|_| with_previous);
        [self.now.as_deref(), previous].map(|item| item.map(|item| &item.value))
    }

    /// The estimated size of the encoded event, in bytes.
    #[must_use]
    pub fn event_bytes(&self, with_previous: bool) -> usize {
        let entry = |item: &Item| self.key.len() + item.value.len() + ENTRY_BYTES;
        let previous = self.before.as_ref().filter(|_| with_previous).map_or(0, entry);
        previous + self.now.as_ref().map_or(self.key.len() + ENTRY_BYTES, |now| entry(now))
    }

    /// The new value is not included: it counts towards the state, or towards the later change that
    /// replaces it.
    pub(super) fn weight(&self) -> Weight {
        let own = self.key.len() as u64 + CHANGE_BYTES;
        let before = self.before.as_ref().map(|before| &before.value);
        let indexed = if self.kind == EventKind::Delete { INDEXED_BYTES } else { 0 };
        let stored = if self.is_append { Value::cold_bytes } else { Value::len };
        Weight {
            bytes: own + before.map_or(0, stored) as u64,
            memory: own + indexed + before.map_or(0, Value::cold_bytes) as u64,
        }
    }
}

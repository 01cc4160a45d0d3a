//! Puts an item of a queue together from its keys.

use bytes::Bytes;
use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::{ItemState, Origin, QueueItem, QueueKey, QueuePart};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::index::state_under;
use crate::kv::data::Data;
use crate::kv::item::Item;

/// The error of an item whose claim has expired or was revoked. Replicas must agree on it and on the
/// next constant, so they must never change.
const LOST_CLAIM: &str = "the claim ended without an acknowledgement";

/// How many delayed keys under one number are compared.
pub(in crate::kv) const COPIES: usize = 8;

/// A longer note or origin was not written by a node, and is ignored.
const JSON_BYTES: usize = 64 << 10;

/// The value of the key [`QueuePart::Note`], as JSON.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::kv) struct Note {
    /// The attempts before the item's present key was created. That key's version counts the rest.
    #[serde(default)]
    pub(in crate::kv) attempts: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::kv) error: Option<String>,
}

/// The value of the key [`QueuePart::Origin`], as JSON. It has the error, so that a dead item needs no
/// note.
#[derive(Serialize, Deserialize)]
pub(in crate::kv) struct Death {
    #[serde(flatten)]
    pub(in crate::kv) origin: Origin,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(in crate::kv) error: Option<String>,
}

/// An item, and the key that has its value.
pub(in crate::kv) struct StoredItem {
    pub(in crate::kv) part: QueuePart,
    pub(in crate::kv) entry: Item,
    /// It lacks the value.
    pub(in crate::kv) described: QueueItem,
    /// How many claims in a row have ended without an acknowledgement, and without giving it back.
    pub(in crate::kv) lost_claims: u64,
}

/// Reads the items of one queue.
#[derive(Clone, Copy)]
pub(in crate::kv) struct StoredItems<'a> {
    data: &'a Data,
    queue: &'a str,
    /// Whether the outcome of a write depends on what is read. A value must then be intact.
    is_for_write: bool,
}

impl<'a> StoredItems<'a> {
    pub(in crate::kv) fn for_write(data: &'a Data, queue: &'a str) -> Self {
        Self { data, queue, is_for_write: true }
    }

    pub(in crate::kv) fn for_read(data: &'a Data, queue: &'a str) -> Self {
        Self { data, queue, is_for_write: false }
    }

    /// The item with this number.
    pub(in crate::kv) fn find(self, number: u64) -> Option<StoredItem> {
        self.at(number, self.owner_of(number)?)
    }

    /// The key of the item that a number names. If a tool has left several, this is the one that keeps
    /// the number: the ready or taken one, or else the one that was there first.
    pub(in crate::kv) fn owner_of(self, number: u64) -> Option<QueuePart> {
        let index = self.data.queues();
        if index.slot(self.queue, number).state().is_some() {
            return Some(QueuePart::Item);
        }
        let delayed = index.delays_of(self.queue, number).take(COPIES).map(QueuePart::Delayed);
        delayed.min_by_key(|part| self.listed(number, *part, false).map(|it| it.create_revision))
    }

    /// The item in a key that the index lists.
    pub(in crate::kv) fn at(self, number: u64, part: QueuePart) -> Option<StoredItem> {
        let slot = self.data.queues().slot(self.queue, number);
        let entry = self.listed(number, part, false)?.clone();
        let mut described = QueueItem { number, ..QueueItem::default() };
        if let QueuePart::Delayed(due_ms) = part {
            described.state = ItemState::Delayed;
            described.due_ms = due_ms;
        } else if let Some(claim) = self.claim(number, slot.claim) {
            described.state = state_under(claim);
            if described.state == ItemState::Taken {
                described.fence = claim.create_revision;
                described.lease = LeaseId::or_zero(claim.lease);
            }
        }
        // Each claim has raised the version by one.
        let claims = entry.version.saturating_sub(1);
        // Stored data needs this: 0.8.0 delayed an item by a claim, and left its version.
        let ended = if described.state == ItemState::Delayed { 0 } else { claims };
        let lost_claims = ended.saturating_sub((described.state == ItemState::Taken).into());
        let note: Option<Note> =
            slot.has_note.then(|| self.json(number, QueuePart::Note)).flatten();
        let note = note.unwrap_or_default();
        described.attempts = note.attempts.saturating_add(claims);
        let death: Option<Death> =
            slot.has_origin.then(|| self.json(number, QueuePart::Origin)).flatten();
        let (origin, fatal_error) = death.map(|it| (it.origin, it.error)).unzip();
        let error = note.error.or(fatal_error.flatten());
        described.error = if lost_claims > 0 { Some(LOST_CLAIM.to_owned()) } else { error };
        described.origin = origin;
        Some(StoredItem { part, entry, described, lost_claims })
    }

    /// The value in a key that the index lists.
    pub(in crate::kv) fn value(self, number: u64, part: QueuePart) -> Option<Bytes> {
        let value = &self.listed(number, part, self.is_for_write)?.value;
        if self.is_for_write { Some(value.read_or_exit()) } else { value.read().ok() }
    }

    /// The entry of a key that the index lists. The index has no hash, so a write checks it here.
    pub(in crate::kv) fn listed(
        self,
        number: u64,
        part: QueuePart,
        reads_value: bool,
    ) -> Option<&'a Item> {
        let key = QueueKey { queue: self.queue, number, part }.to_bytes();
        if !self.is_for_write {
            return self.data.map().get(&key);
        }
        let found = self.data.checks().checked(&key, reads_value);
        if found.is_none() {
            self.data.note_damage("the index of queues in memory lists a key that does not exist");
        }
        found
    }

    /// The claim on an item. If the index has none, a write checks that too.
    fn claim(self, number: u64, listed: Option<ItemState>) -> Option<&'a Item> {
        if listed.is_some() {
            return self.listed(number, QueuePart::Claim, false);
        }
        let key = || QueueKey { queue: self.queue, number, part: QueuePart::Claim }.to_bytes();
        if self.is_for_write && self.data.map().get(&key()).is_some() {
            self.data.note_damage("the index of queues in memory lacks a claim");
        }
        None
    }

    fn json<T: DeserializeOwned>(self, number: u64, part: QueuePart) -> Option<T> {
        self.listed(number, part, false).filter(|entry| entry.value.len() <= JSON_BYTES)?;
        serde_json::from_slice(&self.value(number, part)?).ok()
    }
}

//! The value and revisions of one key, in memory. The stored form is [`KeyRecord`].

use bytes::Bytes;
use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::KeyValue;

use super::digest::{self, Tally};
use super::record::{self, KeyRecord, RecordError};
use super::value::Value;
use super::value::encoding::{Decoded, Encoded, Form, Loader};
use super::verifier::Mismatch;

/// The estimated memory of an item apart from its key and value: its revisions, its hash and its
/// share of the map.
pub(super) const ENTRY_OVERHEAD_BYTES: u64 = 128;

/// The revision of an empty store.
pub(super) const FIRST_REVISION: u64 = 1;

/// A key's value, revisions and lease.
#[derive(Clone, Debug)]
pub(super) struct Item {
    pub(super) value: Value,
    pub(super) create_revision: u64,
    pub(super) mod_revision: u64,
    pub(super) version: u64,
    pub(super) lease: Option<LeaseId>,
    /// The item's hash, cached so that it can be subtracted from the state hash later.
    pub(super) hash: u64,
}

impl Item {
    /// The item of a newly created key.
    pub(super) fn created(key: &[u8], value: Value, revision: u64, lease: Option<LeaseId>) -> Self {
        let create_revision = revision;
        let mod_revision = revision;
        let version = 1;
        Self { value, create_revision, mod_revision, version, lease, hash: 0 }.hashed(key)
    }

    /// The item that replaces this one when `key` is written.
    pub(super) fn rewritten(
        &self,
        key: &[u8],
        value: Value,
        revision: u64,
        lease: Option<LeaseId>,
    ) -> Self {
        let mod_revision = revision;
        let version = self.version + 1;
        Self { value, mod_revision, version, lease, hash: 0, ..*self }.hashed(key)
    }

    /// Recomputes the hashes from the bytes.
    pub(super) fn rehashed(&self, key: &[u8]) -> Self {
        Self { value: self.value.with(Value::copied), ..*self }.hashed(key)
    }

    pub(super) fn hashed(mut self, key: &[u8]) -> Self {
        self.hash = self.digest(key);
        self
    }

    /// The numbers that the hash covers.
    pub(super) fn numbers(&self) -> digest::EntryNumbers {
        [self.create_revision, self.mod_revision, self.version, LeaseId::or_zero(self.lease)]
    }

    fn digest(&self, key: &[u8]) -> u64 {
        digest::entry(key, [self.value.len() as u64, self.value.hash()], self.numbers())
    }

    /// Checks the key, the numbers and the value against the cached hash. `None` leaves out the bytes
    /// of a large value.
    pub(super) fn verify(&self, key: &[u8], form: Option<Form>) -> Result<(), Mismatch> {
        let is_intact =
            self.digest(key) == self.hash && form.is_none_or(|form| self.value.is_intact(form));
        is_intact.then_some(()).ok_or("a key or a value in memory does not match its hash")
    }

    /// Whether both have the same value, going by its length and its hash.
    pub(super) fn has_value_of(&self, other: &Self) -> bool {
        self.value.len() == other.value.len() && self.value.hash() == other.value.hash()
    }

    /// Converts the item to its stored form.
    pub(super) fn to_stored(&self, form: Form, may_be_lost: bool) -> KeyRecord<Encoded<'_>> {
        let [create_revision, mod_revision, version, lease] = self.numbers();
        let value = Encoded { value: &self.value, form, may_be_lost };
        KeyRecord { value, create_revision, mod_revision, version, lease }
    }

    /// Builds the item of `key` from its stored form.
    pub(super) fn of_stored(
        key: &[u8],
        record: &KeyRecord<Decoded<'_>>,
        loader: &mut Loader,
        is_replaced: bool,
    ) -> Result<Self, RecordError> {
        let KeyRecord { value, create_revision, mod_revision, version, lease } = *record;
        let value = loader.value(value, is_replaced)?;
        let lease = LeaseId::new(lease);
        Ok(Self { value, create_revision, mod_revision, version, lease, hash: 0 }.hashed(key))
    }

    pub(super) fn encode(&self, form: Form) -> Bytes {
        // The reader refuses a snapshot or backup that lacks a key's value, and asks for a newer one.
        // A checkpoint that lacks it must never replace the previous one.
        let record = self.to_stored(form, form == Form::Whole);
        record::encode_with_room(&record, record.value.bytes())
    }

    pub(super) fn tally(&self, key: &[u8]) -> Tally {
        let bytes = key.len() as u64 + self.value.len() as u64 + ENTRY_OVERHEAD_BYTES;
        Tally { hash: self.hash, bytes }
    }

    /// Converts the item to the form used in a write's reply. Long values are shared, not copied.
    pub(super) fn entry(&self, key: Bytes) -> KeyValue {
        KeyValue { value: self.value.read_or_exit(), ..self.entry_without_value(key) }
    }

    /// Like [`Self::entry`], with an empty value. This never reads a file.
    pub(super) fn entry_without_value(&self, key: Bytes) -> KeyValue {
        KeyValue {
            key,
            value: Bytes::new(),
            create_revision: self.create_revision,
            mod_revision: self.mod_revision,
            version: self.version,
            lease: LeaseId::or_zero(self.lease),
        }
    }
}

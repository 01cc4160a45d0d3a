//! What one revision did to one key, in the form in which etcd stores it.

use bytes::Bytes;
use quorate_protocol::types::LeaseId;
use serde::{Deserialize, Serialize};

use crate::kv::item::Item;
use crate::kv::record::{self, KeyRecord, RawBytes, Record};
use crate::kv::value::Value;

/// The state of a key after one revision.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The revision that created the key.
    pub create_revision: u64,
    /// The revision of this version.
    pub mod_revision: u64,
    /// The number of writes since the key was created; 0 if the revision removed it.
    pub version: u64,
    /// The key's lease; 0 for none.
    pub lease: u64,
}

impl Version {
    /// The version that removes a key.
    #[must_use]
    pub fn removal(key: Bytes, revision: u64) -> Self {
        Self { key, mod_revision: revision, ..Self::default() }
    }

    /// Whether the revision removed the key.
    #[must_use]
    pub fn is_removal(&self) -> bool {
        self.version == 0
    }

    /// Whether the fields are consistent, so that a real store could contain this version.
    #[must_use]
    pub fn is_possible(&self) -> bool {
        let is_put = (1..=self.mod_revision).contains(&self.create_revision)
            && self.version <= super::HIGHEST_REVISION;
        !self.key.is_empty() && (self.is_removal() || is_put)
    }

    /// This version's share of the [hash of all keys](crate::kv::StateMachine::keys_hash), which is
    /// their wrapping sum.
    #[must_use]
    pub fn hash(&self) -> u64 {
        if self.is_removal() { 0 } else { self.item().hash }
    }

    /// The record of a key that has this version now.
    #[must_use]
    pub fn record(&self) -> Record {
        let Self { create_revision, mod_revision, version, lease, .. } = *self;
        let value = RawBytes(&self.value);
        let stored = KeyRecord { value, create_revision, mod_revision, version, lease };
        let value = record::encode_with_room(&stored, self.value.len());
        Record { name: record::key_name(&self.key), value }
    }

    pub(in crate::kv) fn item(&self) -> Item {
        let Self { create_revision, mod_revision, version, lease, .. } = *self;
        let value = Value::copied(&self.value);
        let lease = LeaseId::new(lease);
        Item { value, create_revision, mod_revision, version, lease, hash: 0 }.hashed(&self.key)
    }
}

//! The keys and values of etcd's buckets.

use bytes::{BufMut, Bytes};
use prost::Message;
use quorate_protocol::types::Membership;
use quorate_state::kv::Access;
use quorate_state::kv::backup::Head;
use quorate_state::kv::copy::{HIGHEST_REVISION, Version};
use serde::{Deserialize, Serialize};

use crate::messages::KeyValue;

pub(super) const COMPACTIONS: [&str; 2] = ["finishedCompactRev", "scheduledCompactRev"];

/// The transaction number of a file that a Quorate node has written. etcd never removes the bucket
/// `quorate`, but after any later transaction only its tokens and passwords are of use.
pub(super) const OWN_TRANSACTION: u64 = 1;

/// What a node's snapshot holds beyond etcd's data.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Own {
    /// The head that the node's own backup would have.
    pub head: Head,
    /// The tokens, and the users with all their passwords.
    pub access: Access,
    /// Each lease's time to live in milliseconds, which etcd has in seconds.
    pub(super) leases: Vec<(u64, u64)>,
    pub(super) keys_hash: u64,
    /// The members. Stored data needs the default: a file may lack this field and the next.
    #[serde(default)]
    pub(super) members: Option<Membership>,
    /// Whether the file was written with etcd's logins on.
    #[serde(default)]
    pub(super) asked_for_login: Option<bool>,
}

/// `etcd:server/lease/leasepb/lease.proto`
#[derive(Clone, PartialEq, Message)]
pub(super) struct Lease {
    #[prost(int64, tag = "1")]
    pub(super) id: i64,
    #[prost(int64, tag = "2")]
    pub(super) ttl: i64,
}

/// A revision and a change's number within it (`etcd:server/storage/mvcc/revision.go`).
pub(super) fn revision_key(revision: u64, change: u64, is_removal: bool) -> Bytes {
    let mut key = Vec::with_capacity(18);
    key.put_u64(revision);
    key.put_u8(b'_');
    key.put_u64(change);
    key.extend(is_removal.then_some(b't'));
    key.into()
}

/// The revision in a [`revision_key`], and whether it marks a removal.
pub(super) fn parse_revision(key: &[u8]) -> Option<(u64, bool)> {
    let (revision, [b'_', _, _, _, _, _, _, _, _, mark @ ..]) = key.split_first_chunk()? else {
        return None;
    };
    let revision = u64::from_be_bytes(*revision);
    (revision < HIGHEST_REVISION && matches!(mark, [] | [b't']))
        .then_some((revision, !mark.is_empty()))
}

/// Converts one of etcd's entries. The entry of a removal has version 0.
#[must_use]
pub fn version_of(entry: KeyValue) -> Version {
    Version {
        key: entry.key,
        value: entry.value,
        create_revision: entry.create_revision.cast_unsigned(),
        mod_revision: entry.mod_revision.cast_unsigned(),
        version: entry.version.cast_unsigned(),
        lease: entry.lease.cast_unsigned(),
    }
}

/// The stored entry of a version. That of a removal has only the key.
pub(super) fn entry_of(version: Version) -> KeyValue {
    if version.is_removal() {
        return KeyValue { key: version.key, ..KeyValue::default() };
    }
    KeyValue {
        key: version.key,
        value: version.value,
        create_revision: version.create_revision.cast_signed(),
        mod_revision: version.mod_revision.cast_signed(),
        version: version.version.cast_signed(),
        lease: version.lease.cast_signed(),
    }
}

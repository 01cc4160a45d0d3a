//! Converts key ranges and entries.

use bytes::Bytes;
use quorate_protocol::wire::client::{self, KeyRange};

use crate::messages::KeyValue;

/// The range that a request names, or `None` if it names the single `key`. A `range_end` of one
/// zero byte means no upper bound. A range that ends before it starts is empty.
#[must_use]
pub fn key_range(key: &Bytes, range_end: &Bytes) -> Option<KeyRange> {
    match range_end[..] {
        [] => None,
        [0] => Some(KeyRange::between(key.clone(), Bytes::new())),
        _ => Some(KeyRange::between(key.clone(), range_end.max(key).clone())),
    }
}

impl From<client::KeyValue> for KeyValue {
    fn from(entry: client::KeyValue) -> Self {
        Self {
            key: entry.key,
            create_revision: entry.create_revision.cast_signed(),
            mod_revision: entry.mod_revision.cast_signed(),
            version: entry.version.cast_signed(),
            value: entry.value,
            lease: entry.lease.cast_signed(),
        }
    }
}

//! Refuses a transaction that could put a key twice, or both put and delete it.
//!
//! etcd's rule has two gaps, which are kept so that every transaction that etcd accepts works: a
//! delete without an upper bound conflicts with nothing, and a nested delete does not conflict with
//! a put in an earlier nested transaction.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;

use crate::errors::Error;
use crate::messages::{RequestOp, TxnRequest};

pub(super) fn check(txn: &TxnRequest) -> Result<(), Error> {
    WrittenKeys::of_txn(txn).map(drop)
}

/// The keys that some operations may write.
#[derive(Default)]
struct WrittenKeys<'a> {
    put: BTreeSet<&'a Bytes>,
    deleted: BTreeSet<&'a Bytes>,
    deleted_ranges: Vec<Range<&'a Bytes>>,
}

impl<'a> WrittenKeys<'a> {
    /// Only one branch runs, so the two do not conflict with each other.
    fn of_txn(txn: &'a TxnRequest) -> Result<Self, Error> {
        let mut writes = Self::of_branch(&txn.success)?;
        writes.merge(Self::of_branch(&txn.failure)?);
        Ok(writes)
    }

    fn of_branch(ops: &'a [RequestOp]) -> Result<Self, Error> {
        let mut writes = Self::default();
        for delete in ops.iter().filter_map(|op| op.request_delete_range.as_ref()) {
            if delete.range_end.is_empty() {
                writes.deleted.insert(&delete.key);
            } else {
                writes.deleted_ranges.push(&delete.key..&delete.range_end);
            }
        }
        for txn in ops.iter().filter_map(|op| op.request_txn.as_ref()) {
            let nested = Self::of_txn(txn)?;
            nested.put.iter().try_for_each(|key| writes.require_unwritten(key))?;
            writes.merge(nested);
        }
        for put in ops.iter().filter_map(|op| op.request_put.as_ref()) {
            writes.require_unwritten(&put.key)?;
            writes.put.insert(&put.key);
        }
        Ok(writes)
    }

    fn merge(&mut self, other: Self) {
        self.put.extend(other.put);
        self.deleted.extend(other.deleted);
        self.deleted_ranges.extend(other.deleted_ranges);
    }

    fn require_unwritten(&self, key: &Bytes) -> Result<(), Error> {
        let is_written = self.put.contains(key)
            || self.deleted.contains(key)
            || self.deleted_ranges.iter().any(|range| range.contains(&key));
        if is_written { Err(Error::DUPLICATE_KEY) } else { Ok(()) }
    }
}

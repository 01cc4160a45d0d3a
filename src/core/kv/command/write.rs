//! The write operations, as they are stored in the log within a [`Command`](crate::kv::Command).

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::transaction::Transaction;
use crate::kv::users::UserOp;
use crate::wire::client::{AccessOp, Expect, KeyRange, LeaseOp, Op};

/// A write and its arguments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteOp {
    /// Sets a key.
    #[serde(rename = "p")]
    Put {
        /// The key.
        key: Bytes,
        /// The key's new value.
        value: Bytes,
        /// Whether the reply includes the previous entry.
        return_previous: bool,
        /// The lease to attach the key to. 0 means none, and is not stored.
        #[serde(default, skip_serializing_if = "is_zero")]
        lease: u64,
    },
    /// Adds bytes at the end of a value; a missing key counts as empty.
    #[serde(rename = "a")]
    Append {
        /// The key.
        key: Bytes,
        /// The bytes to add.
        value: Bytes,
    },
    /// Removes a key.
    #[serde(rename = "d")]
    Delete {
        /// The key.
        key: Bytes,
        /// Whether the reply includes the previous entry.
        return_previous: bool,
    },
    /// Sets or removes a key if it is as expected.
    #[serde(rename = "c")]
    CompareAndSwap {
        /// The key.
        key: Bytes,
        /// The condition that the current entry must meet.
        #[serde(with = "ExpectCode")]
        expect: Expect,
        /// The new value; `None` removes the key.
        value: Option<Bytes>,
    },
    /// Adds to a decimal number; a missing key counts as 0.
    #[serde(rename = "i")]
    Increment {
        /// The key.
        key: Bytes,
        /// The amount to add.
        by: i64,
    },
    /// Removes the keys of a range.
    #[serde(rename = "r")]
    DeleteRange {
        /// The keys that the operation covers.
        keys: KeyRange,
        /// Whether the reply includes the deleted entries.
        return_previous: bool,
    },
    /// Executes several operations atomically.
    #[serde(rename = "t")]
    Transaction(Box<Transaction>),
    /// Creates a lease.
    #[serde(rename = "g")]
    GrantLease {
        /// The lease's number.
        lease: u64,
        /// How long the lease lasts without a renewal, in milliseconds.
        ttl_ms: u64,
    },
    /// Ends a lease, and removes its keys.
    #[serde(rename = "l")]
    RevokeLease {
        /// The lease's number.
        lease: u64,
    },
    /// Changes the tokens or the access mode.
    #[serde(rename = "u")]
    Access(Box<AccessOp>),
    /// Discards the history before a revision.
    #[serde(rename = "m")]
    Compact {
        /// The oldest revision to keep.
        revision: u64,
    },
    /// Rewrites a key and keeps its value, its lease or both. Fails if the key does not exist.
    #[serde(rename = "k")]
    Update {
        /// The key.
        key: Bytes,
        /// The new value; `None` keeps the current one.
        value: Option<Bytes>,
        /// The lease to attach the key to, or 0 to detach it; `None` keeps the current one.
        lease: Option<u64>,
        /// Whether the reply includes the previous entry.
        return_previous: bool,
    },
    /// Changes the users or roles.
    #[serde(rename = "s")]
    Users(Box<UserOp>),
}

/// The log's encoding of the protocol's [`Expect`].
#[derive(Serialize, Deserialize)]
#[serde(remote = "Expect")]
enum ExpectCode {
    #[serde(rename = "a")]
    Absent,
    #[serde(rename = "v")]
    Value(Bytes),
    #[serde(rename = "m")]
    ModRevision(u64),
}

impl WriteOp {
    /// Converts a client's operation, sharing its bytes. Returns `None` if it is not a write.
    #[must_use]
    pub fn from_op(op: &Op) -> Option<Self> {
        Some(match op {
            Op::Put(put) => WriteOp::Put {
                key: put.key.clone(),
                value: put.value.clone(),
                return_previous: put.return_previous,
                lease: put.lease,
            },
            Op::Append(append) => {
                WriteOp::Append { key: append.key.clone(), value: append.value.clone() }
            }
            Op::Delete(delete) => {
                WriteOp::Delete { key: delete.key.clone(), return_previous: delete.return_previous }
            }
            Op::CompareAndSwap(swap) => WriteOp::CompareAndSwap {
                key: swap.key.clone(),
                expect: swap.expect.clone(),
                value: swap.value.clone(),
            },
            Op::Increment(increment) => {
                WriteOp::Increment { key: increment.key.clone(), by: increment.by }
            }
            Op::DeleteRange(delete) => WriteOp::DeleteRange {
                keys: delete.keys.clone(),
                return_previous: delete.return_previous,
            },
            Op::Transaction(transaction) => {
                WriteOp::Transaction(Box::new(Transaction::from_op(transaction)))
            }
            Op::Lease(LeaseOp::Grant { lease, ttl_ms }) => {
                WriteOp::GrantLease { lease: *lease, ttl_ms: *ttl_ms }
            }
            Op::Lease(LeaseOp::Revoke(lease)) => WriteOp::RevokeLease { lease: *lease },
            Op::Compact { revision } => WriteOp::Compact { revision: *revision },
            Op::Access(op) => WriteOp::Access(Box::new(op.clone())),
            Op::Hello(_)
            | Op::Ping
            | Op::Bye
            | Op::Get(_)
            | Op::Range(_)
            | Op::Lease(_)
            | Op::Resolve { .. }
            | Op::Status
            | Op::Members
            | Op::Admin(_)
            | Op::Tokens
            | Op::Watch(_) => {
                return None;
            }
        })
    }

    /// The key, if this writes a single key.
    #[must_use]
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            WriteOp::Put { key, .. }
            | WriteOp::Update { key, .. }
            | WriteOp::Append { key, .. }
            | WriteOp::Delete { key, .. }
            | WriteOp::CompareAndSwap { key, .. }
            | WriteOp::Increment { key, .. } => Some(key),
            WriteOp::DeleteRange { .. }
            | WriteOp::Transaction(_)
            | WriteOp::GrantLease { .. }
            | WriteOp::RevokeLease { .. }
            | WriteOp::Access(_)
            | WriteOp::Users(_)
            | WriteOp::Compact { .. } => None,
        }
    }

    pub(crate) fn changes_access(&self) -> bool {
        matches!(self, WriteOp::Access(_) | WriteOp::Users(_))
    }

    pub(crate) fn payload_bytes(&self) -> usize {
        match self {
            WriteOp::DeleteRange { keys: KeyRange::Prefix(prefix), .. } => prefix.len(),
            WriteOp::DeleteRange { keys: KeyRange::Between { start, end }, .. } => {
                start.len() + end.len()
            }
            WriteOp::Transaction(transaction) => transaction.payload_bytes(),
            WriteOp::Put { key, value, .. } | WriteOp::Append { key, value } => {
                key.len() + value.len()
            }
            WriteOp::Delete { key, .. } | WriteOp::Increment { key, .. } => key.len(),
            WriteOp::GrantLease { .. } | WriteOp::RevokeLease { .. } | WriteOp::Compact { .. } => 0,
            WriteOp::Access(_) | WriteOp::Users(_) => 0,
            WriteOp::Update { key, value, .. } => key.len() + value.as_ref().map_or(0, Bytes::len),
            WriteOp::CompareAndSwap { key, expect, value } => {
                let expected = if let Expect::Value(value) = expect { value.len() } else { 0 };
                key.len() + expected + value.as_ref().map_or(0, Bytes::len)
            }
        }
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
pub(in crate::kv) fn is_zero(number: &u64) -> bool {
    *number == 0
}

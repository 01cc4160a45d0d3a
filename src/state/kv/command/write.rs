//! Writes and transactions, as they are stored in the log within a [`Command`](super::Command).
//! Each can contain the other. `kv/data/` executes them.

use bytes::Bytes;
use quorate_protocol::wire::client::{
    self, AccessOp, Compare, Expect, KeyRange, LeaseOp, Op, QueueOp, Range, Relation, Target,
};
use serde::{Deserialize, Serialize};

use crate::kv::copy::CopyOp;
use crate::kv::users::UserOp;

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
    /// Copies from another store.
    #[serde(rename = "y")]
    Copy(Box<CopyOp>),
    /// See [`LeaseOp::EndWhenEmpty`].
    #[serde(rename = "e")]
    EndLeaseWhenEmpty {
        /// The lease's number.
        lease: u64,
    },
    /// Limits the size of the keys under a prefix.
    #[serde(rename = "q")]
    SetQuota {
        /// The prefix.
        prefix: Bytes,
        /// The limit; 0 removes it.
        bytes: u64,
    },
    /// A put, a swap or an increment that gives its key a lease of its own.
    #[serde(rename = "x")]
    Expiring {
        /// The write.
        op: Box<WriteOp>,
        /// The lease's time to live, in milliseconds.
        ttl_ms: u64,
    },
    /// Moves a key to a new lease of its own.
    #[serde(rename = "h")]
    Touch {
        /// The key.
        key: Bytes,
        /// The time to live, in milliseconds. `None` takes that of the key's present lease.
        ttl_ms: Option<u64>,
    },
    /// Writes to a queue.
    #[serde(rename = "w")]
    Queue {
        /// The write.
        op: Box<QueueOp>,
        /// The time from which a delay counts; see [`WriteOp::set_time`].
        unix_ms: u64,
    },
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
            Op::Expiring { write, ttl_ms } => {
                WriteOp::Expiring { op: Box::new(Self::from_op(&write.plain())?), ttl_ms: *ttl_ms }
            }
            Op::Touch { key, ttl_ms } => WriteOp::Touch { key: key.clone(), ttl_ms: *ttl_ms },
            Op::Queue(op) => WriteOp::Queue { op: op.clone(), unix_ms: 0 },
            Op::Lease(LeaseOp::Grant { lease, ttl_ms }) => {
                WriteOp::GrantLease { lease: *lease, ttl_ms: *ttl_ms }
            }
            Op::Lease(LeaseOp::Revoke(lease)) => WriteOp::RevokeLease { lease: *lease },
            Op::Lease(LeaseOp::EndWhenEmpty(lease)) => WriteOp::EndLeaseWhenEmpty { lease: *lease },
            Op::Compact { revision } => WriteOp::Compact { revision: *revision },
            Op::Access(op) => WriteOp::Access(Box::new(op.clone())),
            Op::Hello(_)
            | Op::Ping
            | Op::Bye
            | Op::Get(_)
            | Op::Range(_)
            | Op::Ttl { .. }
            | Op::Queues(_)
            | Op::QueueItems(_)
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

    /// Gives the writes to queues the time at which the node has received them, in milliseconds since
    /// 1970. The clock is read only if there are such writes.
    pub fn set_time(&mut self, clock: impl Fn() -> u64 + Copy) {
        if let WriteOp::Queue { unix_ms, .. } = self {
            *unix_ms = clock();
        } else if let WriteOp::Transaction(transaction) = self {
            for step in transaction.success.iter_mut().chain(&mut transaction.failure) {
                if let Step::Write(op) = step {
                    op.set_time(clock);
                }
            }
        }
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
            | WriteOp::Touch { key, .. }
            | WriteOp::Increment { key, .. } => Some(key),
            WriteOp::Expiring { op, .. } => op.key(),
            WriteOp::DeleteRange { .. }
            | WriteOp::Queue { .. }
            | WriteOp::Transaction(_)
            | WriteOp::GrantLease { .. }
            | WriteOp::RevokeLease { .. }
            | WriteOp::EndLeaseWhenEmpty { .. }
            | WriteOp::Access(_)
            | WriteOp::Users(_)
            | WriteOp::Copy(_)
            | WriteOp::SetQuota { .. }
            | WriteOp::Compact { .. } => None,
        }
    }

    /// Whether the write changes tokens, users or the access mode.
    #[must_use]
    pub fn changes_access(&self) -> bool {
        matches!(self, WriteOp::Access(_) | WriteOp::Users(_))
            || matches!(self, WriteOp::Copy(op) if op.finishes())
    }

    /// The total size of the write's keys and values.
    #[must_use]
    pub fn payload_bytes(&self) -> usize {
        match self {
            WriteOp::DeleteRange { keys: KeyRange::Prefix(prefix), .. }
            | WriteOp::SetQuota { prefix, .. } => prefix.len(),
            WriteOp::DeleteRange { keys: KeyRange::Between { start, end }, .. } => {
                start.len() + end.len()
            }
            WriteOp::Transaction(transaction) => transaction.payload_bytes(),
            WriteOp::Put { key, value, .. } | WriteOp::Append { key, value } => {
                key.len() + value.len()
            }
            WriteOp::Delete { key, .. }
            | WriteOp::Increment { key, .. }
            | WriteOp::Touch { key, .. } => key.len(),
            WriteOp::Expiring { op, .. } => op.payload_bytes(),
            WriteOp::Queue { op, .. } => op.payload_bytes(),
            WriteOp::GrantLease { .. }
            | WriteOp::RevokeLease { .. }
            | WriteOp::EndLeaseWhenEmpty { .. }
            | WriteOp::Compact { .. } => 0,
            WriteOp::Access(_) | WriteOp::Users(_) => 0,
            WriteOp::Copy(op) => op.versions().iter().map(|it| it.key.len() + it.value.len()).sum(),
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

/// The number that a transaction aborts with if it reads a revision that is compacted.
pub const COMPACTED_REVISION: u64 = 1;

/// The number that a transaction aborts with if it reads a revision that does not exist yet.
pub const FUTURE_REVISION: u64 = 2;

/// Several operations that are executed atomically.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// The conditions that choose the branch.
    pub compare: Vec<Compare>,
    /// The operations to run if all conditions hold.
    pub success: Vec<Step>,
    /// The operations to run if any condition fails.
    pub failure: Vec<Step>,
    /// Further conditions, on ranges. If this field is present, even if empty, the conditions of
    /// all nested transactions are evaluated before the first operation, as in etcd. Otherwise they
    /// see the effects of earlier operations. On the outermost transaction, the field also raises
    /// the limit on removed keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upfront: Option<Vec<RangeCompare>>,
}

/// A condition that every key of a range must meet. An empty range counts as one missing key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeCompare {
    /// The keys to compare.
    pub keys: KeyRange,
    /// How each key's field must compare with the operand.
    pub relation: Relation,
    /// The field to compare, and the operand.
    pub target: Target,
}

/// One operation of a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// A write, or a transaction within this one.
    #[serde(rename = "w")]
    Write(WriteOp),
    /// Reads a key.
    #[serde(rename = "g")]
    Get(Bytes),
    /// Reads one page of a range.
    #[serde(rename = "s")]
    Scan(Scan),
    /// Reads a range up to its limit, where 0 means all of it, and counts all its keys. The
    /// transaction fails if the entries do not fit in the reply.
    #[serde(rename = "a")]
    WholeScan(Scan),
    /// If this step's branch runs and nothing else fails, the transaction fails with `compacted`,
    /// and with this number as the revision. The step has no result. Replay needs it: stored
    /// entries have this step.
    #[serde(rename = "x")]
    Abort(u64),
    /// A placeholder for a read at this revision, which the node makes outside the log. If the
    /// revision cannot be read when the transaction begins, the step acts as a [`Step::Abort`] with
    /// [`COMPACTED_REVISION`] or [`FUTURE_REVISION`]. The step has no result.
    #[serde(rename = "r")]
    Require(u64),
    /// Lets the later steps remove any number of keys, and attach any number of keys to a lease.
    /// The step has no result. Replay needs the limits to stay for entries without this step.
    #[serde(rename = "l")]
    LiftLimits,
}

/// The arguments of a range read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scan {
    /// The keys that the operation covers.
    pub keys: KeyRange,
    /// The maximum number of entries; 0 means a full page.
    pub limit: u64,
    /// Whether to return the keys in descending order.
    pub reverse: bool,
    /// Whether to leave the values empty.
    pub keys_only: bool,
    /// Whether to return only the count, without entries.
    pub count_only: bool,
}

impl Transaction {
    /// Converts a client's transaction, sharing its bytes. Skips operations that are not allowed in
    /// a transaction; the request decoder has already refused those.
    #[must_use]
    pub fn from_op(from: &client::Transaction) -> Self {
        let steps = |ops: &[Op]| ops.iter().filter_map(Step::from_op).collect();
        let success = steps(&from.success);
        let failure = steps(&from.failure);
        Self { compare: from.compare.clone(), success, failure, upfront: None }
    }

    /// The writes and nested transactions of both branches.
    pub fn writes(&self) -> impl Iterator<Item = &WriteOp> {
        self.success.iter().chain(&self.failure).filter_map(|step| match step {
            Step::Write(op) => Some(op),
            Step::Get(_)
            | Step::Scan(_)
            | Step::WholeScan(_)
            | Step::Abort(_)
            | Step::Require(_)
            | Step::LiftLimits => None,
        })
    }

    /// The keys worth prefetching: those of the comparisons and of the success branch.
    pub(in crate::kv) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        let compared = self.compare.iter().map(|compare| &compare.key);
        compared.chain(self.success.iter().filter_map(Step::key))
    }

    pub(in crate::kv) fn payload_bytes(&self) -> usize {
        let compared = |compare: &Compare| {
            let value = if let Target::Value(value) = &compare.target { value.len() } else { 0 };
            compare.key.len() + value
        };
        let steps = self.success.iter().chain(&self.failure).map(Step::payload_bytes);
        self.compare.iter().map(compared).chain(steps).sum()
    }
}

impl Step {
    fn from_op(op: &Op) -> Option<Self> {
        if let Op::Get(get) = op {
            return Some(Self::Get(get.key.clone()));
        }
        if let Op::Range(range) = op {
            return Some(Self::Scan(range.into()));
        }
        WriteOp::from_op(op).map(Self::Write)
    }

    fn key(&self) -> Option<&Bytes> {
        match self {
            Self::Write(op) => op.key(),
            Self::Get(key) => Some(key),
            Self::Scan(_)
            | Self::WholeScan(_)
            | Self::Abort(_)
            | Self::Require(_)
            | Self::LiftLimits => None,
        }
    }

    fn payload_bytes(&self) -> usize {
        match self {
            Self::Write(op) => op.payload_bytes(),
            Self::Get(key) => key.len(),
            Self::Abort(_) | Self::Require(_) | Self::LiftLimits => 0,
            Self::Scan(scan) | Self::WholeScan(scan) => scan.keys.start().len(),
        }
    }
}

impl From<&Range> for Scan {
    fn from(range: &Range) -> Self {
        let Range { limit, reverse, keys_only, count_only, .. } = *range;
        Self { keys: range.keys.clone(), limit, reverse, keys_only, count_only }
    }
}

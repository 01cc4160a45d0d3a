//! A transaction as it is stored in the log. `data/multi_key.rs` executes it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::write::WriteOp;
use crate::wire::client::{self, Compare, KeyRange, Op, Range, Relation, Target};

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
    /// Further conditions, on ranges. If this is present, even if empty, the conditions of all
    /// nested transactions are judged before the first operation, as in etcd. Otherwise they see
    /// the effects of earlier operations. On the outermost transaction, it also raises the limit on
    /// removed keys.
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
    /// If its branch runs and nothing else fails, the transaction fails with `compacted` and this
    /// number as the revision. It has no result.
    #[serde(rename = "x")]
    Abort(u64),
    /// Stands for a read at this revision, which the node makes outside the log. If the revision
    /// cannot be read when the transaction begins, it acts as a [`Step::Abort`] with
    /// [`COMPACTED_REVISION`] or [`FUTURE_REVISION`]. It has no result.
    #[serde(rename = "r")]
    Require(u64),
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
            | Step::Require(_) => None,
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
            Self::Scan(_) | Self::WholeScan(_) | Self::Abort(_) | Self::Require(_) => None,
        }
    }

    fn payload_bytes(&self) -> usize {
        match self {
            Self::Write(op) => op.payload_bytes(),
            Self::Get(key) => key.len(),
            Self::Abort(_) | Self::Require(_) => 0,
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

//! What the log bears of a transaction. What it does is in `data/multi_key.rs`.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::write::WriteOp;
use crate::wire::client::{self, Compare, KeyRange, Op, Range, Target};

/// Several operations, of which all are executed or none.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// What must hold, all of it.
    pub compare: Vec<Compare>,
    /// What is done if it does.
    pub success: Vec<Step>,
    /// What is done if it does not.
    pub failure: Vec<Step>,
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
    /// Reads a range.
    #[serde(rename = "s")]
    Scan(Scan),
}

/// What is read of a range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scan {
    /// Which keys.
    pub keys: KeyRange,
    /// The most entries; 0 is as many as a page holds.
    pub limit: u64,
    /// The last key first.
    pub reverse: bool,
    /// Entries with empty values.
    pub keys_only: bool,
    /// No entries, only how many there are.
    pub count_only: bool,
}

impl Transaction {
    /// As a client asks for it. The bytes are shared. Operations that cannot be part of one are
    /// left out: whoever reads requests refuses them.
    #[must_use]
    pub fn from_op(from: &client::Transaction) -> Self {
        let steps = |ops: &[Op]| ops.iter().filter_map(Step::from_op).collect();
        let success = steps(&from.success);
        let failure = steps(&from.failure);
        Self { compare: from.compare.clone(), success, failure }
    }

    /// The single keys that it most likely needs.
    pub(super) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        let compared = self.compare.iter().map(|compare| &compare.key);
        compared.chain(self.success.iter().filter_map(Step::key))
    }

    pub(super) fn payload_bytes(&self) -> usize {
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
            Self::Scan(_) => None,
        }
    }

    fn payload_bytes(&self) -> usize {
        match self {
            Self::Write(op) => op.payload_bytes(),
            Self::Get(key) => key.len(),
            Self::Scan(scan) => scan.keys.start().len(),
        }
    }
}

impl From<&Range> for Scan {
    fn from(range: &Range) -> Self {
        let Range { limit, reverse, keys_only, count_only, .. } = *range;
        Self { keys: range.keys.clone(), limit, reverse, keys_only, count_only }
    }
}

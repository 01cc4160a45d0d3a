//! The oracle's model of the writes that only etcd's API has, written from etcd's behaviour.

use bytes::Bytes;
use quorate_protocol::wire::client::{Compare, ErrorCode, OpResult, Relation, Success, Target};
use quorate_state::kv::{RangeCompare, Step, Transaction, WriteOp};

use super::{Oracle, refused};

/// A key that never exists.
const MISSING: Bytes = Bytes::new();

impl Oracle {
    /// The leases that exist.
    pub fn lease_ids(&self) -> impl Iterator<Item = u64> {
        self.leases.keys().copied()
    }

    /// A put with `ignore_value` or `ignore_lease`. It raises the version like any other put.
    pub(super) fn update(
        &mut self,
        key: Bytes,
        value: Option<Bytes>,
        lease: Option<u64>,
        return_previous: bool,
        index: u64,
    ) -> OpResult {
        if lease.is_some_and(|lease| lease != 0 && !self.leases.contains_key(&lease)) {
            return refused(ErrorCode::NotFound);
        }
        let Some(before) = self.data.get(&key).cloned() else {
            return refused(ErrorCode::BadRequest);
        };
        let revision = self.set(key, value.unwrap_or(before.value.clone()), lease);
        Ok(Success::Put { revision, index, previous: return_previous.then_some(Some(before)) })
    }

    /// Replaces the conditions of the transaction, and of each nested one, with a single condition
    /// that always has their current outcome.
    pub(super) fn decided(&self, transaction: &Transaction) -> Transaction {
        let of_ranges = transaction.upfront.iter().flatten().flat_map(|range| self.per_key(range));
        let mut conditions = transaction.compare.iter().cloned().chain(of_ranges);
        let holds = conditions.all(|compare| self.holds(&compare) == Some(true));
        let relation = if holds { Relation::Equal } else { Relation::NotEqual };
        let decide = |step: &Step| match step {
            Step::Write(WriteOp::Transaction(inner)) => {
                Step::Write(WriteOp::Transaction(Box::new(self.decided(inner))))
            }
            other => other.clone(),
        };
        Transaction {
            compare: vec![Compare { key: MISSING, relation, target: Target::Version(0) }],
            success: transaction.success.iter().map(decide).collect(),
            failure: transaction.failure.iter().map(decide).collect(),
            upfront: None,
        }
    }

    /// Removes each `Require` step whose revision can be read, also in nested transactions. The
    /// size limit of the history is ignored: no workload requires a revision that this limit may
    /// have dropped.
    pub(super) fn without_met_requirements(&self, transaction: &Transaction) -> Transaction {
        let readable = self.compacted()..=self.writes + 1;
        let left = |step: &Step| match step {
            Step::LiftLimits => None,
            Step::Require(revision) if readable.contains(revision) => None,
            Step::Write(WriteOp::Transaction(inner)) => {
                let inner = self.without_met_requirements(inner);
                Some(Step::Write(WriteOp::Transaction(Box::new(inner))))
            }
            other => Some(other.clone()),
        };
        Transaction {
            compare: transaction.compare.clone(),
            success: transaction.success.iter().filter_map(left).collect(),
            failure: transaction.failure.iter().filter_map(left).collect(),
            upfront: transaction.upfront.clone(),
        }
    }

    /// One comparison for each key of the range, or one for a missing key if it has none.
    fn per_key(&self, range: &RangeCompare) -> Vec<Compare> {
        let compare = |key| Compare { key, relation: range.relation, target: range.target.clone() };
        let entries = self.range(&range.keys);
        if entries.is_empty() {
            return vec![compare(MISSING)];
        }
        entries.into_iter().map(|entry| compare(entry.key)).collect()
    }
}

/// Whether a transaction reached a read at an unavailable revision, which has no result.
pub(super) fn is_aborted(result: &Success) -> bool {
    match result {
        Success::Transaction { results, .. } => results.iter().any(is_aborted),
        other => *other == Success::Empty,
    }
}

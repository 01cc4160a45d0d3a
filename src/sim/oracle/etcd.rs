//! The oracle's model of the writes that only etcd's API has, written from etcd's behaviour.

use bytes::Bytes;
use quorate_protocol::wire::client::{Compare, ErrorCode, OpResult, Relation, Success, Target};
use quorate_state::kv::{
    COMPACTED_REVISION, FUTURE_REVISION, RangeCompare, Step, Transaction, WriteOp,
};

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

    /// Replaces the conditions of the transaction, and of each nested one that will run, with a
    /// single condition that always has their current outcome. `None` if one of them fails.
    pub(super) fn decided(&self, transaction: &Transaction) -> Option<Transaction> {
        let of_ranges = transaction.upfront.iter().flatten().flat_map(|range| self.per_key(range));
        let holds = self.all_hold(transaction.compare.iter().cloned().chain(of_ranges))?;
        let relation = if holds { Relation::Equal } else { Relation::NotEqual };
        let decide = |step: &Step| match step {
            Step::Write(WriteOp::Transaction(inner)) => {
                Some(Step::Write(WriteOp::Transaction(Box::new(self.decided(inner)?))))
            }
            other => Some(other.clone()),
        };
        let steps = if holds { &transaction.success } else { &transaction.failure };
        let steps: Vec<Step> = steps.iter().map(decide).collect::<Option<_>>()?;
        Some(Transaction {
            compare: vec![Compare { key: MISSING, relation, target: Target::Version(0) }],
            success: steps.clone(),
            failure: steps,
            upfront: None,
        })
    }

    /// The number with which a transaction aborts that requires this revision, if it does.
    pub(super) fn unmet_requirement(&self, revision: u64) -> Option<u64> {
        if revision > self.revision() {
            return Some(FUTURE_REVISION);
        }
        (revision < self.oldest_readable()).then_some(COMPACTED_REVISION)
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

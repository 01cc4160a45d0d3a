//! Bounds the number of keys that a transaction's comparisons and exact counts visit. Every node
//! applies the transaction, so hundreds of passes over a large store would delay writes on all
//! nodes.

use quorate_protocol::wire::client::{ErrorCode, Failure, KeyRange};

use super::Data;
use crate::kv::command::write::{Step, Transaction, WriteOp};

/// How many keys the ranges may have together. Replicas must agree on this constant and the next,
/// so they must never change.
const KEYS: usize = 1_000_000;

/// In a large store, the ranges may instead cover all keys this many times.
const PASSES: usize = 3;

impl Data {
    /// Refuses a transaction whose ranges, in all branches, have too many keys.
    pub(super) fn check_visits(&self, transaction: &Transaction) -> Result<(), Failure> {
        let mut ranges = Vec::new();
        collect_ranges(transaction, &mut ranges);
        let most = KEYS.max(self.map.len().saturating_mul(PASSES));
        if ranges.len().saturating_mul(self.map.len()) <= most {
            return Ok(());
        }
        let left = ranges.iter().try_fold(most, |left, keys| {
            left.checked_sub(self.map.slots_between(keys.start(), keys.end().as_deref()).count())
        });
        left.map(drop).ok_or_else(|| {
            let message = format!(
                "the transaction compares or counts more than {most} keys: use fewer ranges, or \
                 read them in a transaction without writes"
            );
            Failure::new(ErrorCode::TooLarge, message)
        })
    }
}

/// Collects the ranges that have no limit of their own. Version 0.2.0 never wrote such ranges to
/// the log.
fn collect_ranges<'a>(transaction: &'a Transaction, ranges: &mut Vec<&'a KeyRange>) {
    ranges.extend(transaction.upfront.iter().flatten().map(|compare| &compare.keys));
    for step in transaction.success.iter().chain(&transaction.failure) {
        match step {
            Step::WholeScan(scan) => ranges.push(&scan.keys),
            Step::Write(WriteOp::Transaction(inner)) => collect_ranges(inner, ranges),
            Step::Write(_)
            | Step::Get(_)
            | Step::Scan(_)
            | Step::Abort(_)
            | Step::Require(_)
            | Step::LiftLimits => {}
        }
    }
}

//! Judges the conditions of transactions.

use std::collections::VecDeque;

use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::{Compare, Relation, Target};

use super::Data;
use crate::kv::command::write::{RangeCompare, Step, Transaction, WriteOp};
use crate::kv::item::Item;

/// The outcomes of nested transactions that were judged in advance, in the order in which they run.
#[derive(Default)]
pub(super) struct ConditionResults(VecDeque<bool>);

impl ConditionResults {
    /// Whether a transaction takes its success branch. Call this once for each transaction, when it
    /// begins.
    pub(super) fn judge(&mut self, transaction: &Transaction, data: &Data) -> bool {
        if self.0.is_empty() && transaction.upfront.is_some() {
            self.judge_path(transaction, data);
        }
        self.0.pop_front().unwrap_or_else(|| data.meets(transaction))
    }

    fn judge_path(&mut self, transaction: &Transaction, data: &Data) {
        let succeeded = data.meets(transaction);
        self.0.push_back(succeeded);
        let steps = if succeeded { &transaction.success } else { &transaction.failure };
        for step in steps {
            if let Step::Write(WriteOp::Transaction(inner)) = step {
                self.judge_path(inner, data);
            }
        }
    }
}

impl Data {
    fn meets(&self, transaction: &Transaction) -> bool {
        transaction.compare.iter().all(|compare| self.key_meets(compare))
            && transaction.upfront.iter().flatten().all(|compare| self.range_meets(compare))
    }

    fn key_meets(&self, Compare { key, relation, target }: &Compare) -> bool {
        holds(self.checked(key, matches!(target, Target::Value(_))), *relation, target)
    }

    fn range_meets(&self, RangeCompare { keys, relation, target }: &RangeCompare) -> bool {
        self.check_range(keys, usize::MAX, matches!(target, Target::Value(_)));
        let end = keys.end();
        let mut items = self.between(keys.start(), end.as_deref(), false).map(|(_, item)| item);
        let meets = |item| holds(item, *relation, target);
        meets(items.next()) && items.map(Some).all(meets)
    }
}

fn holds(found: Option<&Item>, relation: Relation, target: &Target) -> bool {
    let number = |of: fn(&Item) -> u64, given: &u64| relation.holds(&found.map_or(0, of), given);
    match target {
        Target::Value(given) => {
            found.is_some_and(|item| item.value.with(|value| relation.holds(value, &given[..])))
        }
        Target::Version(given) => number(|item| item.version, given),
        Target::CreateRevision(given) => number(|item| item.create_revision, given),
        Target::ModRevision(given) => number(|item| item.mod_revision, given),
        Target::Lease(given) => number(|item| LeaseId::or_zero(item.lease), given),
    }
}

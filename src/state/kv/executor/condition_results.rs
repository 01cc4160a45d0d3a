//! Judges the conditions of transactions.

use std::collections::VecDeque;

use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::{Compare, Relation, Target};

use crate::kv::command::write::{RangeCompare, Step, Transaction, WriteOp};
use crate::kv::data::Data;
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
        self.0.pop_front().unwrap_or_else(|| meets_all(data, transaction))
    }

    fn judge_path(&mut self, transaction: &Transaction, data: &Data) {
        let succeeded = meets_all(data, transaction);
        self.0.push_back(succeeded);
        let steps = if succeeded { &transaction.success } else { &transaction.failure };
        for step in steps {
            if let Step::Write(WriteOp::Transaction(inner)) = step {
                self.judge_path(inner, data);
            }
        }
    }
}

fn meets_all(data: &Data, transaction: &Transaction) -> bool {
    transaction.compare.iter().all(|compare| key_meets(data, compare))
        && transaction.upfront.iter().flatten().all(|compare| range_meets(data, compare))
}

fn key_meets(data: &Data, Compare { key, relation, target }: &Compare) -> bool {
    holds(data.checks().checked(key, matches!(target, Target::Value(_))), *relation, target)
}

fn range_meets(data: &Data, RangeCompare { keys, relation, target }: &RangeCompare) -> bool {
    data.checks().check_range(keys, usize::MAX, matches!(target, Target::Value(_)));
    let end = keys.end();
    let mut items =
        data.ranges().between(keys.start(), end.as_deref(), false).map(|(_, item)| item);
    let meets = |item| holds(item, *relation, target);
    meets(items.next()) && items.map(Some).all(meets)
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

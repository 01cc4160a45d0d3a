//! Judges the conditions of transactions.

use std::cmp::Ordering;
use std::collections::{BTreeSet, VecDeque};

use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::{Compare, ErrorCode, Failure, Relation, Target};

use super::write_executor::parse_number;
use crate::kv::command::write::{RangeCompare, Step, Transaction, WriteOp};
use crate::kv::data::Data;
use crate::kv::item::Item;
use crate::kv::key_map::small_bytes::SmallBytes;

/// The longest value that a condition reads as a number. Only leading zeros can make a number this
/// long. The limit bounds the work of a condition, and must never change: replicas must agree on it.
const NUMBER_BYTES: usize = 64;

/// Whether a condition holds. It fails if it needs a number and the value is none.
type Verdict = Result<bool, Failure>;

/// Judges the conditions of one entry.
#[derive(Default)]
pub(super) struct ConditionResults {
    /// The outcomes of nested transactions that were judged in advance, in the order in which they run.
    judged: VecDeque<bool>,
    /// The keys whose large values were checked against their hashes. Once is enough for an entry.
    checked: BTreeSet<SmallBytes>,
}

impl ConditionResults {
    /// Whether a transaction takes its success branch. Call this once for each transaction, when it
    /// begins.
    pub(super) fn judge(&mut self, transaction: &Transaction, data: &Data) -> Verdict {
        if self.judged.is_empty() && transaction.upfront.is_some() {
            self.judge_path(transaction, data)?;
        }
        self.judged.pop_front().map_or_else(|| self.meets_all(data, transaction), Ok)
    }

    fn judge_path(&mut self, transaction: &Transaction, data: &Data) -> Result<(), Failure> {
        let succeeded = self.meets_all(data, transaction)?;
        self.judged.push_back(succeeded);
        let steps = if succeeded { &transaction.success } else { &transaction.failure };
        for step in steps {
            if let Step::Write(WriteOp::Transaction(inner)) = step {
                self.judge_path(inner, data)?;
            }
        }
        Ok(())
    }

    /// Stops at the first false condition, so a later one cannot fail the transaction.
    fn meets_all(&mut self, data: &Data, transaction: &Transaction) -> Verdict {
        let Transaction { compare, upfront, .. } = transaction;
        Ok(all(compare.iter().map(|compare| self.key_meets(data, compare)))?
            && all(upfront.iter().flatten().map(|compare| self.range_meets(data, compare)))?)
    }

    fn key_meets(&mut self, data: &Data, Compare { key, relation, target }: &Compare) -> Verdict {
        let found = data.checks().checked(key, false).map(|item| (&key[..], item));
        self.holds(data, found, *relation, target)
    }

    fn range_meets(&mut self, data: &Data, compare: &RangeCompare) -> Verdict {
        let RangeCompare { keys, relation, target } = compare;
        data.checks().check_range(keys, usize::MAX);
        let end = keys.end();
        let items = data.ranges_for(keys).between(keys.start(), end.as_deref(), false);
        let mut items = items.map(|(key, item)| (&key[..], item));
        let mut meets = |found| self.holds(data, found, *relation, target);
        Ok(meets(items.next())? && all(items.map(Some).map(meets))?)
    }

    fn holds(
        &mut self,
        data: &Data,
        found: Option<(&[u8], &Item)>,
        relation: Relation,
        target: &Target,
    ) -> Verdict {
        let number = |of: fn(&Item) -> u64, given: &u64| {
            relation.holds(&found.map_or(0, |(_, item)| of(item)), given)
        };
        Ok(match target {
            Target::Value(given) => found.is_some_and(|(key, item)| {
                if !reads_bytes(item, relation, given) {
                    return relation.holds(&item.value.len(), &given.len());
                }
                if item.value.as_large().is_some() && self.checked.insert(SmallBytes::copied(key)) {
                    data.checks().check(key, item, true);
                }
                data.work().touch(item.value.len().min(given.len()));
                relation.holds(&item.value.compare(given), &Ordering::Equal)
            }),
            Target::Version(given) => number(|item| item.version, given),
            Target::CreateRevision(given) => number(|item| item.create_revision, given),
            Target::ModRevision(given) => number(|item| item.mod_revision, given),
            Target::Lease(given) => number(|item| LeaseId::or_zero(item.lease), given),
            Target::Number(given) => match found {
                Some((_, item)) => relation.holds(&number_in(item, data)?, given),
                None => false,
            },
        })
    }
}

/// The first verdict that is not `true`, or else `true`.
fn all(mut verdicts: impl Iterator<Item = Verdict>) -> Verdict {
    verdicts.find(|verdict| !matches!(verdict, Ok(true))).unwrap_or(Ok(true))
}

fn number_in(item: &Item, data: &Data) -> Result<i64, Failure> {
    let length = item.value.len();
    if length <= NUMBER_BYTES {
        data.work().touch(length);
        if let Some(number) = item.value.with(parse_number) {
            return Ok(number);
        }
    }
    let message = "a condition compares a number, but its key's value is not a decimal integer \
                   of 64 bits";
    Err(Failure::new(ErrorCode::BadRequest, message))
}

/// Whether a comparison depends on the value's bytes. Values of different lengths are never equal.
pub(super) fn reads_bytes(item: &Item, relation: Relation, given: &[u8]) -> bool {
    match relation {
        Relation::Equal | Relation::NotEqual => item.value.len() == given.len(),
        Relation::Less | Relation::Greater => true,
    }
}

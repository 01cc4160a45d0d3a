//! The comparisons of a transaction.

use quorate_protocol::wire::client::{Relation, Target};

use crate::messages::{Compare, CompareResult, CompareTarget, KeyValue};

/// Converts a comparison. An operand that does not belong to its target is ignored, as in etcd.
pub(super) fn condition(compare: &Compare) -> (Relation, Target) {
    let relation = match compare.result() {
        CompareResult::Equal => Relation::Equal,
        CompareResult::Greater => Relation::Greater,
        CompareResult::Less => Relation::Less,
        CompareResult::NotEqual => Relation::NotEqual,
    };
    match compare.target() {
        CompareTarget::Value => {
            (relation, Target::Value(compare.value.clone().unwrap_or_default()))
        }
        CompareTarget::Version => unsigned(relation, Target::Version, compare.version()),
        CompareTarget::Create => {
            unsigned(relation, Target::CreateRevision, compare.create_revision())
        }
        CompareTarget::Mod => unsigned(relation, Target::ModRevision, compare.mod_revision()),
        CompareTarget::Lease => unsigned(relation, Target::Lease, compare.lease()),
    }
}

/// No stored number is negative, so a comparison with a negative operand has a fixed result.
fn unsigned(relation: Relation, target: fn(u64) -> Target, operand: i64) -> (Relation, Target) {
    match (u64::try_from(operand), relation) {
        (Ok(operand), _) => (relation, target(operand)),
        (Err(_), Relation::Equal | Relation::Less) => (Relation::Less, target(0)),
        (Err(_), Relation::NotEqual | Relation::Greater) => (Relation::Less, target(u64::MAX)),
    }
}

/// Whether a comparison holds for all entries of its range. If there are none, numbers count as 0
/// and no comparison of values holds.
pub(super) fn holds(compare: &Compare, entries: &[KeyValue]) -> bool {
    let (relation, target) = condition(compare);
    let number = |found: i64, given| relation.holds(&found.cast_unsigned(), given);
    let holds_for = |entry: &KeyValue| match &target {
        Target::Value(given) => relation.holds(&entry.value, given),
        Target::Version(given) => number(entry.version, given),
        Target::CreateRevision(given) => number(entry.create_revision, given),
        Target::ModRevision(given) => number(entry.mod_revision, given),
        Target::Lease(given) => number(entry.lease, given),
        Target::Number(_) => unreachable!("etcd's API does not compare values as numbers"),
    };
    if entries.is_empty() {
        return compare.target() != CompareTarget::Value && holds_for(&KeyValue::default());
    }
    entries.iter().all(holds_for)
}

//! Turns explorers' writes into those that only etcd's API has.
//!
//! The client protocol cannot express them, so the simulated node translates a request, as the
//! real one does. The result keeps the shape that the client expects.

use quorate_protocol::wire::client::{Compare, KeyRange, Op, Relation, Target};
use quorate_state::kv::{RangeCompare, Scan, Step, Transaction, WriteOp};

use super::{AREAS, PREFIX, is_its_transaction};
use crate::chance::Chance;

/// The write that `op` stands for in etcd's API; `None` if it stays as it is.
#[must_use]
pub fn translate(op: &Op, chance: &mut Chance) -> Option<WriteOp> {
    let is_in = |area: &&str| op.key().is_some_and(|key| key.starts_with(area.as_bytes()));
    if !is_its_transaction(op) && !AREAS.iter().any(is_in) {
        return None;
    }
    let plain = WriteOp::from_op(op).filter(etcd_can_express)?;
    Some(write(plain.clone(), chance)).filter(|translated| *translated != plain)
}

/// etcd's API has no queues, times to live of keys, or conditions on numbers.
fn etcd_can_express(op: &WriteOp) -> bool {
    let WriteOp::Transaction(all) = op else {
        return !matches!(
            op,
            WriteOp::Queue { .. } | WriteOp::Expiring { .. } | WriteOp::Touch { .. }
        );
    };
    let mut steps = all.success.iter().chain(&all.failure);
    !all.compare.iter().any(|compare| matches!(compare.target, Target::Number(_)))
        && !steps.any(|step| matches!(step, Step::Write(op) if !etcd_can_express(op)))
}

fn write(op: WriteOp, chance: &mut Chance) -> WriteOp {
    match op {
        WriteOp::Put { key, value, return_previous, lease } if chance.percent(30) => {
            let value = chance.percent(50).then_some(value);
            let lease = chance.percent(50).then_some(lease);
            WriteOp::Update { key, value, lease, return_previous }
        }
        WriteOp::Transaction(all) => WriteOp::Transaction(Box::new(transaction(*all, chance))),
        op => op,
    }
}

fn transaction(mut all: Transaction, chance: &mut Chance) -> Transaction {
    if chance.percent(60) {
        let widened = all.compare.pop_if(|_| chance.percent(60));
        all.upfront = Some(widened.into_iter().map(|compare| widen(compare, chance)).collect());
    }
    for steps in [&mut all.success, &mut all.failure] {
        compare_written_key(steps);
        *steps = steps.drain(..).map(|one| step(one, chance)).collect();
        if all.upfront.is_some() && steps.len() == 1 {
            steps.insert(0, Step::LiftLimits);
        }
    }
    all
}

/// Makes a nested transaction depend on the write before it, which random keys rarely do.
fn compare_written_key(steps: &mut [Step]) {
    if let [Step::Write(first), Step::Write(WriteOp::Transaction(nested))] = steps
        && let Some(key) = first.key().cloned()
    {
        nested.compare =
            vec![Compare { key, relation: Relation::Equal, target: Target::Version(0) }];
    }
}

fn widen(Compare { key, relation, target }: Compare, chance: &mut Chance) -> RangeCompare {
    let keys = match chance.below(6) {
        0 => KeyRange::prefix(PREFIX),
        1 | 2 => KeyRange::between(chance.pick(&AREAS), key),
        _ => KeyRange::prefix(key),
    };
    RangeCompare { keys, relation, target }
}

fn step(step: Step, chance: &mut Chance) -> Step {
    match step {
        Step::Write(op) => Step::Write(write(op, chance)),
        Step::Scan(scan) => Step::WholeScan(Scan { limit: scan.limit.min(1), ..scan }),
        Step::Get(_) if chance.percent(30) => Step::Abort(1),
        Step::Get(_) if chance.percent(30) => Step::Require(u64::MAX),
        step => step,
    }
}

//! Predicts how long a command takes, so that a node can serve reads from a copy meanwhile, and
//! share its time among clients. Also predicts the memory of a result. No prediction changes a
//! result, so replicas and versions need not agree on them.

use quorate_protocol::types::LeaseId;
use quorate_protocol::wire::client::{
    Expect, KeyRange, QueueAction, QueueKey, QueueOp, QueuePart, Target,
};

use super::condition_results::reads_bytes;
use super::queue_run::DUE_ITEMS;
use crate::kv::command::Command;
use crate::kv::command::write::{RangeCompare, Step, Transaction, WriteOp};
use crate::kv::copy::{CopyOp, CopyStep};
use crate::kv::data::leases::Leases;
use crate::kv::item::Item;
use crate::kv::key_map::KeyMap;
use crate::kv::queues::index::QueueIndex;
use crate::kv::read_budget::Allowance;
use crate::kv::work::{BRIEF_WORK, KEY_WORK};

/// The memory of an entry in a result, without its key and without a value that it shares.
const LISTED_BYTES: u64 = 160;

/// Estimates the [work](crate::kv::work) of a command.
/// [`StateMachine`](crate::kv::StateMachine) documents the methods that it forwards.
pub(in crate::kv) struct CostEstimate<'a> {
    map: &'a KeyMap<Item>,
    leases: &'a Leases,
    queues: &'a QueueIndex,
}

impl<'a> CostEstimate<'a> {
    pub(in crate::kv) fn new(
        map: &'a KeyMap<Item>,
        leases: &'a Leases,
        queues: &'a QueueIndex,
    ) -> Self {
        Self { map, leases, queues }
    }

    pub(in crate::kv) fn work_of(&self, op: &WriteOp, most: u64) -> u64 {
        let allowance = Allowance::of(most);
        self.visit(op, &allowance);
        most - allowance.left()
    }

    pub(in crate::kv) fn listed_bytes_of(&self, op: &WriteOp, most: u64) -> u64 {
        let allowance = Allowance::of(most);
        self.weigh(op, &allowance);
        most - allowance.left()
    }

    pub(in crate::kv) fn listed_bytes_of_lease(&self, lease: u64) -> u64 {
        LeaseId::new(lease).map_or(0, |lease| self.leases.key_count(lease)) * LISTED_BYTES
    }

    /// Whether `command` may take long if it is executed now, at `clock_ms` of the cluster's clock.
    pub(in crate::kv) fn takes_long(&self, command: &Command, clock_ms: u64) -> bool {
        match command {
            Command::By { command, .. } => self.takes_long(command, clock_ms),
            Command::Clock { advance_ms, .. } => {
                self.leases.may_end_by(clock_ms.saturating_add(*advance_ms))
            }
            Command::Write { op, .. } => {
                let allowance = Allowance::of(BRIEF_WORK);
                self.visit(op, &allowance);
                allowance.is_spent()
            }
            Command::Due { unix_ms } => {
                let allowance = Allowance::of(BRIEF_WORK);
                for (due_ms, queue, number) in
                    allowance.limit(self.queues.due(*unix_ms).take(DUE_ITEMS))
                {
                    self.visit_item(
                        QueueKey { queue, number: *number, part: QueuePart::Delayed(*due_ms) },
                        &allowance,
                    );
                }
                allowance.is_spent()
            }
            Command::Retain(_) | Command::LimitReplies { .. } => true,
            Command::OpenSession { .. }
            | Command::KeepAlive { .. }
            | Command::CloseSession { .. }
            | Command::NameStore { .. }
            | Command::KeepHistory { .. }
            | Command::Time { .. }
            | Command::Resolve { .. } => false,
        }
    }

    fn visit(&self, op: &WriteOp, allowance: &Allowance) {
        allowance.spend(KEY_WORK);
        if let WriteOp::DeleteRange { keys, .. } = op {
            self.visit_range(keys, allowance);
        } else if let WriteOp::SetQuota { prefix, .. } = op {
            self.visit_range(&KeyRange::Prefix(prefix.clone()), allowance);
        } else if let WriteOp::RevokeLease { lease } = op {
            let keys = LeaseId::new(*lease).map_or(0, |lease| self.leases.key_count(lease));
            allowance.spend(keys * KEY_WORK);
        } else if let WriteOp::Queue { op, .. } = op {
            self.visit_queue(op, allowance);
        } else if let WriteOp::Copy(op) = op {
            let is_brief =
                matches!(**op, CopyOp::Step(_, CopyStep::Changes { .. } | CopyStep::Seen { .. }));
            allowance.spend(if is_brief {
                op.versions().len() as u64 * KEY_WORK
            } else {
                BRIEF_WORK
            });
        } else if let WriteOp::Transaction(transaction) = op {
            self.visit_conditions(transaction, allowance);
            for step in transaction.success.iter().chain(&transaction.failure) {
                match step {
                    Step::Write(op) => {
                        let item =
                            op.key().filter(|_| op.reads_value()).and_then(|key| self.map.get(key));
                        allowance.spend(item.map_or(0, |item| item.value.len() as u64));
                        self.visit(op, allowance);
                    }
                    Step::Scan(scan) | Step::WholeScan(scan) => {
                        self.visit_range(&scan.keys, allowance);
                    }
                    Step::Get(_) | Step::Abort(_) | Step::Require(_) | Step::LiftLimits => {
                        allowance.spend(KEY_WORK);
                    }
                }
            }
        }
    }

    /// The items that a take moves out of its way are charged afterwards.
    fn visit_queue(&self, QueueOp { queue, action }: &QueueOp, allowance: &Allowance) {
        let number = match action {
            QueueAction::Take { .. } => self.queues.ready(queue).next(),
            QueueAction::GiveBack { number, .. } | QueueAction::Retry { number, .. } => {
                Some(*number)
            }
            QueueAction::Put { .. }
            | QueueAction::Acknowledge { .. }
            | QueueAction::Remove { .. } => None,
        };
        if let Some(number) = number {
            let delayed = self.queues.delays_of(queue, number).next().map(QueuePart::Delayed);
            self.visit_item(
                QueueKey { queue, number, part: delayed.unwrap_or(QueuePart::Item) },
                allowance,
            );
        }
    }

    /// An item's value is hashed, and then copied or returned.
    fn visit_item(&self, key: QueueKey<'_>, allowance: &Allowance) {
        let length = self.map.get(&key.to_bytes()).map_or(0, |item| item.value.len() as u64);
        allowance.spend(2 * (KEY_WORK + length));
    }

    fn visit_conditions(&self, transaction: &Transaction, allowance: &Allowance) {
        let compare = |item: Option<&Item>, relation, target: &Target| {
            if let (Some(item), Target::Value(given)) = (item, target)
                && reads_bytes(item, relation, given)
            {
                allowance.spend(item.value.len() as u64);
            }
        };
        for it in transaction.compare.iter().filter(|it| is_value(&it.target)) {
            compare(self.map.get(&it.key), it.relation, &it.target);
        }
        for RangeCompare { keys, relation, target } in transaction.upfront.iter().flatten() {
            self.visit_range(keys, allowance);
            if is_value(target) {
                let end = keys.end();
                let slots = allowance.limit(self.map.slots_between(keys.start(), end.as_deref()));
                slots.for_each(|slot| compare(self.map.at(slot).map(|it| it.1), *relation, target));
            }
        }
    }

    fn weigh(&self, op: &WriteOp, allowance: &Allowance) {
        if let WriteOp::DeleteRange { keys, return_previous: true } = op {
            self.weigh_range(keys, 0, allowance);
        } else if let WriteOp::Transaction(transaction) = op {
            for step in transaction.success.iter().chain(&transaction.failure) {
                if let Step::Write(op) = step {
                    self.weigh(op, allowance);
                } else if let Step::Scan(scan) | Step::WholeScan(scan) = step
                    && !scan.count_only
                {
                    self.weigh_range(&scan.keys, scan.limit, allowance);
                }
            }
        }
    }

    /// A `limit` of 0 means all keys.
    fn weigh_range(&self, keys: &KeyRange, limit: u64, allowance: &Allowance) {
        let limit = usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        let end = keys.end();
        let listed = self.map.keys_between(keys.start(), end.as_deref()).take(limit);
        allowance.limit(listed).for_each(|key| allowance.spend(LISTED_BYTES + key.len() as u64));
    }

    fn visit_range(&self, keys: &KeyRange, allowance: &Allowance) {
        if is_one_key(keys) {
            return allowance.spend(KEY_WORK);
        }
        let end = keys.end();
        let slots = allowance.limit(self.map.slots_between(keys.start(), end.as_deref()));
        // The limit itself spends one for each key.
        slots.for_each(|_| allowance.spend(KEY_WORK - 1));
    }
}

impl WriteOp {
    /// Whether a client's write may touch more than one value of the store. This needs no state.
    #[must_use]
    pub fn may_take_long(&self) -> bool {
        let Self::Transaction(transaction) = self else { return self.has_ranges() };
        let compared = transaction.compare.iter().map(|compare| &compare.target);
        let in_ranges = transaction.upfront.iter().flatten().map(|compare| &compare.target);
        let is_long =
            |step: &Step| matches!(step, Step::Write(op) if op.reads_value() || op.may_take_long());
        compared.chain(in_ranges).any(is_value)
            || transaction.success.iter().chain(&transaction.failure).any(is_long)
            || self.has_ranges()
    }

    /// Whether it may hash or copy a stored value, other than for its reply.
    fn reads_value(&self) -> bool {
        if let Self::Expiring { op, .. } = self {
            return op.reads_value();
        }
        if let Self::Queue { op, .. } = self {
            return matches!(op.action, QueueAction::GiveBack { .. } | QueueAction::Retry { .. });
        }
        matches!(
            self,
            Self::Append { .. }
                | Self::Increment { .. }
                | Self::CompareAndSwap { expect: Expect::Value(_), .. }
        )
    }

    /// Whether a client's write may visit keys that it does not name. This needs no state.
    #[must_use]
    pub fn has_ranges(&self) -> bool {
        let Self::Transaction(transaction) = self else {
            return matches!(self, Self::DeleteRange { .. } | Self::SetQuota { .. });
        };
        let has_ranges = |step: &Step| match step {
            Step::Write(op) => op.has_ranges(),
            Step::Scan(scan) | Step::WholeScan(scan) => !is_one_key(&scan.keys),
            Step::Get(_) | Step::Abort(_) | Step::Require(_) | Step::LiftLimits => false,
        };
        transaction.upfront.iter().flatten().any(|compare| !is_one_key(&compare.keys))
            || transaction.success.iter().chain(&transaction.failure).any(has_ranges)
    }
}

fn is_value(target: &Target) -> bool {
    matches!(target, Target::Value(_))
}

fn is_one_key(keys: &KeyRange) -> bool {
    matches!(keys, KeyRange::Between { start, end } if end.strip_suffix(&[0]) == Some(&start[..]))
}

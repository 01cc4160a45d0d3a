//! Draws writes, and the steps and conditions of transactions.

use bytes::Bytes;
use quorate_protocol::wire::client::{
    Compare, Expect, ItemState, KeyValue, QueueAction, QueueOp, Relation, Retries, Target,
};
use quorate_state::kv::{RangeCompare, Scan, Step, Transaction, WriteOp, drawn};

use super::operands::{Draw, numbered_key};

impl Draw<'_> {
    pub(super) fn write(&mut self) -> WriteOp {
        match self.chance.below(100) {
            0..42 => self.transaction(2),
            42..46 => {
                let is_drawn = self.chance.percent(20);
                let lease = if is_drawn { drawn(self.chance.draw()) } else { self.lease_number() };
                WriteOp::GrantLease { lease, ttl_ms: self.ttl_ms() }
            }
            46 | 47 => WriteOp::RevokeLease { lease: self.lease() },
            48 | 49 => WriteOp::EndLeaseWhenEmpty { lease: self.lease() },
            50 => WriteOp::Compact { revision: self.maybe(Self::revision).unwrap_or(0) },
            51..55 if self.profile.has_quotas => self.quota(),
            55..63 if self.profile.has_tokens => WriteOp::Access(Box::new(self.access())),
            63..66 if self.profile.has_many_keys => self.many_puts(),
            _ => self.single_write(),
        }
    }

    /// A quota that the prefix has just reached, or will reach with one more key or a few bytes.
    fn quota(&mut self) -> WriteOp {
        let prefix = self.prefix();
        let size = self.oracle.size_under(&prefix);
        let room = self.chance.pick(&[0, 0, 3, 451, 1_000, 30_000]);
        let bytes = match self.chance.below(6) {
            0 => 0,
            1 => size / 2,
            _ => self.near(size + room),
        };
        WriteOp::SetQuota { prefix, bytes }
    }

    fn many_puts(&mut self) -> WriteOp {
        let first = self.chance.below(80);
        let lease = self.lease_or_none();
        let put = |number| {
            let key = numbered_key(number);
            Step::Write(WriteOp::Put { key, value: "1".into(), return_previous: false, lease })
        };
        let success = (first..first + 70).map(put).collect();
        WriteOp::Transaction(Box::new(Transaction { success, ..Transaction::default() }))
    }

    /// A write that may be alone or in a transaction.
    fn single_write(&mut self) -> WriteOp {
        if self.chance.percent(self.profile.queue_percent) {
            return WriteOp::Queue { op: Box::new(self.queue_op()), unix_ms: self.unix_ms() };
        }
        let key = self.key();
        let return_previous = self.flag();
        match self.chance.below(21) {
            0..5 => {
                let value = self.value_for(&key);
                WriteOp::Put { key, value, return_previous, lease: self.lease_or_none() }
            }
            5..9 => WriteOp::Append { key, value: self.tail() },
            9 => WriteOp::Delete { key, return_previous },
            10 => WriteOp::DeleteRange { keys: self.keys(), return_previous },
            11 | 12 => self.swap(key),
            13 | 14 => self.increment(key),
            15 | 16 => {
                let value = self.maybe(|draw| draw.value_for(&key));
                let lease = self.maybe(Self::lease_or_none);
                WriteOp::Update { key, value, lease, return_previous }
            }
            17 | 18 => WriteOp::Touch { key, ttl_ms: self.maybe(Self::ttl_ms) },
            _ => {
                let op = match self.chance.below(3) {
                    0 => self.swap(key),
                    1 => self.increment(key),
                    _ => {
                        WriteOp::Put { value: self.value_for(&key), key, return_previous, lease: 0 }
                    }
                };
                WriteOp::Expiring { op: Box::new(op), ttl_ms: self.ttl_ms() }
            }
        }
    }

    fn swap(&mut self, key: Bytes) -> WriteOp {
        let expect = match self.chance.below(5) {
            0 => Expect::Absent,
            1 | 2 => Expect::Value(self.value_for(&key)),
            _ => Expect::ModRevision(self.revision_of(&key, |entry| entry.mod_revision)),
        };
        WriteOp::CompareAndSwap { value: self.maybe(|draw| draw.value_for(&key)), key, expect }
    }

    /// An increment that often reaches a limit of the numbers, or passes it by one.
    fn increment(&mut self, key: Bytes) -> WriteOp {
        let present = self.number_of(&key);
        let by = match self.chance.below(8) {
            0 => i64::MAX.saturating_sub(present).saturating_add(self.chance.pick(&[0, 1])),
            1 => i64::MIN.saturating_sub(present).saturating_sub(self.chance.pick(&[0, 1])),
            2 => present.saturating_neg(),
            _ => self.chance.pick(&[-1, 0, 1, 1, 9]),
        };
        WriteOp::Increment { key, by }
    }

    fn number_of(&self, key: &Bytes) -> i64 {
        self.entry(key).and_then(|it| str::from_utf8(&it.value).ok()?.parse().ok()).unwrap_or(0)
    }

    /// About a revision of a key, or the one that an earlier step may have given it.
    fn revision_of(&mut self, key: &Bytes, field: fn(&KeyValue) -> u64) -> u64 {
        let present = self.entry(key).map_or(0, field);
        if self.chance.percent(20) { self.oracle.revision() + 1 } else { self.near(present) }
    }

    /// A transaction with at most `depth` levels of others within it.
    fn transaction(&mut self, depth: u64) -> WriteOp {
        let compare = self.some(2, |draw| {
            let key = draw.key();
            Compare { relation: draw.chance.pick(&Relation::ALL), target: draw.target(&key), key }
        });
        let upfront = self.chance.percent(25).then(|| self.some(1, Self::range_compare));
        let least = depth.min(2);
        let mut steps = || -> Vec<Step> {
            (0..self.chance.between(least, least + 3)).map(|_| self.step(depth)).collect()
        };
        let success = steps();
        // The same steps in both branches run whatever the conditions say.
        let failure = if least == 2 && success.len() > 3 { success.clone() } else { steps() };
        WriteOp::Transaction(Box::new(Transaction { compare, success, failure, upfront }))
    }

    fn range_compare(&mut self) -> RangeCompare {
        let key = self.key();
        let relation = self.chance.pick(&Relation::ALL);
        RangeCompare { keys: self.keys(), relation, target: self.target(&key) }
    }

    fn target(&mut self, key: &Bytes) -> Target {
        let entry = self.entry(key);
        match self.chance.below(13) {
            0..4 => Target::Value(self.value_for(key)),
            4 | 5 => Target::Version(self.near(entry.map_or(0, |entry| entry.version))),
            6 | 7 => Target::CreateRevision(self.revision_of(key, |entry| entry.create_revision)),
            8 | 9 => Target::ModRevision(self.revision_of(key, |entry| entry.mod_revision)),
            10 | 11 => Target::Lease(self.near(entry.map_or(0, |entry| entry.lease))),
            _ => Target::Number(self.number_of(key).saturating_add(self.chance.pick(&[-1, 0, 1]))),
        }
    }

    fn step(&mut self, depth: u64) -> Step {
        match self.chance.below(60) {
            0..7 => Step::Get(self.key()),
            7..10 => Step::Scan(self.scan()),
            10..13 => Step::WholeScan(self.scan()),
            13 => Step::Abort(self.chance.between(1, 3)),
            14 | 15 => Step::Require(self.revision()),
            16 | 17 => Step::LiftLimits,
            18..23 if depth > 0 => Step::Write(self.transaction(depth - 1)),
            _ => Step::Write(self.single_write()),
        }
    }

    pub(super) fn scan(&mut self) -> Scan {
        Scan {
            keys: self.keys(),
            limit: self.chance.pick(&[0, 0, 0, 1, 2, 3, 65, u64::MAX]),
            reverse: self.flag(),
            keys_only: self.chance.percent(25),
            count_only: self.chance.percent(15),
        }
    }

    fn queue_op(&mut self) -> QueueOp {
        let kind = self.chance.below(20);
        let needs_claim = (11..17).contains(&kind);
        let (queue, number, fence) = self.item(needs_claim);
        let action = match kind {
            // Without a claim, most of these would only fail their transactions.
            11..17 if fence == 0 && self.chance.percent(85) => self.take(&queue),
            0..6 => QueueAction::Put { value: self.value(), delay_ms: self.delay_ms() },
            6..11 => self.take(&queue),
            11 | 12 => QueueAction::Acknowledge { number, fence },
            13..17 => QueueAction::GiveBack {
                number,
                fence,
                error: self.maybe(Self::error),
                untried: self.chance.percent(25),
                retries: self.retries(&queue),
            },
            17 | 18 => QueueAction::Retry { number, to: self.maybe(Self::queue) },
            _ => QueueAction::Remove { number, force: self.flag() },
        };
        QueueOp { queue, action }
    }

    /// The queue, the number and the fence of an item that no earlier step has used. They are
    /// sometimes a little wrong.
    fn item(&mut self, needs_claim: bool) -> (String, u64, u64) {
        let fits = |state| !needs_claim || state == ItemState::Taken;
        let items = self.items();
        let places: Vec<_> =
            (0..items.len()).filter(|it| fits(items[*it].reported.state)).collect();
        let Some(place) = self.one_of(places).filter(|_| needs_claim || self.chance.percent(80))
        else {
            // An earlier step may have put this item, and taken it.
            let fence = if self.chance.percent(15) { self.oracle.revision() + 1 } else { 0 };
            return (self.queue(), self.chance.between(1, 3), fence);
        };
        let item =
            if needs_claim { self.items().remove(place) } else { self.items()[place].clone() };
        let (number, fence) = (item.reported.number, item.reported.fence);
        match self.chance.below(12) {
            0 => (item.queue, self.near(number), fence),
            1 => (item.queue, number, self.near(fence)),
            _ => (item.queue, number, fence),
        }
    }

    fn take(&mut self, queue: &str) -> QueueAction {
        QueueAction::Take { ttl_ms: self.ttl_ms(), retries: self.retries(queue) }
    }

    fn retries(&mut self, queue: &str) -> Retries {
        let max_attempts = self.flag().then(|| self.chance.pick(&[1, 2, 3, 3]));
        let dead = Some(self.queue()).filter(|it| max_attempts.is_some() && it != queue);
        Retries { delay_ms: self.maybe(Self::delay_ms), max_attempts, dead }
    }

    fn delay_ms(&mut self) -> u64 {
        self.chance.pick(&[0, 0, 0, 0, 1, 500, 1_000])
    }

    /// An error that may end right at a limit on its length in JSON.
    fn error(&mut self) -> String {
        let length = self.chance.pick(&[0, 5, 5, 127, 128, 509, 510, 511, 512]);
        "e".repeat(length) + self.chance.pick(&["", "!", "é", "\"", "\n", "\u{1}"])
    }
}

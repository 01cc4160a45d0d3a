//! Predicts how many bytes a write would add, without executing it. A leader asks this on a full
//! store. The answer is not part of the log, so replicas and versions need not agree on it.

use std::collections::BTreeMap;

use quorate_protocol::wire::client::{KeyRange, QueueAction, QueueKey, QueueOp, QueuePart};

use super::condition_results::ConditionResults;
use super::transaction_run::check_visits;
use super::write_executor::{is_expected, parse_number};
use crate::kv::access::memory_of;
use crate::kv::command::write::{Step, Transaction, WriteOp};
use crate::kv::data::Data;
use crate::kv::data::leases::LEASE_BYTES;
use crate::kv::data::ranges::REMOVED;
use crate::kv::queues::failure_room::counted_bytes;
use crate::kv::space_accounting::{Growth, key_bytes, may_use_reserve};

/// The length of the longest number that an increment writes.
const LONGEST_NUMBER: usize = 20;

/// The keys that a write names, each with the greatest length that its value may have afterwards.
pub(super) struct Forecast<'a> {
    data: &'a Data,
    /// `None` for a key that is certainly gone.
    lengths: BTreeMap<&'a [u8], Option<usize>>,
    /// The bytes that the write adds apart from keys.
    other_bytes: u64,
    /// Whether the write appends, grants a lease or copies.
    stores_more: bool,
    /// How many more keys the write's ranges may visit. Ranges may overlap, and a refusal must be
    /// cheap.
    visits: usize,
    /// What the write's acknowledgements free, if it stores nothing without them.
    drained: Drained,
    /// How many claims the write has made.
    claims: u64,
}

/// The items that a write acknowledges.
#[derive(Clone, Copy, Default)]
struct Drained {
    items: u64,
    /// Their claims are left out, because those may have needed no room.
    bytes: u64,
}

impl Drained {
    /// An acknowledgement that fails undoes its transaction. So if only its branch stores, that
    /// branch can count on it, whatever the conditions are when it runs.
    fn by(op: &WriteOp, data: &Data) -> Self {
        let mut drained = Self::default();
        let WriteOp::Transaction(transaction) = op else { return drained };
        let gives_back = |op: &WriteOp| matches!(op, WriteOp::Queue { op, .. } if matches!(op.action, QueueAction::GiveBack { .. }));
        let may_store = |step: &Step| matches!(step, Step::Write(op) if !gives_back(op));
        if transaction.failure.iter().any(may_store) {
            return drained;
        }
        for step in &transaction.success {
            if let Step::Write(WriteOp::Queue { op, .. }) = step
                && let QueueAction::Acknowledge { number, .. } = op.action
            {
                let key = QueueKey { queue: &op.queue, number, part: QueuePart::Item }.to_bytes();
                drained.items += 1;
                drained.bytes += data.value_length(&key).map_or(0, |it| counted_bytes(&key, it));
            }
        }
        drained
    }
}

impl<'a> Forecast<'a> {
    /// What `op` would add now.
    pub(super) fn growth(data: &Data, op: &WriteOp) -> Growth {
        let drained = Drained::by(op, data);
        let forecast = |is_certain| {
            let mut forecast = Forecast {
                data,
                lengths: BTreeMap::new(),
                other_bytes: 0,
                stores_more: false,
                visits: REMOVED,
                drained,
                claims: 0,
            };
            forecast.add(op, is_certain);
            forecast.sum()
        };
        let (most_bytes, _) = forecast(false);
        let is_small = most_bytes == 0 || {
            let (added_bytes, is_overwrite) = forecast(true);
            may_use_reserve(added_bytes, is_overwrite)
        };
        Growth { most_bytes, is_small, changes_access: op.changes_access() }
    }

    /// The bytes added minus the bytes freed, and whether a reserve is open to the write: it
    /// rewrites only existing keys, or it drains a queue.
    fn sum(&self) -> (u64, bool) {
        let (mut added, mut freed) = (self.other_bytes, self.drained.bytes);
        let mut is_overwrite = !self.stores_more;
        for (key, after) in &self.lengths {
            let before = self.data.value_length(key);
            added += after.map_or(0, |length| key_bytes(key, length));
            freed += before.map_or(0, |length| key_bytes(key, length));
            is_overwrite &= before.is_some() || after.is_none();
        }
        (added.saturating_sub(freed), is_overwrite || self.drained.items > 0)
    }

    fn length(&self, key: &[u8]) -> Option<usize> {
        self.lengths.get(key).copied().unwrap_or_else(|| self.data.value_length(key))
    }

    /// Records a key's new length. A write that might not be executed counts as freeing nothing.
    fn set(&mut self, key: &'a [u8], length: Option<usize>, is_certain: bool) {
        let length = if is_certain { length } else { length.max(self.length(key)) };
        self.lengths.insert(key, length);
    }

    fn add(&mut self, op: &'a WriteOp, is_certain: bool) {
        match op {
            WriteOp::Put { key, value, .. } | WriteOp::Update { key, value: Some(value), .. } => {
                self.set(key, Some(value.len()), is_certain);
            }
            WriteOp::Append { key, value } => {
                self.stores_more = true;
                self.set(key, Some(self.length(key).unwrap_or(0) + value.len()), is_certain);
            }
            WriteOp::Delete { key, .. } => self.set(key, None, is_certain),
            WriteOp::CompareAndSwap { key, expect, value } => {
                let is_known = is_certain && !self.lengths.contains_key(&key[..]);
                if !is_known || is_expected(expect, self.data.map().get(key)) {
                    self.set(key, value.as_ref().map(|value| value.len()), is_known);
                }
            }
            WriteOp::Increment { key, by } => {
                let length = self.incremented(key, *by).unwrap_or(LONGEST_NUMBER);
                self.set(key, Some(length), is_certain);
            }
            WriteOp::DeleteRange { keys, .. } if is_certain => self.remove_range(keys),
            WriteOp::Transaction(transaction) => self.add_transaction(transaction, is_certain),
            WriteOp::GrantLease { .. } => self.add_data(LEASE_BYTES),
            WriteOp::Expiring { op, .. } => {
                let expires = |key: &bytes::Bytes| {
                    self.data.map().get(key).is_some_and(|it| it.lease.is_some())
                };
                if !matches!(&**op, WriteOp::Increment { key, .. } if expires(key)) {
                    self.other_bytes += LEASE_BYTES;
                }
                self.add(op, is_certain);
            }
            WriteOp::Touch { .. } => self.other_bytes += LEASE_BYTES,
            WriteOp::Queue { op, .. } => self.add_to_queue(op),
            WriteOp::Copy(copy) => copy.versions().iter().for_each(|version| {
                self.add_data(key_bytes(&version.key, version.value.len()));
            }),
            WriteOp::Access(op) => self.other_bytes += memory_of(op),
            WriteOp::Users(op) => self.other_bytes += memory_of(op),
            WriteOp::Update { value: None, .. }
            | WriteOp::DeleteRange { .. }
            | WriteOp::RevokeLease { .. }
            | WriteOp::EndLeaseWhenEmpty { .. }
            | WriteOp::SetQuota { .. }
            | WriteOp::Compact { .. } => {}
        }
    }

    /// Notes are left out: they take the room that was set aside for their items.
    fn add_to_queue(&mut self, QueueOp { queue, action }: &QueueOp) {
        let key = |part| QueueKey { queue, number: 0, part }.to_bytes();
        match action {
            QueueAction::Put { value, delay_ms } => {
                let part = if *delay_ms == 0 { QueuePart::Item } else { QueuePart::Delayed(1) };
                self.add_data(counted_bytes(&key(part), value.len()));
                self.add_counter(Some(queue));
            }
            QueueAction::Take { retries, .. } => {
                // A queue without claims always gets one, since only that can drain it.
                let counts = self.data.queues().counts(queue);
                let free_claims = self.drained.items.max((counts.taken == 0).into());
                self.claims += 1;
                if counts.ready > 0 && self.claims > free_claims {
                    self.other_bytes += key_bytes(&key(QueuePart::Claim), 0) + LEASE_BYTES;
                }
                self.add_counter(retries.dead.as_ref());
            }
            QueueAction::GiveBack { retries, .. } => self.add_counter(retries.dead.as_ref()),
            QueueAction::Retry { to, .. } => {
                let longer = to.as_ref().map_or(0, |to| to.len().saturating_sub(queue.len()));
                self.other_bytes += longer as u64;
                self.add_counter(to.as_ref());
            }
            QueueAction::Acknowledge { .. } | QueueAction::Remove { .. } => {}
        }
    }

    /// Counts a queue's counter, if the write may create it.
    fn add_counter(&mut self, queue: Option<&String>) {
        let key = queue.map(|queue| QueueKey::counter(queue));
        let absent = key.filter(|key| self.data.value_length(key).is_none());
        self.other_bytes += absent.map_or(0, |key| key_bytes(&key, LONGEST_NUMBER));
    }

    fn add_data(&mut self, bytes: u64) {
        self.other_bytes += bytes;
        self.stores_more = true;
    }

    /// The length of the key's number after an increment. `None` if an earlier step has written the
    /// key.
    fn incremented(&self, key: &[u8], by: i64) -> Option<usize> {
        let item = self.data.map().get(key).filter(|_| !self.lengths.contains_key(key))?;
        Some(item.value.with(parse_number)?.checked_add(by)?.to_string().len())
    }

    fn remove_range(&mut self, keys: &KeyRange) {
        let end = keys.end();
        for key in self.data.map().keys_between(keys.start(), end.as_deref()).take(self.visits) {
            self.visits -= 1;
            self.lengths.insert(&key[..], None);
        }
    }

    /// Evaluates the conditions only if no write came before, because they would see that write's
    /// effects.
    fn add_transaction(&mut self, transaction: &'a Transaction, is_certain: bool) {
        if !is_certain
            || !self.lengths.is_empty()
            || check_visits(self.data.map(), transaction).is_err()
        {
            return transaction.writes().for_each(|op| self.add(op, false));
        }
        let Ok(succeeds) = ConditionResults::default().judge(transaction, self.data) else {
            return;
        };
        for step in if succeeds { &transaction.success } else { &transaction.failure } {
            if let Step::Write(op) = step {
                self.add(op, true);
            }
        }
    }
}

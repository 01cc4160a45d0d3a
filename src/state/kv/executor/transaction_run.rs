//! Executes transactions.
//!
//! The comparisons see the state before the transaction. The operations run in order, and each sees
//! the effects of the earlier ones. All writes and results share one revision. If an operation
//! fails, the earlier ones are rolled back and the transaction returns that failure. So a failure
//! always means that nothing was written.
//!
//! The operations use the same code as single writes. The transaction itself saves the old items
//! for a rollback, so single writes pay nothing for this. A single write saves its old item only if
//! its prefix is near its quota, because the write may then have to be undone. A large delete is
//! usually the last step and the only write. In that case it runs after everything that could fail,
//! and needs no saved items.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_protocol::types::{Index, LeaseId};
use quorate_protocol::wire::client::{ErrorCode, Failure, KeyRange, OpResult, Success};

use super::append_log::AppendLog;
use super::condition_results::ConditionResults;
use super::queue_run::{QueueRun, QueueWork};
use super::write_executor::WriteExecutor;
use crate::kv::command::write::{COMPACTED_REVISION, FUTURE_REVISION, Step, Transaction, WriteOp};
use crate::kv::data::Data;
use crate::kv::data::hash_checks::found_damage;
use crate::kv::data::ranges::{COUNTED, Page, REMOVED, Scanned};
use crate::kv::data::reply_size::{answer_bytes, answer_too_large, success_bytes};
use crate::kv::data::sums::Sums;
use crate::kv::dirty_records::Changes;
use crate::kv::history::Rewrite;
use crate::kv::item::Item;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::key_map::{KeyMap, PREFETCH_MIN_KEYS};
use crate::kv::quotas::Quotas;
use crate::kv::verifier::Mismatch;

/// Replaces [`REMOVED`] in a transaction with [`Transaction::upfront`], because etcd's clients do
/// not delete in parts. Replay needs it never to change: it decides the outcome of stored entries.
const REMOVED_FOR_ETCD: usize = 250_000;

/// The most entries that a range returns within a transaction. It must never change.
const ENTRIES: usize = 1_000;

/// How many keys a transaction's ranges may have together. Replicas must agree on this constant and
/// the next, so they must never change.
const VISITED_KEYS: usize = 1_000_000;

/// In a large store, the ranges may instead cover all keys this many times.
const PASSES: usize = 3;

/// Which limits on removals, and on the keys of a lease, a transaction has.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Limits {
    Native,
    /// The transaction has [`Transaction::upfront`].
    Etcd,
    /// A [`Step::LiftLimits`] was reached.
    Lifted,
}

impl Limits {
    /// The most keys that the transaction may remove.
    fn most_removed(self) -> usize {
        match self {
            Self::Native => REMOVED,
            Self::Etcd => REMOVED_FOR_ETCD,
            Self::Lifted => usize::MAX,
        }
    }
}

/// Whether the quotas of prefixes judge what a write adds or frees.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Charge {
    Counted,
    /// The write changes their sizes, but they neither refuse it nor credit it to other writes.
    Exempt,
}

/// A transaction that is being executed.
pub(super) struct TransactionRun<'a> {
    data: &'a mut Data,
    changes: &'a mut Changes,
    index: Index,
    value_bytes: u64,
    /// The store's revision before the transaction.
    revision: u64,
    sums: Sums,
    has_written: bool,
    has_appended: bool,
    /// How many more bytes of results fit in the reply.
    room: u64,
    /// How many removed keys [`Changes`] tracked before the transaction.
    removed: usize,
    limits: Limits,
    /// The key and its old item for each write, in order.
    undo_log: Vec<(SmallBytes, Option<Item>)>,
    append_log: AppendLog,
    /// Whether no step follows the current one.
    is_last_step: bool,
    /// The range to remove after the transaction has succeeded. It is set only if nothing else was
    /// written.
    removal: Option<KeyRange>,
    condition_results: ConditionResults,
    /// The oldest revision that could be read before the transaction.
    oldest: u64,
    /// The number of the first [`Step::Abort`] that was reached.
    aborted: Option<u64>,
    /// The quotas before the transaction, as if its exempt writes had come before it. `None` until
    /// there is such a write.
    quotas_with_exempt: Option<Quotas>,
    pub(super) queue_work: QueueWork,
}

impl<'a> TransactionRun<'a> {
    pub(super) fn new(
        data: &'a mut Data,
        changes: &'a mut Changes,
        index: Index,
        value_bytes: u64,
    ) -> Self {
        Self {
            value_bytes,
            index,
            revision: data.revision(),
            sums: data.sums().clone(),
            has_written: false,
            has_appended: false,
            room: answer_bytes(value_bytes),
            removed: changes.removed_keys(),
            limits: Limits::Native,
            undo_log: Vec::new(),
            append_log: AppendLog::default(),
            is_last_step: true,
            removal: None,
            condition_results: ConditionResults::default(),
            oldest: changes.history.oldest_everywhere(data.revision()),
            aborted: None,
            quotas_with_exempt: None,
            queue_work: QueueWork::default(),
            data,
            changes,
        }
    }

    /// Executes a transaction atomically.
    pub(super) fn transact(mut self, transaction: Transaction) -> OpResult {
        check_visits(self.data.map(), &transaction)?;
        if self.data.map().len() >= PREFETCH_MIN_KEYS {
            self.data.fetch(transaction.keys());
        }
        if transaction.upfront.is_some() {
            self.limits = Limits::Etcd;
        }
        self.atomically(|run| run.branch(transaction)).map_err(|failure| {
            let message = format!("{}: the transaction wrote nothing", failure.message);
            Failure { message, ..failure }
        })
    }

    /// Executes a single write, and undoes it if it exceeds a quota, or fails halfway.
    pub(super) fn try_write(self, op: WriteOp) -> OpResult {
        self.atomically(|run| run.write_one(op))
    }

    /// Makes the items of queues ready that are due.
    pub(super) fn make_due(self, unix_ms: u64) -> OpResult {
        self.atomically(|run| QueueRun::make_due(run, unix_ms))
    }

    /// Runs `execute` atomically: all its writes get one revision, or all are rolled back.
    fn atomically(mut self, execute: impl FnOnce(&mut Self) -> OpResult) -> OpResult {
        // Set the history aside, so that watches never see intermediate states.
        let history = std::mem::take(&mut self.changes.history);
        let result = execute(&mut self);
        self.changes.history = history;
        match self.check_outcome(result) {
            Ok(success) => Ok(self.commit(success)),
            Err(failure) => {
                self.roll_back();
                Err(failure)
            }
        }
    }

    /// Fails if a step has failed or aborted the transaction, or if the writes exceed a quota.
    fn check_outcome(&mut self, result: OpResult) -> OpResult {
        let success = result?;
        if let Some(number) = self.aborted {
            return Err(unavailable(number));
        }
        let earlier = self.quotas_with_exempt.as_ref().unwrap_or(&self.sums.quotas);
        let may_create = self.queue_work.has_drained;
        for key in &self.queue_work.counted_items {
            self.data.quotas().check_item(key, earlier, may_create)?;
        }
        self.data.check_quotas(&self.undo_log, earlier, self.has_appended, may_create)?;
        Ok(success)
    }

    fn commit(mut self, mut success: Success) -> Success {
        self.data.set_revision(self.revision + u64::from(self.has_written));
        if self.has_written {
            self.append_log.commit(self.data, &mut success);
            self.record_events();
        }
        if let Some(keys) = &self.removal {
            self.data.remove_range(keys, self.changes);
        }
        success.set_revision(self.data.revision());
        success
    }

    /// The abort number for a revision that was not readable when the transaction began; `None` if
    /// it was.
    fn lacks(&self, revision: u64) -> Option<u64> {
        if revision > self.revision {
            return Some(FUTURE_REVISION);
        }
        (revision < self.oldest).then_some(COMPACTED_REVISION)
    }

    /// Executes the branch that the comparisons choose.
    fn branch(&mut self, of: Transaction) -> OpResult {
        let succeeded = self.condition_results.judge(&of, self.data)?;
        let (name, steps) =
            if succeeded { ("success", of.success) } else { ("failure", of.failure) };
        let mut results = Vec::with_capacity(steps.len());
        let last = self.is_last_step.then(|| steps.len().saturating_sub(1));
        for (place, step) in steps.into_iter().enumerate() {
            self.is_last_step = last == Some(place);
            let result = self.step(step);
            results.extend(result.map_err(|failure| {
                let message = format!("{name}[{place}]: {}", failure.message);
                Failure { message, ..failure }
            })?);
        }
        let revision = self.data.revision();
        let index = self.index.0;
        Ok(Success::Transaction { revision, index, succeeded, results })
    }

    /// Executes a step, and returns its result if it has one.
    fn step(&mut self, step: Step) -> Result<Option<Success>, Failure> {
        let revision = self.data.revision();
        let index = self.index.0;
        let result = match step {
            Step::Write(WriteOp::Transaction(inner)) => {
                return self.branch(*inner).map(Some);
            }
            Step::Write(op) => self.write_within(op)?,
            Step::Get(key) => {
                let found = self.data.checks().checked(&key, true);
                let entry = found.map(|item| item.entry(Bytes::copy_from_slice(&key)));
                Success::Get { revision, index, entry }
            }
            Step::Scan(scan) => {
                let bytes = usize::try_from(self.room).unwrap_or(usize::MAX);
                let page = Page { entries: ENTRIES, bytes };
                let Scanned { entries, count, more } =
                    self.data.ranges_for(&scan.keys).scan(&scan, page, COUNTED);
                Success::Range { revision, index, entries, count, more }
            }
            Step::WholeScan(scan) => {
                let Scanned { entries, count, more } =
                    self.data.ranges_for(&scan.keys).whole_scan(&scan, self.room)?;
                Success::Range { revision, index, entries, count, more }
            }
            Step::Abort(number) => {
                self.aborted.get_or_insert(number);
                return Ok(None);
            }
            Step::Require(revision) => {
                self.aborted = self.aborted.or(self.lacks(revision));
                return Ok(None);
            }
            Step::LiftLimits => {
                self.limits = Limits::Lifted;
                return Ok(None);
            }
        };
        if let Success::Range { count, .. } = result {
            self.data.work().visit(count);
        }
        let bytes = success_bytes(&result);
        let left = self.room.checked_sub(bytes).ok_or_else(|| answer_too_large(bytes, self.room));
        self.room = left?;
        Ok(Some(result))
    }

    /// Executes a write of a transaction. Each write starts from the revision before the
    /// transaction, so that all writes get the same next revision.
    fn write_within(&mut self, op: WriteOp) -> OpResult {
        self.data.checks().check_write(&op)?;
        if let WriteOp::Update { key, .. } = &op {
            // etcd reports a missing key before a missing lease, but only within a transaction.
            self.data.existing(key)?;
        }
        if let WriteOp::DeleteRange { keys, return_previous } = op {
            return self.delete_within(keys, return_previous);
        }
        if self.limits != Limits::Lifted {
            self.data.check_lease_room(&op)?;
        }
        self.write_one(op)
    }

    fn delete_within(&mut self, keys: KeyRange, return_previous: bool) -> OpResult {
        let most = self.limits.most_removed();
        let count = self.data.count_for_removal(&keys, most, self.undo_log.len())?;
        let room = return_previous.then(|| answer_bytes(self.value_bytes));
        let success = self.data.result_of_removal(&keys, count, room, self.index)?;
        if self.is_last_step && self.undo_log.is_empty() && !self.has_written {
            self.removal = Some(keys);
            return Ok(success);
        }
        let end = keys.end();
        let found = self.data.ranges().between(keys.start(), end.as_deref(), false);
        self.undo_log.extend(found.map(|(key, item)| (key.clone(), Some(item.clone()))));
        self.data.remove_range(&keys, self.changes);
        self.end_step();
        Ok(success)
    }

    fn write_one(&mut self, op: WriteOp) -> OpResult {
        if let WriteOp::Queue { op, unix_ms } = op {
            return QueueRun::execute(self, *op, unix_ms);
        }
        self.has_appended |= matches!(op, WriteOp::Append { .. });
        let is_append = matches!(
            op,
            WriteOp::Append { .. } | WriteOp::Update { value: None, .. } | WriteOp::Touch { .. }
        );
        let mut large = None;
        if let Some(key) = op.key() {
            let undo = self.undo_of(key);
            let is_large = undo.1.as_ref().is_some_and(|item| item.value.as_large().is_some());
            large = is_large.then(|| key.clone());
            self.undo_log.push(undo);
        }
        let result = WriteExecutor::new(self.data, self.changes, self.index, self.value_bytes)
            .tentative()
            .execute_unchecked(op);
        if let Some(key) = large.filter(|_| self.data.revision() > self.revision) {
            self.append_log.note(key, if is_append { Rewrite::Extends } else { Rewrite::Replaces });
        }
        self.end_step();
        result
    }

    fn end_step(&mut self) {
        self.has_written |= self.data.revision() > self.revision;
        self.data.set_revision(self.revision);
    }

    /// A key and its current item, for the undo log. An existing key is shared, not copied.
    fn undo_of(&self, key: &[u8]) -> (SmallBytes, Option<Item>) {
        match self.data.map().get_with_key(key) {
            Some((key, item)) => (key.clone(), Some(item.clone())),
            None => (SmallBytes::copied(key), None),
        }
    }

    /// Adds one event to the history for each key that the transaction changed, in the order in
    /// which the keys were first written.
    fn record_events(&mut self) {
        let before = std::mem::take(&mut self.undo_log);
        // The keys of a large delete are sorted, so there is no need to search them for duplicates.
        let is_distinct = before.is_sorted_by(|(one, _), (next, _)| one < next);
        let mut seen = BTreeSet::new();
        for (key, before) in draining(before) {
            if !is_distinct && !seen.insert(key.clone()) {
                continue;
            }
            match (self.data.map().get_with_key(&key), before) {
                (Some((key, now)), before) if now.mod_revision == self.data.revision() => {
                    let rewrite = self.append_log.rewrite_of(key, before.as_ref(), now);
                    self.changes.history.rewritten(key, now, before, rewrite);
                }
                (None, Some(before)) => {
                    self.changes.history.removed(&key, self.data.revision(), &before, None);
                }
                (_, _) => {}
            }
        }
        if !self.changes.history.is_kept() {
            self.changes.history.passed(self.data.revision());
        }
    }

    /// Undoes a transaction's writes, in reverse order.
    fn roll_back(self) {
        for (key, item) in self.undo_log.into_iter().rev() {
            self.data.put_back(key, item, self.changes);
        }
        self.data.leases_mut().roll_back(self.changes);
        self.changes.not_removed(self.removed);
        self.data.reset(self.revision, self.sums);
    }
}

/// What a [`QueueRun`] consists of.
impl TransactionRun<'_> {
    pub(super) fn data(&self) -> &Data {
        self.data
    }

    /// The revision and the index for a step's result.
    pub(super) fn place(&self) -> (u64, u64) {
        (self.data.revision(), self.index.0)
    }

    /// Executes a write of a single key. Its lease needs no room, since the key replaces another.
    pub(super) fn write_charged(&mut self, op: WriteOp, charge: Charge) -> Result<(), Failure> {
        self.data.checks().check_write(&op)?;
        self.data.work().visit(1);
        let is_exempt = charge == Charge::Exempt && !self.data.quotas().is_empty();
        let Some(key) = op.key().filter(|_| is_exempt).cloned() else {
            return self.write_one(op).map(drop);
        };
        let before = self.data.value_length(&key);
        self.write_one(op)?;
        let quotas = self.quotas_with_exempt.get_or_insert_with(|| self.sums.quotas.clone());
        quotas.count(&key, before, self.data.value_length(&key));
        Ok(())
    }

    /// Ends a lease after the transaction, unless it has keys then.
    pub(super) fn end_if_empty(&mut self, lease: Option<LeaseId>) {
        lease.into_iter().for_each(|lease| self.data.leases_mut().end_if_empty(lease));
    }

    /// Reports damaged memory, and returns the failure for the write.
    pub(super) fn damage(&self, cause: Mismatch) -> Failure {
        self.data.note_damage(cause);
        found_damage()
    }
}

/// Yields the items in order and frees their memory early, so a large delete can use it for events.
fn draining<T>(mut items: Vec<T>) -> impl Iterator<Item = T> {
    /// Memory is freed in steps of this many items.
    const STEP: usize = 1 << 14;
    items.reverse();
    std::iter::from_fn(move || {
        if items.capacity() - items.len() > STEP.max(items.len() / 4) {
            items.shrink_to_fit();
        }
        items.pop()
    })
}

fn unavailable(revision: u64) -> Failure {
    let message = format!("revision {revision} cannot be read");
    Failure { revision: Some(revision), ..Failure::new(ErrorCode::Compacted, message) }
}

/// Refuses a transaction whose ranges, in all branches, have too many keys. Every node applies
/// it, so hundreds of passes over a large store would delay writes on all nodes.
pub(super) fn check_visits(map: &KeyMap<Item>, transaction: &Transaction) -> Result<(), Failure> {
    let mut ranges = Vec::new();
    collect_ranges(transaction, &mut ranges);
    let most = VISITED_KEYS.max(map.len().saturating_mul(PASSES));
    if ranges.len().saturating_mul(map.len()) <= most {
        return Ok(());
    }
    let left = ranges.iter().try_fold(most, |left, keys| {
        left.checked_sub(map.slots_between(keys.start(), keys.end().as_deref()).count())
    });
    left.map(drop).ok_or_else(|| {
        let message = format!(
            "the transaction compares or counts more than {most} keys: use fewer ranges, or \
                 read them in a transaction without writes"
        );
        Failure::new(ErrorCode::TooLarge, message)
    })
}

/// Collects the ranges that have no limit of their own. Replay needs the other ranges to be left
/// out: stored entries have read them without this bound.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_removal_copies_its_keys_for_a_rollback_unless_it_is_the_only_write_and_the_last_step() {
        for (is_last_step, has_written, copies) in
            [(true, false, 0), (false, false, 1), (true, true, 1)]
        {
            let mut data = Data::default();
            let changes = &mut Changes::since(1);
            let increment = WriteOp::Increment { key: "a".into(), by: 1 };
            WriteExecutor::new(&mut data, changes, Index(1), 9).execute(increment).unwrap();
            let run = TransactionRun::new(&mut data, changes, Index(2), 9);
            let mut run = TransactionRun { is_last_step, has_written, ..run };
            run.delete_within(KeyRange::all(), false).unwrap();
            assert_eq!(run.undo_log.len(), copies);
        }
    }
}

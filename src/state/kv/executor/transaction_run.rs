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
use quorate_protocol::types::Index;
use quorate_protocol::wire::client::{ErrorCode, Failure, KeyRange, OpResult, Success};

use super::Data;
use super::conditions::ConditionResults;
use super::ranges::{COUNTED, Page, REMOVED, Scanned};
use super::reply_size::{answer_bytes, answer_too_large, success_bytes};
use super::running_totals::Sums;
use crate::kv::command::write::{COMPACTED_REVISION, FUTURE_REVISION, Step, Transaction, WriteOp};
use crate::kv::dirty_records::Changes;
use crate::kv::item::Item;
use crate::kv::key_map::PREFETCH_MIN_KEYS;
use crate::kv::key_map::small_bytes::SmallBytes;

/// Replaces [`REMOVED`] in a transaction with [`Transaction::upfront`], because etcd's clients do
/// not delete in parts. It must never change.
const REMOVED_FOR_ETCD: usize = 250_000;

/// The most entries that a range returns within a transaction. It must never change.
const ENTRIES: usize = 1_000;

/// A transaction that is being executed.
struct Run {
    value_bytes: u64,
    index: Index,
    /// The store's revision before the transaction.
    revision: u64,
    sums: Sums,
    has_written: bool,
    has_appended: bool,
    /// How many more bytes of results fit in the reply.
    room: u64,
    /// How many removed keys [`Changes`] tracked before the transaction.
    removed: usize,
    /// The most keys that the transaction may remove.
    most_removed: usize,
    /// Whether a [`Step::LiftLimits`] was reached.
    is_unlimited: bool,
    /// The undo log: the key and its old item for each write, in order.
    before: Vec<(SmallBytes, Option<Item>)>,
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
}

impl Run {
    /// The abort number for a revision that was not readable when the transaction began; `None` if
    /// it was.
    fn lacks(&self, revision: u64) -> Option<u64> {
        if revision > self.revision {
            return Some(FUTURE_REVISION);
        }
        (revision < self.oldest).then_some(COMPACTED_REVISION)
    }
}

impl Data {
    /// Executes a transaction atomically.
    pub(super) fn transact(
        &mut self,
        transaction: Transaction,
        value_bytes: u64,
        index: Index,
        changes: &mut Changes,
    ) -> OpResult {
        self.check_visits(&transaction)?;
        if self.map.len() >= PREFETCH_MIN_KEYS {
            self.fetch(transaction.keys());
        }
        let most_removed = if transaction.upfront.is_some() { REMOVED_FOR_ETCD } else { REMOVED };
        let run = Run { most_removed, ..self.begin(value_bytes, index, changes) };
        let result = self
            .atomically(run, changes, |data, run, changes| data.branch(transaction, run, changes));
        result.map_err(|failure| {
            let message = format!("{}: the transaction wrote nothing", failure.message);
            Failure { message, ..failure }
        })
    }

    /// Executes a single write, and undoes it if it exceeds a quota.
    pub(super) fn try_write(
        &mut self,
        op: WriteOp,
        value_bytes: u64,
        index: Index,
        changes: &mut Changes,
    ) -> OpResult {
        let run = self.begin(value_bytes, index, changes);
        self.atomically(run, changes, |data, run, changes| data.write_one(op, run, changes))
    }

    fn begin(&self, value_bytes: u64, index: Index, changes: &Changes) -> Run {
        Run {
            value_bytes,
            index,
            revision: self.revision,
            sums: self.sums.clone(),
            has_written: false,
            has_appended: false,
            room: answer_bytes(value_bytes),
            removed: changes.removed_keys(),
            most_removed: REMOVED,
            is_unlimited: false,
            before: Vec::new(),
            is_last_step: true,
            removal: None,
            condition_results: ConditionResults::default(),
            oldest: changes.history.oldest_everywhere(self.revision),
            aborted: None,
        }
    }

    /// Runs `execute` atomically: all its writes get one revision, or all are rolled back.
    fn atomically(
        &mut self,
        mut run: Run,
        changes: &mut Changes,
        execute: impl FnOnce(&mut Self, &mut Run, &mut Changes) -> OpResult,
    ) -> OpResult {
        // Set the history aside, so that watches never see intermediate states.
        let history = std::mem::take(&mut changes.history);
        let result = execute(self, &mut run, changes);
        changes.history = history;
        let result =
            result.and_then(|success| run.aborted.map(unavailable).map_or(Ok(success), Err));
        match result.and_then(|success| self.check_quotas(&run).map(|()| success)) {
            Ok(mut success) => {
                self.revision = run.revision + u64::from(run.has_written);
                if run.has_written {
                    self.record_events(run.before, changes);
                }
                run.removal.inspect(|keys| self.remove_range(keys, changes));
                success.set_revision(self.revision);
                Ok(success)
            }
            Err(failure) => {
                self.roll_back(run, changes);
                Err(failure)
            }
        }
    }

    /// Checks the quotas of the keys that were written and exist now.
    fn check_quotas(&mut self, run: &Run) -> Result<(), Failure> {
        if self.sums.quotas.is_empty() {
            return Ok(());
        }
        let mut seen = BTreeSet::new();
        // A key's first item in the undo log is the one from before the transaction.
        let mut written =
            (run.before.iter()).filter(|(key, _)| self.map.get(key).is_some() && seen.insert(key));
        written.try_for_each(|(key, before)| {
            let is_overwrite = before.is_some() && !run.has_appended;
            self.sums.quotas.check(key, &run.sums.quotas, is_overwrite)
        })
    }

    /// Executes the branch that the comparisons choose.
    fn branch(&mut self, of: Transaction, run: &mut Run, changes: &mut Changes) -> OpResult {
        let succeeded = run.condition_results.judge(&of, self);
        let (name, steps) =
            if succeeded { ("success", of.success) } else { ("failure", of.failure) };
        let mut results = Vec::with_capacity(steps.len());
        let last = run.is_last_step.then(|| steps.len().saturating_sub(1));
        for (place, step) in steps.into_iter().enumerate() {
            run.is_last_step = last == Some(place);
            let result = self.step(step, run, changes);
            results.extend(result.map_err(|failure| {
                let message = format!("{name}[{place}]: {}", failure.message);
                Failure { message, ..failure }
            })?);
        }
        let revision = self.revision;
        let index = run.index.0;
        Ok(Success::Transaction { revision, index, succeeded, results })
    }

    /// Executes a step, and returns its result if it has one.
    fn step(
        &mut self,
        step: Step,
        run: &mut Run,
        changes: &mut Changes,
    ) -> Result<Option<Success>, Failure> {
        let revision = self.revision;
        let index = run.index.0;
        let result = match step {
            Step::Write(WriteOp::Transaction(inner)) => {
                return self.branch(*inner, run, changes).map(Some);
            }
            Step::Write(op) => self.write_within(op, run, changes)?,
            Step::Get(key) => {
                let found = self.checked(&key, true);
                let entry = found.map(|item| item.entry(Bytes::copy_from_slice(&key)));
                Success::Get { revision, index, entry }
            }
            Step::Scan(scan) => {
                let bytes = usize::try_from(run.room).unwrap_or(usize::MAX);
                let page = Page { entries: ENTRIES, bytes };
                let Scanned { entries, count, more } = self.scan(&scan, page, COUNTED);
                Success::Range { revision, index, entries, count, more }
            }
            Step::WholeScan(scan) => {
                let Scanned { entries, count, more } = self.whole_scan(&scan, run.room)?;
                Success::Range { revision, index, entries, count, more }
            }
            Step::Abort(number) => {
                run.aborted.get_or_insert(number);
                return Ok(None);
            }
            Step::Require(revision) => {
                run.aborted = run.aborted.or(run.lacks(revision));
                return Ok(None);
            }
            Step::LiftLimits => {
                run.is_unlimited = true;
                return Ok(None);
            }
        };
        let bytes = success_bytes(&result);
        let left = run.room.checked_sub(bytes).ok_or_else(|| answer_too_large(bytes, run.room));
        run.room = left?;
        Ok(Some(result))
    }

    /// Executes a write of a transaction. Each write starts from the revision before the
    /// transaction, so that all writes get the same next revision.
    fn write_within(&mut self, op: WriteOp, run: &mut Run, changes: &mut Changes) -> OpResult {
        self.check_write(&op)?;
        if let WriteOp::Update { key, .. } = &op {
            // etcd reports a missing key before a missing lease, but only within a transaction.
            self.existing(key)?;
        }
        if let WriteOp::DeleteRange { keys, return_previous } = op {
            return self.delete_within(keys, return_previous, run, changes);
        }
        if !run.is_unlimited {
            self.check_lease_room(&op)?;
        }
        self.write_one(op, run, changes)
    }

    fn delete_within(
        &mut self,
        keys: KeyRange,
        return_previous: bool,
        run: &mut Run,
        changes: &mut Changes,
    ) -> OpResult {
        let most = if run.is_unlimited { usize::MAX } else { run.most_removed };
        let count = self.count_for_removal(&keys, most, run.before.len())?;
        let room = return_previous.then(|| answer_bytes(run.value_bytes));
        let success = self.result_of_removal(&keys, count, room, run.index)?;
        if run.is_last_step && run.before.is_empty() && !run.has_written {
            run.removal = Some(keys);
            return Ok(success);
        }
        let end = keys.end();
        let found = self.between(keys.start(), end.as_deref(), false);
        run.before.extend(found.map(|(key, item)| (key.clone(), Some(item.clone()))));
        self.remove_range(&keys, changes);
        self.end_step(run);
        Ok(success)
    }

    fn write_one(&mut self, op: WriteOp, run: &mut Run, changes: &mut Changes) -> OpResult {
        run.has_appended |= matches!(op, WriteOp::Append { .. });
        run.before.extend(op.key().map(|key| self.undo_of(key)));
        let result = self.execute_unlimited(op, run.value_bytes, run.index, changes);
        self.end_step(run);
        result
    }

    fn end_step(&mut self, run: &mut Run) {
        run.has_written |= self.revision > run.revision;
        self.revision = run.revision;
    }

    /// A key and its current item, for the undo log. An existing key is shared, not copied.
    fn undo_of(&self, key: &[u8]) -> (SmallBytes, Option<Item>) {
        match self.map.get_with_key(key) {
            Some((key, item)) => (key.clone(), Some(item.clone())),
            None => (SmallBytes::copied(key), None),
        }
    }

    /// Adds one event to the history for each key that the transaction changed, in the order in
    /// which the keys were first written.
    fn record_events(&self, before: Vec<(SmallBytes, Option<Item>)>, changes: &mut Changes) {
        // The keys of a large delete are sorted, so there is no need to search them for duplicates.
        let is_distinct = before.is_sorted_by(|(one, _), (next, _)| one < next);
        let mut seen = BTreeSet::new();
        for (key, before) in draining(before) {
            if !is_distinct && !seen.insert(key.clone()) {
                continue;
            }
            match (self.map.get_with_key(&key), before) {
                (Some((key, now)), before) if now.mod_revision == self.revision => {
                    changes.history.written(key, now, before);
                }
                (None, Some(before)) => changes.history.removed(&key, self.revision, &before, None),
                (_, _) => {}
            }
        }
        if !changes.history.is_kept() {
            changes.history.passed(self.revision);
        }
    }

    /// Undoes a transaction's writes, in reverse order.
    fn roll_back(&mut self, run: Run, changes: &mut Changes) {
        for (key, item) in run.before.into_iter().rev() {
            if !self.can_restore(&key) {
                continue;
            }
            let lease = |item: Option<&Item>| item.and_then(|item| item.lease);
            self.leases.reattach(&key, lease(self.map.get(&key)), lease(item.as_ref()));
            let Some(item) = item else {
                self.map.remove(&key);
                continue;
            };
            let slot = match self.map.get_mut(&key) {
                Some((slot, _, there)) => {
                    *there = item;
                    slot
                }
                None => self.map.insert(key, item),
            };
            // A deleted and restored key may be in a different slot, which is not tracked yet.
            changes.written(slot, 0);
        }
        changes.not_removed(run.removed);
        self.revision = run.revision;
        self.sums = run.sums;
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
            data.execute(WriteOp::Increment { key: "a".into(), by: 1 }, 9, Index(1), changes)
                .unwrap();
            let mut run = Run { is_last_step, has_written, ..data.begin(9, Index(2), changes) };
            data.delete_within(KeyRange::all(), false, &mut run, changes).unwrap();
            assert_eq!(run.before.len(), copies);
        }
    }
}

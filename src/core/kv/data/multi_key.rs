//! Executes operations on several keys: ranges and transactions.
//!
//! # Transactions
//!
//! The comparisons see the state before the transaction. The operations run in order, and each sees
//! the effects of the earlier ones. All writes and results share one revision. If an operation
//! fails, the earlier ones are rolled back and the transaction returns that failure. So a failure
//! always means that nothing was written.
//!
//! The operations use the same code as single writes. The transaction itself saves the old items
//! for a rollback, so single writes pay nothing for this.

use std::collections::BTreeSet;
use std::ops::Bound;

use bytes::Bytes;

use super::Data;
use super::conditions::Verdicts;
use crate::kv::changes::Changes;
use crate::kv::command::transaction::{
    COMPACTED_REVISION, FUTURE_REVISION, Scan, Step, Transaction,
};
use crate::kv::command::write::WriteOp;
use crate::kv::digest::Tally;
use crate::kv::item::Item;
use crate::kv::keyed::PREFETCH_MIN_KEYS;
use crate::kv::keyed::small_bytes::SmallBytes;
use crate::types::Index;
use crate::wire::client::{ErrorCode, Failure, KeyRange, KeyValue, OpResult, Success};

/// The estimated size of an entry in a reply, apart from its key and value.
const ENTRY_BYTES: usize = 64;

/// The most keys that are counted beyond the returned entries. This bounds the work for a page, and
/// for a range within a transaction. Replicas must agree on it, so it must never change.
pub(in crate::kv) const COUNTED: usize = 10_000;

/// The most keys that one range delete, or one whole transaction, may remove. Nodes apply nothing
/// else in the meantime. It must never change.
pub(super) const REMOVED: usize = 10_000;

/// The same limit for a transaction with [`Transaction::upfront`], because etcd's clients do not
/// delete in parts. It must never change.
const REMOVED_FOR_ETCD: usize = 250_000;

/// The most entries that a range returns within a transaction. It must never change.
const ENTRIES: usize = 1_000;

/// The reply to a write may hold this many bytes plus twice the value limit. It must never change.
const ANSWER_BYTES: u64 = 64 << 10;

/// The size limits of one page of results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Page {
    /// The maximum number of entries.
    pub entries: usize,
    /// The maximum size of keys and values, in bytes. A page with a single entry may exceed it.
    pub bytes: usize,
}

/// The result of reading a range.
#[derive(Debug, Default)]
pub(in crate::kv) struct Scanned {
    pub(in crate::kv) entries: Vec<KeyValue>,
    pub(in crate::kv) count: u64,
    pub(in crate::kv) more: bool,
}

/// A transaction that is being executed.
struct Run {
    value_bytes: u64,
    index: Index,
    /// The store's revision before the transaction.
    revision: u64,
    tally: Tally,
    has_written: bool,
    /// How many more bytes of results fit in the reply.
    room: u64,
    /// How many removed keys [`Changes`] tracked before the transaction.
    removed: usize,
    /// The most keys that the transaction may remove.
    most_removed: usize,
    /// The undo log: the key and its old item for each write, in order.
    before: Vec<(Bytes, Option<Item>)>,
    verdicts: Verdicts,
    /// The oldest revision that could be read before the transaction.
    oldest: u64,
    /// The number of the first [`Step::Abort`] that was reached.
    aborted: Option<u64>,
}

impl Run {
    /// Why a revision could not be read when the transaction began.
    fn lacks(&self, revision: u64) -> Option<u64> {
        if revision > self.revision {
            return Some(FUTURE_REVISION);
        }
        (revision < self.oldest).then_some(COMPACTED_REVISION)
    }
}

impl Scanned {
    /// Fills a page from `found`, which must be in the requested order. Also counts up to `counted`
    /// entries beyond the page.
    pub(in crate::kv) fn of<'a>(
        mut found: impl Iterator<Item = (&'a [u8], &'a Item)>,
        scan: &Scan,
        page: Page,
        counted: usize,
    ) -> Self {
        if scan.count_only {
            return Self {
                count: found.take(counted).fold(0, |sum, _| sum + 1),
                ..Self::default()
            };
        }
        let mut builder = PageBuilder::new(scan, page);
        let more = found.any(|(key, item)| !builder.try_push(key, item));
        let count = builder.entries.len() as u64;
        let beyond = if more { 1 + found.take(counted).fold(0, |sum, _| sum + 1) } else { 0 };
        Self { entries: builder.entries, count: count + beyond, more }
    }
}

/// Collects entries until a page is full.
struct PageBuilder {
    entries: Vec<KeyValue>,
    bytes: usize,
    limit: usize,
    most_bytes: usize,
    keys_only: bool,
}

impl PageBuilder {
    fn new(scan: &Scan, page: Page) -> Self {
        let limit = match usize::try_from(scan.limit) {
            Ok(0) | Err(_) => page.entries,
            Ok(limit) => limit.min(page.entries),
        };
        let entries = Vec::new();
        let bytes = 0;
        Self { entries, bytes, limit, most_bytes: page.bytes, keys_only: scan.keys_only }
    }

    /// Adds an entry if it fits, and returns whether it did. The first entry always fits, so that
    /// paging makes progress.
    fn try_push(&mut self, key: &[u8], item: &Item) -> bool {
        let value = if self.keys_only { 0 } else { item.value.len() };
        self.bytes += key.len() + value + ENTRY_BYTES;
        let is_full = self.bytes > self.most_bytes && !self.entries.is_empty();
        if self.entries.len() == self.limit || is_full {
            return false;
        }
        let entry = item.entry(Bytes::copy_from_slice(key));
        let value = if self.keys_only { Bytes::new() } else { entry.value };
        self.entries.push(KeyValue { value, ..entry });
        true
    }
}

impl Data {
    /// Reads a page of a range, and counts up to `counted` keys beyond it.
    pub(in crate::kv) fn scan(&self, scan: &Scan, page: Page, counted: usize) -> Scanned {
        let start = &scan.keys.start()[..];
        let end = scan.keys.end();
        let end = end.as_deref();
        let count =
            |most: usize| self.map.slots_between(start, end).take(most).fold(0, |sum, _| sum + 1);
        if scan.count_only {
            return Scanned { count: count(counted), ..Scanned::default() };
        }
        let mut builder = PageBuilder::new(scan, page);
        let more =
            self.between(start, end, scan.reverse).any(|(key, item)| !builder.try_push(key, item));
        let found = builder.entries.len();
        let count = if more { count(found.saturating_add(counted)) } else { found as u64 };
        Scanned { entries: builder.entries, count, more }
    }

    /// Reads a range up to its limit, with an exact count. Fails if `room` bytes end it earlier.
    fn whole_scan(&self, scan: &Scan, room: u64) -> Result<Scanned, Failure> {
        let bytes = usize::try_from(room).unwrap_or(usize::MAX);
        let found = self.scan(scan, Page { entries: usize::MAX, bytes }, usize::MAX);
        if !found.more || found.entries.len() as u64 == scan.limit {
            return Ok(found);
        }
        let message = format!(
            "the range has {} keys, but the answer has room for {room} bytes: set a lower limit, \
             or read it outside of a transaction",
            found.count
        );
        Err(Failure::new(ErrorCode::TooLarge, message))
    }

    /// The keys of `[start, end)`, in order or backwards.
    pub(super) fn between<'a>(
        &'a self,
        start: &'a [u8],
        end: Option<&'a [u8]>,
        reverse: bool,
    ) -> Box<dyn Iterator<Item = (&'a SmallBytes, &'a Item)> + 'a> {
        if reverse {
            return Box::new(self.map.backwards(start, end));
        }
        let is_before_end = move |key: &SmallBytes| end.is_none_or(|end| **key < *end);
        let found = self.from(Bound::Included(start));
        Box::new(found.take_while(move |(key, _)| is_before_end(key)))
    }

    /// Removes the keys that were found in a range, as one change.
    pub(super) fn delete_keys(
        &mut self,
        found: &[Bytes],
        return_previous: bool,
        room: u64,
        index: Index,
        changes: &mut Changes,
    ) -> OpResult {
        let previous = if return_previous { Some(self.entries(found, room)?) } else { None };
        let revision = self.revision;
        for key in found {
            // Reset the revision, so that all keys are removed at the same one.
            self.revision = revision;
            self.remove(key, changes);
        }
        let deleted = found.len() as u64;
        self.revision = revision + u64::from(deleted > 0);
        Ok(Success::DeleteRange { revision: self.revision, index: index.0, deleted, previous })
    }

    /// Collects the keys of a range for removal. Fails if they and `used` others exceed `limit`.
    pub(super) fn keys_of(
        &self,
        keys: &KeyRange,
        limit: usize,
        used: usize,
    ) -> Result<Vec<Bytes>, Failure> {
        let most = limit.saturating_sub(used);
        let end = keys.end();
        let found = self.map.keys_between(keys.start(), end.as_deref());
        let found: Vec<Bytes> = found.take(most + 1).map(SmallBytes::bytes).collect();
        if found.len() <= most {
            return Ok(found);
        }
        let message = format!(
            "the range has more than {most} keys, and at most {limit} are removed at once: remove a \
             part at a time"
        );
        Err(Failure::new(ErrorCode::TooLarge, message))
    }

    /// Collects the entries of `keys`. Fails if they exceed `room` bytes.
    fn entries(&self, keys: &[Bytes], room: u64) -> Result<Vec<KeyValue>, Failure> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for key in keys {
            let Some(item) = self.map.get(key) else { continue };
            let entry = item.entry(key.clone());
            bytes += entry_bytes(&entry);
            if bytes > room {
                return Err(answer_too_large(bytes, room));
            }
            entries.push(entry);
        }
        Ok(entries)
    }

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
        let revision = self.revision;
        let mut run = Run {
            value_bytes,
            index,
            revision,
            tally: self.tally,
            has_written: false,
            room: answer_bytes(value_bytes),
            removed: changes.removed_keys(),
            most_removed: if transaction.upfront.is_some() { REMOVED_FOR_ETCD } else { REMOVED },
            before: Vec::new(),
            verdicts: Verdicts::default(),
            oldest: changes.history.oldest_everywhere(revision),
            aborted: None,
        };
        // Set the history aside, so that watches never see intermediate states.
        let history = std::mem::take(&mut changes.history);
        let result = self.branch(transaction, &mut run, changes);
        changes.history = history;
        let result =
            result.and_then(|success| run.aborted.map(unavailable).map_or(Ok(success), Err));
        match result {
            Ok(mut success) => {
                self.revision = revision + u64::from(run.has_written);
                if run.has_written {
                    self.record_events(run.before, changes);
                }
                success.set_revision(self.revision);
                Ok(success)
            }
            Err(failure) => {
                self.roll_back(run, changes);
                let message =
                    format!("{}: nothing of the transaction was written", failure.message);
                Err(Failure { message, ..failure })
            }
        }
    }

    /// Executes the branch that the comparisons choose.
    fn branch(&mut self, of: Transaction, run: &mut Run, changes: &mut Changes) -> OpResult {
        let succeeded = run.verdicts.judge(&of, self);
        let (name, steps) =
            if succeeded { ("success", of.success) } else { ("failure", of.failure) };
        let mut results = Vec::with_capacity(steps.len());
        for (place, step) in steps.into_iter().enumerate() {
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
                let found = self.map.get(&key);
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
        };
        let bytes = success_bytes(&result);
        let left = run.room.checked_sub(bytes).ok_or_else(|| answer_too_large(bytes, run.room));
        run.room = left?;
        Ok(Some(result))
    }

    /// Executes a write of a transaction. Each begins at the revision before the transaction, so
    /// that all of them write at the next one.
    fn write_within(&mut self, op: WriteOp, run: &mut Run, changes: &mut Changes) -> OpResult {
        if let WriteOp::Update { key, .. } = &op {
            // Only within a transaction does etcd report a missing key before a missing lease.
            self.existing(key)?;
        }
        let known = |key: Bytes| {
            let item = self.map.get(&key).cloned();
            (key, item)
        };
        let result = if let WriteOp::DeleteRange { keys, return_previous } = op {
            let found = self.keys_of(&keys, run.most_removed, run.before.len())?;
            run.before.extend(found.iter().cloned().map(known));
            let room = answer_bytes(run.value_bytes);
            self.delete_keys(&found, return_previous, room, run.index, changes)
        } else {
            run.before.extend(op.key().cloned().map(known));
            self.execute(op, run.value_bytes, run.index, changes)
        };
        run.has_written |= self.revision > run.revision;
        self.revision = run.revision;
        result
    }

    /// Adds one event to the history for each key that the transaction changed, in the order in
    /// which the keys were first written.
    fn record_events(&self, before: Vec<(Bytes, Option<Item>)>, changes: &mut Changes) {
        if !changes.history.is_kept() {
            return changes.history.passed(self.revision);
        }
        let mut seen = BTreeSet::new();
        for (key, before) in before {
            if !seen.insert(key.clone()) {
                continue;
            }
            match (self.map.get(&key), before) {
                (Some(now), before) if now.mod_revision == self.revision => {
                    changes.history.written(&key, now, before);
                }
                (None, Some(before)) => changes.history.removed(&key, self.revision, &before, 0),
                (_, _) => {}
            }
        }
    }

    /// Undoes a transaction's writes, in reverse order.
    fn roll_back(&mut self, run: Run, changes: &mut Changes) {
        for (key, item) in run.before.into_iter().rev() {
            let lease = |item: Option<&Item>| item.map_or(0, |item| item.lease);
            self.leases.reattach(&key, lease(self.map.get(&key)), lease(item.as_ref()));
            let Some(item) = item else {
                self.map.remove(&key);
                continue;
            };
            let slot = match self.map.get_mut(&key) {
                Some((slot, there)) => {
                    *there = item;
                    slot
                }
                None => self.map.insert(&key, item),
            };
            // A deleted and restored key may be in a different slot, which is not tracked yet.
            changes.written(slot, 0);
        }
        changes.not_removed(run.removed);
        self.revision = run.revision;
        self.tally = run.tally;
    }
}

/// The size limit for the entries in a write's reply. The whole reply is cached for retries.
pub(super) fn answer_bytes(value_bytes: u64) -> u64 {
    value_bytes.saturating_mul(2).saturating_add(ANSWER_BYTES)
}

fn entry_bytes(entry: &KeyValue) -> u64 {
    (entry.key.len() + entry.value.len() + ENTRY_BYTES) as u64
}

/// The total size of the entries in a result.
pub(in crate::kv) fn success_bytes(success: &Success) -> u64 {
    match success {
        Success::Put { previous, .. } | Success::Delete { previous, .. } => {
            previous.iter().flatten().map(entry_bytes).sum()
        }
        Success::Get { entry, .. } | Success::CompareAndSwap { entry, .. } => {
            entry.iter().map(entry_bytes).sum()
        }
        Success::Range { entries, .. } => entries.iter().map(entry_bytes).sum(),
        Success::DeleteRange { previous, .. } => previous.iter().flatten().map(entry_bytes).sum(),
        Success::Transaction { results, .. } => results.iter().map(success_bytes).sum(),
        Success::Hello(_)
        | Success::Empty
        | Success::Append { .. }
        | Success::Increment { .. }
        | Success::Lease(_)
        | Success::Leases(_)
        | Success::Resolved(_)
        | Success::Compact { .. }
        | Success::Status(_)
        | Success::Members(_)
        | Success::Tokens(_)
        | Success::Watch { .. } => 0,
    }
}

fn unavailable(revision: u64) -> Failure {
    let message = format!("revision {revision} cannot be read");
    Failure { revision: Some(revision), ..Failure::new(ErrorCode::Compacted, message) }
}

fn answer_too_large(bytes: u64, room: u64) -> Failure {
    let message = format!(
        "the answer would have {bytes} bytes of entries, but there is room for {room}: ask for less"
    );
    Failure::new(ErrorCode::TooLarge, message)
}

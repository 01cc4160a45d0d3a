//! The oracle's model of operations on several keys. A transaction copies the data first and
//! restores the copy on failure, which is the simplest way to be atomic.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{
    Compare, ErrorCode, Failure, KeyRange, KeyValue, OpResult, Relation, Success, Target,
};
use quorate_state::kv::{Page, Scan, Step, Transaction, WriteOp};

use super::sessions::entry_bytes;
use super::{Oracle, number, refused};

/// What an entry counts in an answer, beyond its key and its value.
const ENTRY_BYTES: usize = 64;

/// The longest value that a condition reads as a number.
const NUMBER_BYTES: usize = 64;

/// A page that every range fits in.
pub(super) const WHOLE: Page = Page { entries: usize::MAX, bytes: usize::MAX };

/// What the steps of a transaction have done so far.
struct Progress {
    has_written: bool,
    /// How many more bytes of entries the answer may have.
    room: usize,
    /// The number of the first abort.
    aborted: Option<u64>,
}

/// How many bytes of entries the answer to a write may have.
fn answer_bytes(value_bytes: u64) -> usize {
    usize::try_from(value_bytes).unwrap_or(usize::MAX).saturating_mul(2).saturating_add(64 << 10)
}

/// How many rows of these sizes fit in a page. The first always does.
pub(super) fn fitting(sizes: impl Iterator<Item = usize>, page: Page) -> usize {
    let mut sum = 0;
    let fits = |(place, size): &(usize, usize)| {
        sum += size;
        *place == 0 || sum <= page.bytes
    };
    sizes.enumerate().take(page.entries).take_while(fits).count()
}

pub(super) fn is_in(keys: &KeyRange, key: &Bytes) -> bool {
    match keys {
        KeyRange::Prefix(prefix) => key.starts_with(prefix),
        KeyRange::Between { start, end } => start <= key && (end.is_empty() || key < end),
    }
}

pub(super) fn in_range(data: &BTreeMap<Bytes, KeyValue>, keys: &KeyRange) -> Vec<KeyValue> {
    data.values().filter(|entry| is_in(keys, &entry.key)).cloned().collect()
}

/// The result of a range read on `data`.
pub(super) fn scan(
    data: &BTreeMap<Bytes, KeyValue>,
    scan: &Scan,
    page: Page,
    index: u64,
) -> Success {
    let mut entries = in_range(data, &scan.keys);
    let count = entries.len() as u64;
    if scan.reverse {
        entries.reverse();
    }
    if scan.keys_only {
        entries.iter_mut().for_each(|entry| entry.value = Bytes::new());
    }
    let limit = if scan.limit == 0 { count } else { scan.limit };
    entries.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
    let sizes = entries.iter().map(|entry| entry.key.len() + entry.value.len() + ENTRY_BYTES);
    entries.truncate(if scan.count_only { 0 } else { fitting(sizes, page) });
    let more = (entries.len() as u64) < count && !scan.count_only;
    Success::Range { revision: 0, index, entries, count, more }
}

/// Sets every result of a transaction to the transaction's revision. The servers have such a
/// function too, but the oracle must not share their code.
fn at_revision(mut result: Success, at: u64) -> Success {
    match &mut result {
        Success::Put { revision, .. }
        | Success::Append { revision, .. }
        | Success::Get { revision, .. }
        | Success::Delete { revision, .. }
        | Success::CompareAndSwap { revision, .. }
        | Success::Increment { revision, .. }
        | Success::Range { revision, .. }
        | Success::Queue { revision, .. }
        | Success::DeleteRange { revision, .. } => *revision = at,
        Success::Transaction { revision, results, .. } => {
            *revision = at;
            *results = results.drain(..).map(|result| at_revision(result, at)).collect();
        }
        // These results never occur in a transaction.
        Success::Lease(_)
        | Success::Leases(_)
        | Success::Resolved(_)
        | Success::Compact { .. }
        | Success::Queues { .. }
        | Success::QueueItems { .. }
        | Success::Hello(_)
        | Success::Empty
        | Success::Status(_)
        | Success::Members(_)
        | Success::Tokens(_)
        | Success::Wait(_)
        | Success::Watch { .. } => {}
    }
    result
}

impl Oracle {
    pub(super) fn delete_range(
        &mut self,
        keys: &KeyRange,
        return_previous: bool,
        value_bytes: u64,
        index: u64,
    ) -> OpResult {
        let found = self.range(keys);
        let deleted = found.len() as u64;
        let revision = self.revision() + deleted.min(1);
        let previous = return_previous.then_some(found);
        let success = Success::DeleteRange { revision, index, deleted, previous };
        if entry_bytes(&success, ENTRY_BYTES) > answer_bytes(value_bytes) {
            return refused(ErrorCode::TooLarge);
        }
        self.data.retain(|key, _| !is_in(keys, key));
        self.writes = revision - 1;
        Ok(success)
    }

    pub(super) fn transact(
        &mut self,
        transaction: &Transaction,
        value_bytes: u64,
        index: u64,
    ) -> OpResult {
        let before = (self.data.clone(), self.leases.clone());
        let writes = self.writes;
        let room = answer_bytes(value_bytes);
        let mut progress = Progress { has_written: false, room, aborted: None };
        let result = self.branch(transaction, value_bytes, index, &mut progress);
        self.writes = writes;
        let failure = match (result, progress.aborted) {
            (Ok(success), None) => {
                self.writes += u64::from(progress.has_written);
                return Ok(at_revision(success, self.revision()));
            }
            (Ok(_), revision) => Failure { revision, ..Failure::new(ErrorCode::Compacted, "") },
            (Err(failure), _) => failure,
        };
        (self.data, self.leases) = before;
        Err(failure)
    }

    fn branch(
        &mut self,
        transaction: &Transaction,
        value_bytes: u64,
        index: u64,
        progress: &mut Progress,
    ) -> OpResult {
        if transaction.upfront.is_some() {
            let Some(decided) = self.decided(transaction) else {
                return refused(ErrorCode::BadRequest);
            };
            return self.branch(&decided, value_bytes, index, progress);
        }
        let Some(succeeded) = self.all_hold(transaction.compare.iter().cloned()) else {
            return refused(ErrorCode::BadRequest);
        };
        let steps = if succeeded { &transaction.success } else { &transaction.failure };
        let mut results = Vec::new();
        for step in steps {
            // Every step writes at the same revision: the one after the transaction's start.
            let writes = self.writes;
            let room = progress.room;
            let result = self.step(step, value_bytes, index, progress)?;
            let Some(left) = room.checked_sub(entry_bytes(&result, ENTRY_BYTES)) else {
                return refused(ErrorCode::TooLarge);
            };
            progress.room = left;
            progress.has_written |= self.writes > writes;
            self.writes = writes;
            results.extend(Some(result).filter(|result| *result != Success::Empty));
        }
        Ok(Success::Transaction { revision: 0, index, succeeded, results })
    }

    /// Executes a step. One that has no result gives [`Success::Empty`].
    fn step(
        &mut self,
        step: &Step,
        value_bytes: u64,
        index: u64,
        progress: &mut Progress,
    ) -> OpResult {
        match step {
            Step::Write(WriteOp::Transaction(inner)) => {
                self.branch(inner, value_bytes, index, progress)
            }
            Step::Write(WriteOp::Update { key, .. }) if !self.data.contains_key(key) => {
                refused(ErrorCode::BadRequest)
            }
            Step::Write(op) => self.operate(op.clone(), value_bytes, index),
            Step::Get(key) => {
                Ok(Success::Get { revision: 0, index, entry: self.data.get(key).cloned() })
            }
            Step::Scan(asked) => {
                Ok(scan(&self.data, asked, Page { entries: 1_000, bytes: progress.room }, index))
            }
            Step::WholeScan(asked) => Ok(scan(&self.data, asked, WHOLE, index)),
            Step::Abort(number) => {
                progress.aborted.get_or_insert(*number);
                Ok(Success::Empty)
            }
            Step::Require(revision) => {
                progress.aborted = progress.aborted.or(self.unmet_requirement(*revision));
                Ok(Success::Empty)
            }
            Step::LiftLimits => Ok(Success::Empty),
        }
    }

    /// Stops at the first condition that is false. `None` if an earlier one fails.
    pub(super) fn all_hold(&self, conditions: impl Iterator<Item = Compare>) -> Option<bool> {
        conditions.map(|it| self.holds(&it)).find(|it| *it != Some(true)).unwrap_or(Some(true))
    }

    pub(super) fn range(&self, keys: &KeyRange) -> Vec<KeyValue> {
        in_range(&self.data, keys)
    }

    /// `None` if the condition needs a number and the value is none.
    fn holds(&self, Compare { key, relation, target }: &Compare) -> Option<bool> {
        let found = self.data.get(key);
        let order = match target {
            Target::Value(given) => match found {
                Some(entry) => entry.value.cmp(given),
                None => return Some(false),
            },
            Target::Number(given) => match found {
                Some(entry) if entry.value.len() > NUMBER_BYTES => return None,
                Some(entry) => number(&entry.value)?.cmp(given),
                None => return Some(false),
            },
            Target::Version(given) => found.map_or(0, |entry| entry.version).cmp(given),
            Target::CreateRevision(given) => {
                found.map_or(0, |entry| entry.create_revision).cmp(given)
            }
            Target::ModRevision(given) => found.map_or(0, |entry| entry.mod_revision).cmp(given),
            Target::Lease(given) => found.map_or(0, |entry| entry.lease).cmp(given),
        };
        Some(match relation {
            Relation::Equal => order.is_eq(),
            Relation::NotEqual => order.is_ne(),
            Relation::Less => order.is_lt(),
            Relation::Greater => order.is_gt(),
        })
    }
}

//! The oracle's model of operations on several keys. A transaction copies the data first and
//! restores the copy on failure, which is the simplest way to be atomic.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{
    Compare, ErrorCode, KeyRange, KeyValue, OpResult, Relation, Success, Target,
};
use quorate_state::kv::{Scan, Step, Transaction, WriteOp};

use super::etcd::is_aborted;
use super::{Oracle, number, refused};

fn is_in(keys: &KeyRange, key: &Bytes) -> bool {
    match keys {
        KeyRange::Prefix(prefix) => key.starts_with(prefix),
        KeyRange::Between { start, end } => start <= key && (end.is_empty() || key < end),
    }
}

fn in_range(data: &BTreeMap<Bytes, KeyValue>, keys: &KeyRange) -> Vec<KeyValue> {
    data.values().filter(|entry| is_in(keys, &entry.key)).cloned().collect()
}

/// The result of a range read on `data`.
pub(super) fn scan(data: &BTreeMap<Bytes, KeyValue>, scan: &Scan, index: u64) -> Success {
    let mut entries = in_range(data, &scan.keys);
    let count = entries.len() as u64;
    if scan.reverse {
        entries.reverse();
    }
    let limit = if scan.limit == 0 { count } else { scan.limit };
    let more = limit < count && !scan.count_only;
    entries.truncate(usize::try_from(limit).unwrap_or(usize::MAX));
    if scan.count_only {
        entries.clear();
    }
    if scan.keys_only {
        entries.iter_mut().for_each(|entry| entry.value = Bytes::new());
    }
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
        index: u64,
    ) -> OpResult {
        let found = self.range(keys);
        self.data.retain(|key, _| !is_in(keys, key));
        self.writes += u64::from(!found.is_empty());
        let revision = self.writes + 1;
        let deleted = found.len() as u64;
        let previous = return_previous.then_some(found);
        Ok(Success::DeleteRange { revision, index, deleted, previous })
    }

    pub(super) fn transact(
        &mut self,
        transaction: &Transaction,
        value_bytes: u64,
        index: u64,
    ) -> OpResult {
        let before = (self.data.clone(), self.leases.clone());
        let writes = self.writes;
        let mut has_written = false;
        let transaction = self.without_met_requirements(transaction);
        let result = self.branch(&transaction, value_bytes, index, &mut has_written);
        self.writes = writes;
        match result {
            Ok(success) if is_aborted(&success) => {
                (self.data, self.leases) = before;
                refused(ErrorCode::Compacted)
            }
            Ok(success) => {
                self.writes += u64::from(has_written);
                Ok(at_revision(success, self.writes + 1))
            }
            Err(failure) => {
                (self.data, self.leases) = before;
                Err(failure)
            }
        }
    }

    fn branch(
        &mut self,
        transaction: &Transaction,
        value_bytes: u64,
        index: u64,
        has_written: &mut bool,
    ) -> OpResult {
        if transaction.upfront.is_some() {
            return self.branch(&self.decided(transaction), value_bytes, index, has_written);
        }
        let mut verdicts = transaction.compare.iter().map(|compare| self.holds(compare));
        let Some(succeeded) = verdicts.find(|it| *it != Some(true)).unwrap_or(Some(true)) else {
            return refused(ErrorCode::BadRequest);
        };
        let steps = if succeeded { &transaction.success } else { &transaction.failure };
        let mut results = Vec::new();
        for step in steps {
            // Every step writes at the same revision: the one after the transaction's start.
            let writes = self.writes;
            results.push(match step {
                Step::Write(WriteOp::Transaction(inner)) => {
                    self.branch(inner, value_bytes, index, has_written)?
                }
                Step::Write(WriteOp::Update { key, .. }) if !self.data.contains_key(key) => {
                    return refused(ErrorCode::BadRequest);
                }
                Step::Write(op) => self.operate(op.clone(), value_bytes, index)?,
                Step::Get(key) => {
                    Success::Get { revision: 0, index, entry: self.data.get(key).cloned() }
                }
                // `without_met_requirements` has already removed the requirements that are met.
                Step::Abort(_) | Step::Require(_) | Step::LiftLimits => Success::Empty,
                Step::Scan(asked) | Step::WholeScan(asked) => scan(&self.data, asked, index),
            });
            *has_written |= self.writes > writes;
            self.writes = writes;
        }
        Ok(Success::Transaction { revision: 0, index, succeeded, results })
    }

    pub(super) fn range(&self, keys: &KeyRange) -> Vec<KeyValue> {
        in_range(&self.data, keys)
    }

    /// `None` if the condition needs a number and the value is none.
    pub(super) fn holds(&self, Compare { key, relation, target }: &Compare) -> Option<bool> {
        let found = self.data.get(key);
        let order = match target {
            Target::Value(given) => match found {
                Some(entry) => entry.value.cmp(given),
                None => return Some(false),
            },
            Target::Number(given) => match found {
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

//! Answers a write whose returned entries are too large for its reply, which every node caches for
//! retries.
//!
//! The write is sent again without its reads, and their entries are then read from the history. If
//! no earlier operation of the transaction changes them, they are read at the revision before the
//! write. Otherwise, if no later operation changes them, they are read at the write's own revision.
//! Any other range stays in the log entry.

use std::collections::BTreeMap;

use bytes::Bytes;
use prost::Message;
use quorate_protocol::wire::client::{ErrorCode, Failure};

use super::ranges::{self, ReadBudget, Values};
use super::txn_steps::{self, Keys};
use super::write_txn;
use crate::errors::{Code, Error};
use crate::messages::{
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, RangeRequest, RangeResponse, RequestOp,
    ResponseOp, TxnRequest, TxnResponse,
};
use crate::store::{Store, mismatch};

/// Repeats a delete if its `failure` says that the answer was too large.
pub(super) async fn delete(
    store: &impl Store,
    request: DeleteRangeRequest,
    failure: Failure,
) -> Result<DeleteRangeResponse, Error> {
    let op = RequestOp { request_delete_range: Some(request), ..RequestOp::default() };
    let alone = TxnRequest { success: vec![op], ..TxnRequest::default() };
    let mut response = txn(store, &alone, failure).await?;
    response.responses.pop().and_then(|op| op.response_delete_range).ok_or_else(mismatch)
}

/// Repeats a transaction if its `failure` says that the answer was too large.
pub(super) async fn txn(
    store: &impl Store,
    request: &TxnRequest,
    failure: Failure,
) -> Result<TxnResponse, Error> {
    let mut lean = request.clone();
    let mut planner = Planner { writes: Writes::of(request), ..Planner::default() };
    planner.take_reads(&mut lean);
    let reads = planner.reads;
    if failure.code != ErrorCode::TooLarge || reads.is_empty() {
        return Err(failure.into());
    }
    // Nothing may be refused after the write, so find out now whether the answer fits.
    let mut budget = ReadBudget::default();
    for read in &reads {
        budget.charge(store, &ranges::read(store, &read.range, Values::Sent).await?).await?;
        budget.add(store, read.put_bytes).await?;
    }
    if budget.used_bytes() as u64 > store.history_room() {
        return Err(failure.into());
    }
    let mut response = match write_txn::execute(store, &lean).await {
        // An `Idempotency-Key` allows one write only.
        Err(error) if error == mismatch() => return Err(failure.into()),
        result => result??,
    };
    fill(store, &mut response, reads).await?;
    Ok(response)
}

/// The way to an operation: for each level, whether it is in `success`, and its position there.
type Path = Vec<(bool, usize)>;

/// What one operation would have read in the log.
struct Read {
    path: Path,
    range: RangeRequest,
    /// Whether it sees the transaction's writes.
    is_after: bool,
    /// The size of the transaction's own puts that it may return.
    put_bytes: usize,
}

/// The writes of all branches, each with its number among the [leaves](txn_steps::leaves). A write
/// that does not run changes nothing, so it does no harm to count it.
#[derive(Default)]
struct Writes<'a> {
    /// The writes of single keys, each with its size.
    keys: BTreeMap<&'a Bytes, Vec<(usize, usize)>>,
    ranges: Vec<(usize, Keys)>,
}

impl<'a> Writes<'a> {
    fn of(txn: &'a TxnRequest) -> Self {
        let mut writes = Self::default();
        for (number, op) in txn_steps::leaves(txn).into_iter().enumerate() {
            if let Some(put) = &op.request_put {
                let bytes = put.encoded_len() + size_of::<KeyValue>();
                writes.keys.entry(&put.key).or_default().push((number, bytes));
            } else if let Some(delete) = &op.request_delete_range {
                writes.ranges.push((number, Keys::of(&delete.key, &delete.range_end)));
            }
        }
        writes
    }

    /// The number and the size of each write that may change the keys of `range`.
    fn within(&self, range: &RangeRequest) -> Vec<(usize, usize)> {
        let keys = Keys::of(&range.key, &range.range_end);
        let puts = self.keys.range::<&Bytes, _>(&range.key..);
        let puts = puts.take_while(|(key, _)| keys.contains(key)).flat_map(|(_, puts)| puts);
        let deletes = self.ranges.iter().filter(|(_, deleted)| deleted.overlaps(&keys));
        puts.copied().chain(deletes.map(|(number, _)| (*number, 0))).collect()
    }
}

/// Takes the reads out of a transaction.
#[derive(Default)]
struct Planner<'a> {
    writes: Writes<'a>,
    path: Path,
    /// The number of the current leaf.
    number: usize,
    reads: Vec<Read>,
}

impl Planner<'_> {
    fn take_reads(&mut self, txn: &mut TxnRequest) {
        for (is_success, ops) in [(true, &mut txn.success), (false, &mut txn.failure)] {
            for (place, op) in ops.iter_mut().enumerate() {
                self.path.push((is_success, place));
                if let Some(nested) = &mut op.request_txn {
                    self.take_reads(nested);
                } else {
                    let read = self.take_range(op).or_else(|| self.take_previous(op));
                    self.reads.extend(read);
                    self.number += 1;
                }
                self.path.pop();
            }
        }
    }

    fn take_range(&self, op: &mut RequestOp) -> Option<Read> {
        let range = op.request_range.as_mut().filter(|range| range.revision <= 0)?;
        let writes = self.writes.within(range);
        let is_after = writes.iter().any(|(number, _)| *number < self.number);
        if is_after && writes.iter().any(|(number, _)| *number > self.number) {
            return None;
        }
        let put_bytes = writes.iter().filter(|_| is_after).map(|(_, bytes)| bytes).sum();
        // Replace the range by a count: it needs the same rights, and keeps its place in the response.
        let next_key = || [&range.key[..], &[0]].concat().into();
        let end = if range.range_end.is_empty() { next_key() } else { range.range_end.clone() };
        let count = RangeRequest { count_only: true, ..plain(&range.key, &end) };
        let range = RangeRequest { serializable: true, ..std::mem::replace(range, count) };
        Some(Read { path: self.path.clone(), range, is_after, put_bytes })
    }

    fn take_previous(&self, op: &mut RequestOp) -> Option<Read> {
        let (prev_kv, range) = match (&mut op.request_put, &mut op.request_delete_range) {
            (Some(put), _) => (&mut put.prev_kv, plain(&put.key, &Bytes::new())),
            (_, Some(delete)) => (&mut delete.prev_kv, plain(&delete.key, &delete.range_end)),
            (None, None) => return None,
        };
        if !*prev_kv || self.writes.within(&range).iter().any(|(number, _)| *number < self.number) {
            return None;
        }
        *prev_kv = false;
        Some(Read { path: self.path.clone(), range, is_after: false, put_bytes: 0 })
    }
}

/// A serializable read of a key or range. That is enough, because this node has applied the first
/// attempt, and catches up if it lacks a revision.
fn plain(key: &Bytes, range_end: &Bytes) -> RangeRequest {
    RangeRequest {
        key: key.clone(),
        range_end: range_end.clone(),
        serializable: true,
        ..RangeRequest::default()
    }
}

/// Adds the entries to the responses of the operations that have run.
async fn fill(
    store: &impl Store,
    response: &mut TxnResponse,
    reads: Vec<Read>,
) -> Result<(), Error> {
    let after = response.header.as_ref().map_or(0, |header| header.revision);
    let before = after - i64::from(has_written(response));
    // Other clients may have added to the ranges since they were measured.
    let mut room = store.most_read_bytes().saturating_mul(2);
    let lost = |why: &str| {
        let text = format!("the write was executed, but its answer is lost: {why}");
        Error::new(Code::FailedPrecondition, text)
    };
    for Read { path, range, is_after, .. } in reads {
        let Some(op) = find(response, &path) else { continue };
        let range = RangeRequest { revision: if is_after { after } else { before }, ..range };
        let found = ranges::read(store, &range, Values::Sent).await;
        let mut found = found.map_err(|error| lost(&error.message))?;
        room = room.checked_sub(found.encoded_len()).ok_or_else(|| lost("it is too large"))?;
        if let Some(own) = &mut op.response_range {
            *own = RangeResponse { header: own.header.take(), ..found };
        } else if let Some(put) = &mut op.response_put {
            put.prev_kv = found.kvs.pop();
        } else if let Some(delete) = &mut op.response_delete_range {
            delete.prev_kvs = found.kvs;
        }
    }
    Ok(())
}

fn has_written(response: &TxnResponse) -> bool {
    response.responses.iter().any(|op| {
        op.response_put.is_some()
            || op.response_delete_range.as_ref().is_some_and(|delete| delete.deleted > 0)
            || op.response_txn.as_ref().is_some_and(has_written)
    })
}

/// The response at `path`, unless the transaction took another branch.
fn find<'a>(response: &'a mut TxnResponse, path: &[(bool, usize)]) -> Option<&'a mut ResponseOp> {
    let (&(is_success, place), rest) = path.split_first()?;
    let op = response.responses.get_mut(place).filter(|_| response.succeeded == is_success)?;
    if rest.is_empty() { Some(op) } else { find(op.response_txn.as_mut()?, rest) }
}

//! Refuses invalid and oversized requests, in the order in which etcd checks them.

use prost::Message;
use quorate_core::gateway::MAX_NESTING;
use quorate_protocol::wire::client::Limits;

use super::txn_steps::Part;
use crate::errors::{Code, Error};
use crate::messages::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, PutRequest, RangeRequest, SortOrder,
    SortTarget, TxnRequest,
};

/// The most bytes that an operation or comparison takes in the log beyond its size in protobuf.
const PART_OVERHEAD_BYTES: u64 = 48;

/// A transaction has three lists: its comparisons and its two branches.
const LISTS: u64 = 3;

/// How many full lists a transaction may have at all levels together. etcd's rule bounds only each
/// path, which allows hundreds of thousands of operations.
const NESTED_LISTS: u64 = 64;

pub(super) fn range(request: &RangeRequest) -> Result<(), Error> {
    require_key(&request.key)?;
    if !SortOrder::is_valid(request.sort_order) || !SortTarget::is_valid(request.sort_target) {
        return Err(Error::INVALID_SORT_OPTION);
    }
    Ok(())
}

pub(super) fn put(request: &PutRequest, limits: &Limits) -> Result<(), Error> {
    require_key(&request.key)?;
    if request.ignore_value && !request.value.is_empty() {
        return Err(Error::VALUE_PROVIDED);
    }
    if request.ignore_lease && request.lease != 0 {
        return Err(Error::LEASE_PROVIDED);
    }
    if request.value.len() as u64 > limits.value_bytes {
        return Err(Error::too_large(request.encoded_len() as u64, limits.value_bytes));
    }
    at_most(request.key.len() as u64, limits.key_bytes, "bytes in a key")
}

pub(super) fn delete(request: &DeleteRangeRequest, limits: &Limits) -> Result<(), Error> {
    require_key(&request.key)?;
    size(request.encoded_len() as u64, limits)
}

pub(super) fn txn(request: &TxnRequest, limits: &Limits) -> Result<(), Error> {
    let mut totals = Totals::default();
    totals.check(request, limits, limits.txn_ops, 1)?;
    let most_parts = limits.txn_ops.saturating_mul(NESTED_LISTS);
    at_most(totals.parts, most_parts, "operations and comparisons in a transaction")?;
    // A range may visit every key, so allow no more ranges in all than a flat transaction can have.
    at_most(totals.ranges, limits.txn_ops.saturating_mul(LISTS), "ranges in a transaction")?;
    size(request.encoded_len() as u64 + totals.parts * PART_OVERHEAD_BYTES, limits)
}

/// The counts over all levels and branches of a transaction.
#[derive(Default)]
struct Totals {
    parts: u64,
    ranges: u64,
}

impl Totals {
    /// Checks and counts one level. Each list may have `room` elements. Nested transactions get
    /// `room` minus the length of this level's longest list.
    fn check(
        &mut self,
        txn: &TxnRequest,
        limits: &Limits,
        room: u64,
        depth: u64,
    ) -> Result<(), Error> {
        at_most(depth, MAX_NESTING as u64, "levels of nested transactions")?;
        let longest = txn.compare.len().max(txn.success.len()).max(txn.failure.len());
        let room = room.checked_sub(longest as u64).ok_or(Error::TOO_MANY_OPS)?;
        for compare in &txn.compare {
            comparison(compare)?;
            self.parts += 1;
            self.ranges += u64::from(!compare.range_end.is_empty());
        }
        for op in txn.success.iter().chain(&txn.failure) {
            self.parts += 1;
            match Part::of(op)? {
                Part::Range(request) => {
                    range(request)?;
                    self.ranges += u64::from(!request.range_end.is_empty());
                }
                Part::Put(request) => put(request, limits)?,
                Part::Delete(request) => {
                    delete(request, limits)?;
                    self.ranges += u64::from(!request.range_end.is_empty());
                }
                Part::Txn(nested) => self.check(nested, limits, room, depth + 1)?,
            }
        }
        Ok(())
    }
}

/// Checks a comparison. etcd treats an unknown comparison as true, which would run the write that
/// it guards, so it is refused here.
fn comparison(compare: &Compare) -> Result<(), Error> {
    require_key(&compare.key)?;
    let Compare { result, target, .. } = *compare;
    if CompareResult::is_valid(result) && CompareTarget::is_valid(target) {
        return Ok(());
    }
    let message = format!("unknown comparison: result {result}, target {target}");
    Err(Error::new(Code::InvalidArgument, message))
}

fn require_key(key: &[u8]) -> Result<(), Error> {
    if key.is_empty() { Err(Error::EMPTY_KEY) } else { Ok(()) }
}

fn size(bytes: u64, limits: &Limits) -> Result<(), Error> {
    if bytes > limits.request_bytes {
        return Err(Error::too_large(bytes, limits.request_bytes));
    }
    Ok(())
}

/// Enforces a limit that etcd does not have, and so has no text for.
fn at_most(count: u64, limit: u64, what: &str) -> Result<(), Error> {
    if count <= limit {
        return Ok(());
    }
    let message = format!("the request has {count} {what}, the limit is {limit}");
    Err(Error::new(Code::InvalidArgument, message))
}

//! Converts a transaction to its form in the log.

use bytes::Bytes;
use quorate_protocol::wire::client;
use quorate_state::kv::{RangeCompare, Step, Transaction, WriteOp};

use super::{compare, ranges, writes};
use crate::errors::{Code, Error};
use crate::keys::key_range;
use crate::messages::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
};

/// The request that a [`RequestOp`] holds.
#[derive(Clone, Copy)]
pub(super) enum Part<'a> {
    Range(&'a RangeRequest),
    Put(&'a PutRequest),
    Delete(&'a DeleteRangeRequest),
    Txn(&'a TxnRequest),
}

impl<'a> Part<'a> {
    pub(super) fn of(op: &'a RequestOp) -> Result<Self, Error> {
        match (&op.request_range, &op.request_put, &op.request_delete_range, &op.request_txn) {
            (Some(range), None, None, None) => Ok(Self::Range(range)),
            (None, Some(put), None, None) => Ok(Self::Put(put)),
            (None, None, Some(delete), None) => Ok(Self::Delete(delete)),
            (None, None, None, Some(txn)) => Ok(Self::Txn(txn)),
            // This is etcd's error for an empty operation.
            (None, None, None, None) => Err(Error::KEY_NOT_FOUND),
            _ => Err(Error::new(Code::InvalidArgument, "an operation must have only one request")),
        }
    }
}

/// The ranges, puts and deletes of all branches at all levels.
pub(super) fn leaves(txn: &TxnRequest) -> Vec<&RequestOp> {
    let mut found = Vec::new();
    for op in txn.success.iter().chain(&txn.failure) {
        match &op.request_txn {
            Some(nested) => found.extend(leaves(nested)),
            None => found.push(op),
        }
    }
    found
}

/// Converts a transaction with every range as a step, for a check of the client's rights.
pub(super) fn with_all_ranges(txn: &TxnRequest) -> Result<WriteOp, Error> {
    convert(txn, &ranges::step)
}

/// Gives the step for a range.
type RangeStep<'a> = &'a dyn Fn(&RangeRequest) -> Step;

pub(super) fn convert(txn: &TxnRequest, range_step: RangeStep) -> Result<WriteOp, Error> {
    let mut converter = Converter { range_step, written: Vec::new(), compares_written_key: false };
    let mut converted = converter.transaction(txn)?;
    if converter.compares_written_key {
        // etcd evaluates nested comparisons before the first operation.
        converted.upfront.get_or_insert_default();
    }
    Ok(WriteOp::Transaction(Box::new(converted)))
}

struct Converter<'a> {
    range_step: RangeStep<'a>,
    /// What may be written before the operation that is being converted.
    written: Vec<Keys>,
    /// Whether a nested comparison could see one of the transaction's own writes.
    compares_written_key: bool,
}

impl Converter<'_> {
    fn transaction(&mut self, txn: &TxnRequest) -> Result<Transaction, Error> {
        let mut converted = Transaction::default();
        txn.compare.iter().for_each(|compare| self.add_comparison(compare, &mut converted));
        let before = self.written.len();
        converted.success = self.branch(&txn.success)?;
        let written_on_success = self.written.split_off(before);
        converted.failure = self.branch(&txn.failure)?;
        self.written.extend(written_on_success);
        Ok(converted)
    }

    fn add_comparison(&mut self, compare: &Compare, to: &mut Transaction) {
        let (relation, target) = compare::condition(compare);
        if let Some(keys) = key_range(&compare.key, &compare.range_end) {
            self.compares_written_key |= !self.written.is_empty();
            to.upfront.get_or_insert_default().push(RangeCompare { keys, relation, target });
        } else {
            self.compares_written_key |=
                self.written.iter().any(|keys| keys.contains(&compare.key));
            to.compare.push(client::Compare { key: compare.key.clone(), relation, target });
        }
    }

    fn branch(&mut self, ops: &[RequestOp]) -> Result<Vec<Step>, Error> {
        ops.iter().map(|op| self.step(op)).collect()
    }

    fn step(&mut self, op: &RequestOp) -> Result<Step, Error> {
        let write = match Part::of(op)? {
            Part::Range(range) => return Ok((self.range_step)(range)),
            Part::Put(put) => {
                self.written.push(Keys::of(&put.key, &Bytes::new()));
                writes::put(put)
            }
            Part::Delete(delete) => {
                self.written.push(Keys::of(&delete.key, &delete.range_end));
                writes::delete(delete)
            }
            Part::Txn(nested) => WriteOp::Transaction(Box::new(self.transaction(nested)?)),
        };
        Ok(Step::Write(write))
    }
}

/// A key or a range, as a request names it.
pub(super) struct Keys {
    key: Bytes,
    range_end: Bytes,
}

impl Keys {
    pub(super) fn of(key: &Bytes, range_end: &Bytes) -> Self {
        Self { key: key.clone(), range_end: range_end.clone() }
    }

    pub(super) fn contains(&self, key: &Bytes) -> bool {
        match self.range_end[..] {
            [] => *key == self.key,
            [0] => *key >= self.key,
            _ => *key >= self.key && *key < self.range_end,
        }
    }

    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.contains(&other.key) || other.contains(&self.key)
    }
}

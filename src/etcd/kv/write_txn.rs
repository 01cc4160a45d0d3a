//! Runs a transaction through the log.
//!
//! Old revisions never change, so ranges at a given revision are read outside the log. But whether
//! that revision can be read does change, so that is checked in the log: a [`Step::Require`] takes
//! the range's place. As in etcd, the transaction fails only if it takes that branch.

use quorate_protocol::wire::client::{ErrorCode, Failure, Success};
use quorate_state::kv::{COMPACTED_REVISION, FUTURE_REVISION, Step};

use super::ranges::{self, ReadBudget, Values};
use super::txn_steps::{self, Part};
use super::writes;
use crate::errors::{Code, Error};
use crate::messages::{
    RangeRequest, RangeResponse, Response, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use crate::store::{Store, mismatch};

/// Runs a transaction. The inner `Failure` means that the answer was too large, and that nothing
/// was written.
pub(super) async fn execute(
    store: &impl Store,
    txn: &TxnRequest,
) -> Result<Result<TxnResponse, Failure>, Error> {
    let mut old = OldRanges::of(txn);
    old.read(store).await?;
    let op = txn_steps::convert(txn, &|range| old.step(range))?;
    let result = match writes::execute(store, op).await? {
        Err(failure) if failure.code == ErrorCode::TooLarge => return Ok(Err(failure)),
        result => result.map_err(abort_error)?,
    };
    // Read again: a revision that did not exist at first may have been written just before the
    // transaction. If this read fails, that matters only to a range in the branch that was taken.
    drop(old.read(store).await);
    let Success::Transaction { revision, .. } = result else { return Err(mismatch()) };
    let current = revision - u64::from(has_written(&result));
    let response = Responder { old, current, last: revision }.txn(txn, result)?;
    Ok(Ok(TxnResponse { header: Some(ResponseHeader::at(revision)), ..response }))
}

fn abort_error(failure: Failure) -> Error {
    match (failure.code, failure.revision) {
        (ErrorCode::Compacted, Some(FUTURE_REVISION)) => Error::FUTURE_REVISION,
        _ => failure.into(),
    }
}

fn has_written(result: &Success) -> bool {
    match result {
        Success::Put { .. } => true,
        Success::Delete { deleted, .. } | Success::DeleteRange { deleted, .. } => *deleted > 0,
        Success::Transaction { results, .. } => results.iter().any(has_written),
        _ => false,
    }
}

/// The ranges at a given revision, each with its response or the reason that it has none.
struct OldRanges<'a> {
    ranges: Vec<(&'a RangeRequest, Result<RangeResponse, u64>)>,
    budget: ReadBudget,
}

impl<'a> OldRanges<'a> {
    fn of(txn: &'a TxnRequest) -> Self {
        let all = txn_steps::leaves(txn).into_iter().filter_map(|op| op.request_range.as_ref());
        let old = all.filter(|range| range.revision > 0);
        let ranges = old.map(|range| (range, Err(FUTURE_REVISION))).collect();
        Self { ranges, budget: ReadBudget::default() }
    }

    /// Reads the ranges whose revision is not known to exist.
    async fn read(&mut self, store: &impl Store) -> Result<(), Error> {
        let unread = self.ranges.iter_mut().filter(|(_, read)| *read == Err(FUTURE_REVISION));
        for (range, outcome) in unread {
            // Read linearizably, or a lagging node would mistake an existing revision for a future
            // one.
            let linearizable = RangeRequest { serializable: false, ..range.clone() };
            match ranges::read(store, &linearizable, Values::Sent).await {
                Ok(response) => {
                    self.budget.charge(store, &response).await?;
                    *outcome = Ok(response);
                }
                Err(error) if error == Error::COMPACTED => *outcome = Err(COMPACTED_REVISION),
                Err(error) if error == Error::FUTURE_REVISION => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Compares addresses, because two equal ranges may have had different outcomes.
    fn position(&self, range: &RangeRequest) -> Option<usize> {
        self.ranges.iter().position(|(old, _)| std::ptr::eq(*old, range))
    }

    fn step(&self, range: &RangeRequest) -> Step {
        let Some(position) = self.position(range) else { return ranges::step(range) };
        match self.ranges[position].1 {
            Ok(_) | Err(FUTURE_REVISION) => Step::Require(range.revision.cast_unsigned()),
            Err(reason) => Step::Abort(reason),
        }
    }

    fn take(&mut self, range: &RangeRequest) -> Result<RangeResponse, Error> {
        let position = self.position(range).expect("every range with a revision was read");
        let (_, outcome) = self.ranges.swap_remove(position);
        let message =
            "the transaction was executed, but a revision that it read cannot be read now";
        outcome.map_err(|_| Error::new(Code::FailedPrecondition, message))
    }
}

/// Builds the responses of a transaction's operations, in order.
struct Responder<'a> {
    old: OldRanges<'a>,
    /// The revision for the next header. It rises with the first operation that changes a key.
    current: u64,
    /// The revision after the transaction.
    last: u64,
}

impl Responder<'_> {
    fn txn(&mut self, txn: &TxnRequest, result: Success) -> Result<TxnResponse, Error> {
        let Success::Transaction { succeeded, results, .. } = result else {
            return Err(mismatch());
        };
        let ops = if succeeded { &txn.success } else { &txn.failure };
        let mut results = results.into_iter();
        let responses = ops.iter().map(|op| self.part(Part::of(op)?, &mut results));
        let responses = responses.collect::<Result<_, _>>()?;
        if results.next().is_some() {
            return Err(mismatch());
        }
        Ok(TxnResponse { header: Some(ResponseHeader::default()), succeeded, responses })
    }

    fn part(
        &mut self,
        part: Part,
        results: &mut impl Iterator<Item = Success>,
    ) -> Result<ResponseOp, Error> {
        let mut result = || results.next().ok_or_else(mismatch);
        let mut op = ResponseOp::default();
        match part {
            Part::Range(range) if range.revision > 0 => {
                let response = self.old.take(range)?;
                op.response_range = Some(self.with_header(response));
            }
            Part::Range(range) => {
                op.response_range = Some(self.with_header(ranges::response(range, result()?)?));
            }
            Part::Put(_) => {
                self.current = self.last;
                op.response_put = Some(self.with_header(writes::put_response(result()?)?));
            }
            Part::Delete(_) => {
                let response = writes::delete_response(result()?)?;
                if response.deleted > 0 {
                    self.current = self.last;
                }
                op.response_delete_range = Some(self.with_header(response));
            }
            Part::Txn(nested) => op.response_txn = Some(self.txn(nested, result()?)?),
        }
        Ok(op)
    }

    fn with_header<T: Response>(&self, mut response: T) -> T {
        *response.header_mut() = ResponseHeader::at(self.current);
        response
    }
}

//! Runs a transaction through the log.
//!
//! The past does not change, so ranges at a given revision are read first and left out of the log.
//! If that revision is not available, a step that aborts takes the range's place: as in etcd, the
//! transaction fails only if it takes that branch.

use quorate_core::kv::Step;
use quorate_core::wire::client::{ErrorCode, Failure, Success};

use super::ranges::{self, ReadBudget};
use super::steps::{self, Part};
use super::writes;
use crate::errors::{Code, Error};
use crate::messages::{
    RangeRequest, RangeResponse, Response, ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use crate::store::{Store, mismatch};

/// The number of a [`Step::Abort`] for a compacted revision.
const COMPACTED: u64 = 1;

/// The number of a [`Step::Abort`] for a revision that does not exist yet.
const FUTURE: u64 = 2;

pub(super) async fn execute(store: &impl Store, txn: &TxnRequest) -> Result<TxnResponse, Error> {
    let old = OldRanges::read(store, txn).await?;
    let op = steps::convert(txn, &|range| old.step(range))?;
    let result = writes::execute(store, op).await?.map_err(abort_error)?;
    let Success::Transaction { revision, .. } = result else { return Err(mismatch()) };
    let current = revision - u64::from(has_written(&result));
    let response = Responder { old, current, last: revision }.txn(txn, result)?;
    Ok(TxnResponse { header: Some(ResponseHeader::at(revision)), ..response })
}

fn abort_error(failure: Failure) -> Error {
    match (failure.code, failure.revision) {
        (ErrorCode::Compacted, Some(FUTURE)) => Error::FUTURE_REVISION,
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

/// The ranges at a given revision, each with its response or the number to abort with.
struct OldRanges<'a>(Vec<(&'a RangeRequest, Result<RangeResponse, u64>)>);

impl<'a> OldRanges<'a> {
    async fn read(store: &impl Store, txn: &'a TxnRequest) -> Result<Self, Error> {
        let mut found = Vec::new();
        let mut budget = ReadBudget::default();
        let all = steps::leaves(txn).into_iter().filter_map(|op| op.request_range.as_ref());
        for range in all.filter(|range| range.revision > 0) {
            // A node that lags would take an existing revision for a future one.
            let linearizable = RangeRequest { serializable: false, ..range.clone() };
            let outcome = match ranges::read(store, &linearizable).await {
                Ok(response) => {
                    budget.charge(store, &response)?;
                    Ok(response)
                }
                Err(error) if error == Error::COMPACTED => Err(COMPACTED),
                Err(error) if error == Error::FUTURE_REVISION => Err(FUTURE),
                Err(error) => return Err(error),
            };
            found.push((range, outcome));
        }
        Ok(Self(found))
    }

    /// Compares addresses, because two equal ranges may have had different outcomes.
    fn position(&self, range: &RangeRequest) -> Option<usize> {
        self.0.iter().position(|(old, _)| std::ptr::eq(*old, range))
    }

    fn step(&self, range: &RangeRequest) -> Option<Step> {
        let Some(position) = self.position(range) else { return Some(ranges::step(range)) };
        let (_, outcome) = &self.0[position];
        outcome.as_ref().err().copied().map(Step::Abort)
    }

    fn take(&mut self, range: &RangeRequest) -> Result<RangeResponse, Error> {
        let position = self.position(range).expect("every range with a revision was read");
        let (_, outcome) = self.0.swap_remove(position);
        // Only a retry gets here without a response: its session returned the first result.
        let message = "the transaction was executed, but a revision that it read is compacted now";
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

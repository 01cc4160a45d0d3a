//! Runs a transaction without writes as reads, so that it costs no log entry and its ranges may be
//! large.
//!
//! The first read fixes the revision. All others read at that revision on the same node, so the
//! transaction is atomic while writes go on.

use super::ranges::{self, ReadBudget, Values};
use super::{compare, txn_steps};
use crate::errors::Error;
use crate::messages::{
    Compare, CompareTarget, RangeRequest, RangeResponse, Response, ResponseHeader, ResponseOp,
    TxnRequest, TxnResponse,
};
use crate::store::Store;

/// Returns `None` if the transaction must go through the log: if it has writes, if it reads nothing
/// and so learns no revision, if its revision leaves the history while it runs, or if this node
/// may be behind a revision that it names.
pub(super) async fn try_execute(
    store: &impl Store,
    txn: &TxnRequest,
) -> Result<Option<TxnResponse>, Error> {
    let leaves = txn_steps::leaves(txn).into_iter();
    let ranges: Option<Vec<_>> = leaves.map(|op| op.request_range.as_ref()).collect();
    let Some(ranges) = ranges else { return Ok(None) };
    store.permit(&txn_steps::with_all_ranges(txn)?).await?;
    let mut reader = Reader {
        store,
        serializable: !ranges.is_empty() && ranges.iter().all(|range| range.serializable),
        header: None,
        lost_revision: false,
        compacted: 0,
        budget: ReadBudget::default(),
    };
    loop {
        let compacted = reader.compacted;
        return match reader.txn(txn).await {
            Ok(response) => {
                Ok(reader.header.map(|header| TxnResponse { header: Some(header), ..response }))
            }
            Err(_) if reader.lost_revision => Ok(None),
            // The compaction may have happened after the comparisons, so evaluate them again.
            Err(_) if reader.compacted > compacted => {
                reader = Reader { header: None, budget: ReadBudget::default(), ..reader };
                continue;
            }
            Err(error) if reader.serializable && error == Error::FUTURE_REVISION => Ok(None),
            Err(error) => Err(error),
        };
    }
}

struct Reader<'a, S> {
    store: &'a S,
    serializable: bool,
    /// The header of the first read, with the transaction's revision.
    header: Option<ResponseHeader>,
    /// Whether that revision has left the history.
    lost_revision: bool,
    /// The newest revision that a range has asked for and found compacted.
    compacted: i64,
    budget: ReadBudget,
}

impl<S: Store> Reader<'_, S> {
    async fn txn(&mut self, txn: &TxnRequest) -> Result<TxnResponse, Error> {
        let succeeded = self.all_hold(&txn.compare).await?;
        let mut responses = Vec::new();
        for op in if succeeded { &txn.success } else { &txn.failure } {
            let mut response = ResponseOp::default();
            if let Some(range) = &op.request_range {
                let found = self.range(range.clone(), Values::Sent).await?;
                self.budget.charge(self.store, &found).await?;
                response.response_range = Some(found);
            } else if let Some(nested) = &op.request_txn {
                response.response_txn = Some(Box::pin(self.txn(nested)).await?);
            }
            responses.push(response);
        }
        Ok(TxnResponse { header: Some(ResponseHeader::default()), succeeded, responses })
    }

    async fn all_hold(&mut self, comparisons: &[Compare]) -> Result<bool, Error> {
        for comparison in comparisons {
            let request = RangeRequest {
                key: comparison.key.clone(),
                range_end: comparison.range_end.clone(),
                keys_only: comparison.target() != CompareTarget::Value,
                ..RangeRequest::default()
            };
            if !compare::holds(comparison, &self.range(request, Values::Compared).await?.kvs) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    async fn range(
        &mut self,
        mut request: RangeRequest,
        values: Values,
    ) -> Result<RangeResponse, Error> {
        let Some(header) = self.header else {
            request.serializable = self.serializable;
            let response = ranges::read(self.store, &request, values).await?;
            self.header = response.header;
            return Ok(response);
        };
        if request.revision > header.revision {
            return Err(Error::FUTURE_REVISION);
        }
        let is_current = request.revision <= 0;
        if is_current {
            request.revision = header.revision;
        }
        // This node has applied the revision, so it need not ask the leader again.
        request.serializable = true;
        let result = ranges::read(self.store, &request, values).await;
        if result == Err(Error::COMPACTED) {
            self.lost_revision = is_current;
            self.compacted = self.compacted.max(request.revision);
        }
        let mut response = result?;
        *response.header_mut() = header;
        Ok(response)
    }
}

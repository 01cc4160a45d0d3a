//! Lets a transaction add a little to a value that is at its limit.
//!
//! Kubernetes deletes an object by first adding a time to it. Without this, an object that is just
//! under the limit could never be deleted (kubernetes/kubernetes issue 128238).

use quorate_core::gateway::VALUE_MARGIN_BYTES;
use quorate_protocol::wire::client::Limits;
use quorate_state::kv::{SMALL_GROWTH_BYTES, WriteOp};

use super::txn_steps::Part;
use crate::errors::Error;
use crate::messages::{PutRequest, TxnRequest};
use crate::store::Store;

/// The limits that apply to a transaction.
pub(super) async fn limits_for(store: &impl Store, request: &TxnRequest) -> Result<Limits, Error> {
    let limits = store.limits();
    let higher = Limits { value_bytes: limits.value_bytes + VALUE_MARGIN_BYTES, ..limits };
    let needs_margin = |put: &&PutRequest| {
        (limits.value_bytes + 1..=higher.value_bytes).contains(&(put.value.len() as u64))
    };
    let Some(put) = only_put(request).filter(needs_margin) else { return Ok(limits) };
    // Check the right to write first, or the answer would show whether a forbidden key's value is
    // near the limit.
    let write = WriteOp::Delete { key: put.key.clone(), return_previous: false };
    Box::pin(store.permit(&write)).await?;
    let stored = Box::pin(store.state()).await?.value_length(&put.key);
    let adds_little =
        |stored: usize| put.value.len().saturating_sub(stored) as u64 <= SMALL_GROWTH_BYTES;
    Ok(if stored.is_some_and(adds_little) { higher } else { limits })
}

/// The write of a transaction that puts one key if its conditions hold, and otherwise only reads.
fn only_put(request: &TxnRequest) -> Option<&PutRequest> {
    let only_reads = request.failure.iter().all(|op| matches!(Part::of(op), Ok(Part::Range(_))));
    let [op] = &request.success[..] else { return None };
    let Ok(Part::Put(put)) = Part::of(op) else { return None };
    (only_reads && !request.compare.is_empty()).then_some(put)
}

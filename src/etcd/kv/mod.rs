//! The calls of etcd's KV service.
//!
//! | file | contents |
//! |---|---|
//! | `checks.rs`, `duplicate_keys.rs` | what is refused before anything runs |
//! | `ranges.rs` | reads, filters, order and limits |
//! | `writes.rs` | puts and deletes |
//! | `compare.rs` | the comparisons of a transaction |
//! | `txn_steps.rs` | converts a transaction to its form in the log |
//! | `write_txn.rs` | runs a transaction through the log |
//! | `large_answers.rs` | reads a write's entries from the history if the log has no room for them |
//! | `read_txn.rs` | runs a transaction without writes as reads at one revision |
//!
//! All versions in a cluster must translate a request to the same command. Otherwise a retry through
//! another node would be refused as a different request.

mod checks;
mod compare;
mod duplicate_keys;
mod large_answers;
mod ranges;
mod read_txn;
#[cfg(test)]
mod tests;
mod txn_steps;
mod value_size_margin;
mod write_txn;
mod writes;

use quorate_protocol::wire::client::Success;
use quorate_state::kv::{History, WriteOp};

use crate::errors::Error;
use crate::messages::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, DeleteRangeResponse, PutRequest,
    PutResponse, RangeRequest, RangeResponse, ResponseHeader, TxnRequest, TxnResponse,
};
use crate::store::{Store, mismatch, write};

/// Reads a key or a range.
///
/// # Errors
/// If the request is invalid, its revision is not available, or the store fails.
pub async fn range(store: &impl Store, request: RangeRequest) -> Result<RangeResponse, Error> {
    checks::range(&request)?;
    ranges::read(store, &request, ranges::Values::Sent).await
}

/// Sets a key.
///
/// # Errors
/// If the request is invalid, the lease or the key to update is missing, or the store fails.
pub async fn put(store: &impl Store, request: PutRequest) -> Result<PutResponse, Error> {
    checks::put(&request, &store.limits())?;
    let result = writes::execute(store, writes::put(&request)).await??;
    writes::put_response(result)
}

/// Deletes a key or a range.
///
/// # Errors
/// If the request is invalid, the range is too large, or the store fails.
pub async fn delete_range(
    store: &impl Store,
    request: DeleteRangeRequest,
) -> Result<DeleteRangeResponse, Error> {
    checks::delete(&request, &store.limits())?;
    match writes::execute(store, writes::delete(&request)).await? {
        Ok(result) => writes::delete_response(result),
        Err(failure) => Box::pin(large_answers::delete(store, request, failure)).await,
    }
}

/// Executes a transaction.
///
/// # Errors
/// If either branch is invalid, an operation of the chosen branch fails, or the store fails.
pub async fn txn(store: &impl Store, request: TxnRequest) -> Result<TxnResponse, Error> {
    checks::txn(&request, &value_size_margin::limits_for(store, &request).await?)?;
    duplicate_keys::check(&request)?;
    if let Some(response) = read_txn::try_execute(store, &request).await? {
        return Ok(response);
    }
    match write_txn::execute(store, &request).await? {
        Ok(response) => Ok(response),
        Err(failure) => Box::pin(large_answers::txn(store, &request, failure)).await,
    }
}

/// Discards the history before a revision.
///
/// # Errors
/// If the revision is compacted already or does not exist yet, or the store fails.
pub async fn compact(
    store: &impl Store,
    request: CompactionRequest,
) -> Result<CompactionResponse, Error> {
    let revision = u64::try_from(request.revision).map_err(|_| Error::COMPACTED)?;
    let op = WriteOp::Compact { revision };
    store.permit(&op).await?;
    let state = store.state().await?;
    if revision > state.revision() {
        return Err(Error::FUTURE_REVISION);
    }
    if !state.history().is_kept() {
        return Ok(CompactionResponse { header: Some(ResponseHeader::at(state.revision())) });
    }
    if was_compacted(state.history(), revision) {
        return Err(Error::COMPACTED);
    }
    // Drop the point-in-time copy now: while it exists, writes have to copy memory.
    drop(state);
    let Success::Compact { revision, .. } = write(store, op).await?? else {
        return Err(mismatch());
    };
    Ok(CompactionResponse { header: Some(ResponseHeader::at(revision)) })
}

/// Whether a client has compacted `revision` already. Revisions that the size limit dropped do not
/// count: a client that compacts at intervals cannot know about them.
fn was_compacted(history: &History, revision: u64) -> bool {
    match history.compacted() {
        Some(compacted) => revision <= compacted,
        // After a restart, only the start of the history shows the last compaction.
        None => revision > 1 && revision == history.oldest(),
    }
}

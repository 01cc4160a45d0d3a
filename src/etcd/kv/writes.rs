//! Puts and deletes, alone or within a transaction.

use quorate_protocol::wire::client::{ErrorCode, OpResult, Success};
use quorate_state::kv::{Step, Transaction, WriteOp};

use crate::errors::Error;
use crate::keys::key_range;
use crate::messages::{
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, ResponseHeader,
};
use crate::store::{Store, mismatch, write};

/// Checks the rules that hold for every client interface, and executes the write.
pub(super) async fn execute(store: &impl Store, op: WriteOp) -> Result<OpResult, Error> {
    let needs_key = contains(&op, |op| matches!(op, WriteOp::Update { .. }));
    let limited = contains(&op, is_limited).then(|| op.clone());
    let mut result = write(store, op).await?;
    if result.as_ref().is_err_and(|failure| failure.code == ErrorCode::TooLarge)
        && let Some(larger) = limited.map(without_limits)
    {
        match write(store, larger).await {
            // An `Idempotency-Key` allows one write only.
            Err(error) if error == mismatch() => {}
            second => result = second?,
        }
    }
    match result {
        Err(failure) if needs_key && failure.code == ErrorCode::BadRequest => {
            Err(Error::KEY_NOT_FOUND)
        }
        result => Ok(result),
    }
}

/// Whether the store limits how many keys this write may remove, or how many its lease may have.
fn is_limited(op: &WriteOp) -> bool {
    matches!(
        op,
        WriteOp::DeleteRange { .. }
            | WriteOp::Put { lease: 1.., .. }
            | WriteOp::Update { lease: Some(1..), .. }
    )
}

/// The same write without the limits on the number of keys. This form is tried second: it has
/// another request hash, so a retry through a node of 0.9.0 would be refused as a different request.
fn without_limits(op: WriteOp) -> WriteOp {
    let mut txn = match op {
        WriteOp::Transaction(txn) => txn,
        op => Box::new(Transaction { success: vec![Step::Write(op)], ..Transaction::default() }),
    };
    txn.success.insert(0, Step::LiftLimits);
    txn.failure.insert(0, Step::LiftLimits);
    WriteOp::Transaction(txn)
}

/// The result of a single write, also if [`without_limits`] has wrapped it.
fn only(result: Success) -> Success {
    match result {
        Success::Transaction { mut results, .. } if results.len() == 1 => results.remove(0),
        result => result,
    }
}

fn contains(op: &WriteOp, is_wanted: fn(&WriteOp) -> bool) -> bool {
    let WriteOp::Transaction(txn) = op else { return is_wanted(op) };
    let mut steps = txn.success.iter().chain(&txn.failure);
    steps.any(|step| matches!(step, Step::Write(op) if contains(op, is_wanted)))
}

pub(super) fn put(request: &PutRequest) -> WriteOp {
    let key = request.key.clone();
    let return_previous = request.prev_kv;
    let value = (!request.ignore_value).then(|| request.value.clone());
    // A negative id becomes a number that no lease can have.
    let lease = (!request.ignore_lease).then_some(request.lease.cast_unsigned());
    match (value, lease) {
        (Some(value), Some(lease)) => WriteOp::Put { key, value, return_previous, lease },
        (value, lease) => WriteOp::Update { key, value, lease, return_previous },
    }
}

pub(super) fn put_response(result: Success) -> Result<PutResponse, Error> {
    let Success::Put { revision, previous, .. } = only(result) else { return Err(mismatch()) };
    let prev_kv = previous.flatten().map(KeyValue::from);
    Ok(PutResponse { header: Some(ResponseHeader::at(revision)), prev_kv })
}

pub(super) fn delete(request: &DeleteRangeRequest) -> WriteOp {
    let return_previous = request.prev_kv;
    match key_range(&request.key, &request.range_end) {
        None => WriteOp::Delete { key: request.key.clone(), return_previous },
        Some(keys) => WriteOp::DeleteRange { keys, return_previous },
    }
}

pub(super) fn delete_response(result: Success) -> Result<DeleteRangeResponse, Error> {
    let (revision, deleted, previous) = match only(result) {
        Success::Delete { revision, deleted, previous, .. } => {
            (revision, deleted, Vec::from_iter(previous.flatten()))
        }
        Success::DeleteRange { revision, deleted, previous, .. } => {
            (revision, deleted, previous.unwrap_or_default())
        }
        _ => return Err(mismatch()),
    };
    Ok(DeleteRangeResponse {
        header: Some(ResponseHeader::at(revision)),
        deleted: deleted.cast_signed(),
        prev_kvs: previous.into_iter().map(KeyValue::from).collect(),
    })
}

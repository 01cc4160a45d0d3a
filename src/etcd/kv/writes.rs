//! Puts and deletes, alone or within a transaction.

use quorate_core::kv::{Step, WriteOp, check_write};
use quorate_core::wire::client::{ErrorCode, OpResult, Success};

use crate::errors::Error;
use crate::keys::key_range;
use crate::messages::{
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, ResponseHeader,
};
use crate::store::{Store, mismatch};

/// Checks the rules that hold for every client interface, and executes the write.
pub(super) async fn execute(store: &impl Store, op: WriteOp) -> Result<OpResult, Error> {
    check_write(&op)?;
    let needs_key = has_update(&op);
    match store.write(op).await? {
        Err(failure) if needs_key && failure.code == ErrorCode::BadRequest => {
            Err(Error::KEY_NOT_FOUND)
        }
        result => Ok(result),
    }
}

fn has_update(op: &WriteOp) -> bool {
    let WriteOp::Transaction(txn) = op else { return matches!(op, WriteOp::Update { .. }) };
    let mut steps = txn.success.iter().chain(&txn.failure);
    steps.any(|step| matches!(step, Step::Write(op) if has_update(op)))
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
    let Success::Put { revision, previous, .. } = result else { return Err(mismatch()) };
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
    let (revision, deleted, previous) = match result {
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

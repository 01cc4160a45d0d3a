//! Puts and deletes, alone or within a transaction.

use quorate_core::kv::{Step, Transaction, WriteOp};
use quorate_core::wire::client::{ErrorCode, OpResult, Success};

use crate::errors::Error;
use crate::keys::key_range;
use crate::messages::{
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, ResponseHeader,
};
use crate::store::{Store, mismatch, write};

/// Checks the rules that hold for every client interface, and executes the write.
pub(super) async fn execute(store: &impl Store, op: WriteOp) -> Result<OpResult, Error> {
    let needs_key = contains(&op, |op| matches!(op, WriteOp::Update { .. }));
    let larger = with_larger_deletes(&op);
    let mut result = write(store, op).await?;
    if let Some(larger) = larger
        && result.as_ref().is_err_and(|failure| failure.code == ErrorCode::TooLarge)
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

/// The same write in the form that may delete more keys, if that makes a difference. It is only the
/// second choice, because it is refused during an upgrade.
fn with_larger_deletes(op: &WriteOp) -> Option<WriteOp> {
    if !contains(op, |op| matches!(op, WriteOp::DeleteRange { .. })) {
        return None;
    }
    let txn = match op {
        WriteOp::Transaction(txn) if txn.upfront.is_some() => return None,
        WriteOp::Transaction(txn) => Transaction::clone(txn),
        _ => Transaction { success: vec![Step::Write(op.clone())], ..Transaction::default() },
    };
    Some(WriteOp::Transaction(Box::new(Transaction { upfront: Some(Vec::new()), ..txn })))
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
        // See `with_larger_deletes`.
        Success::Transaction { mut results, .. } if results.len() == 1 => {
            return delete_response(results.remove(0));
        }
        _ => return Err(mismatch()),
    };
    Ok(DeleteRangeResponse {
        header: Some(ResponseHeader::at(revision)),
        deleted: deleted.cast_signed(),
        prev_kvs: previous.into_iter().map(KeyValue::from).collect(),
    })
}

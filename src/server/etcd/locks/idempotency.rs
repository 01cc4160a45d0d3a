//! Lets a lock or a campaign with an `Idempotency-Key` take a place in its queue at most once.
//!
//! The `Idempotency-Key` covers the write that creates the contender's key. Any other attempt may
//! only join the contender's key while it exists. So an attempt that arrives after the unlock does
//! not take the lock again.

use bytes::Bytes;
use quorate_etcd::messages::{
    Compare, CompareResult, CompareTarget, LeaderKey, LeaseGrantRequest, LeaseTimeToLiveRequest,
};
use quorate_etcd::{Code, Error, Store, mismatch};
use quorate_protocol::wire::client::ErrorCode;
use quorate_state::kv::drawn;

use super::requests;
use crate::etcd::call::Call;
use crate::etcd::{kv, leases};
use crate::http::idempotency::{IdempotencyKey, bytes_for};

/// Grants the lease for a request that names none. All attempts under `key` get the same lease.
pub(super) async fn lease(call: &Call, key: IdempotencyKey, ttl: i64) -> Result<i64, Error> {
    let bits = bytes_for(key).first_chunk().copied().map_or(0, u64::from_le_bytes);
    let id = drawn(bits).cast_signed();
    match leases::grant(call, LeaseGrantRequest { ttl, id }).await {
        Err(error) if error != Error::LEASE_EXISTS && !has_lease(call, id).await? => Err(error),
        Ok(_) | Err(_) => Ok(id),
    }
}

/// Creates the key, unless it exists or another attempt came first. Returns its revision.
pub(super) async fn join_queue(
    keyed: &Call,
    contender: &LeaderKey,
    value: Option<&Bytes>,
) -> Result<Option<i64>, Error> {
    let put = requests::put(contender, value.cloned().unwrap_or_default());
    let mut create = requests::if_created(contender, put);
    // This comparison is always true, and makes each attempt unique. Otherwise every attempt would
    // get the first one's reply and think that it had created the key, so the key would count too
    // few calls.
    create.compare.push(Compare {
        key: contender.key.clone(),
        target: CompareTarget::Version as i32,
        result: CompareResult::NotEqual as i32,
        version: Some(keyed.random().cast_signed()),
        ..Compare::default()
    });
    match kv::txn(keyed, create).await {
        Ok(response) => Ok(response.succeeded.then(|| requests::revision(response.header))),
        Err(error) if error == mismatch() || error.cause() == Some(ErrorCode::StaleRequest) => {
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

/// The error for an attempt that finds no contender's key, and may not create one.
pub(super) async fn place_is_gone(call: &Call, lease: i64) -> Error {
    let text = "quorate: the call with this `Idempotency-Key` is no longer in the queue: call \
                again with a new `Idempotency-Key` [place_gone]";
    match has_lease(call, lease).await {
        Ok(true) => Error::new(Code::FailedPrecondition, text),
        Ok(false) => Error::LEASE_NOT_FOUND,
        Err(error) => error,
    }
}

async fn has_lease(call: &Call, id: i64) -> Result<bool, Error> {
    Ok(leases::time_to_live(call, LeaseTimeToLiveRequest { id, keys: false }).await?.ttl >= 0)
}

//! etcd's locks and elections, built from transactions, leases and watches.
//!
//! Each contender has a key `NAME/LEASE`, and the oldest key holds the lock or leads. etcd's client
//! libraries use the same keys, so their locks and these exclude each other. `quorate lock` has
//! other keys.

use quorate_etcd::Error;
use quorate_etcd::messages::{
    DeleteRangeRequest, LeaderKey, LockRequest, LockResponse, UnlockRequest, UnlockResponse,
};

use super::call::Call;
use super::kv;

pub(super) mod elections;
mod idempotency;
mod queue;
mod requests;
mod waiter_counts;
mod watch_keys;

/// Waits for a lock. Dropping the future gives up the place in the queue.
pub(super) async fn lock(call: &Call, request: LockRequest) -> Result<LockResponse, Error> {
    let first = queue::wait(call, request.name, request.lease, None).await?;
    Ok(LockResponse { header: first.header, key: first.leader.unwrap_or_default().key })
}

/// Deletes the lock's current key. A delayed unlock must not delete the key of a later lock. So the
/// call is dropped during its read if its client has left, and its delete checks the revision that
/// created the key. With an `Idempotency-Key`, the session gives this protection instead, so every
/// attempt must make the same write.
pub(super) async fn unlock(call: &Call, request: UnlockRequest) -> Result<UnlockResponse, Error> {
    requests::permit_write(call, &request.key).await?;
    let mut found = kv::range(call, requests::get(&request.key)).await?;
    if call.idempotency.is_some() {
        let delete = DeleteRangeRequest { key: request.key, ..DeleteRangeRequest::default() };
        return Ok(UnlockResponse { header: kv::delete_range(call, delete).await?.header });
    }
    let Some(held) = found.kvs.pop() else { return Ok(UnlockResponse { header: found.header }) };
    let contender = LeaderKey { key: held.key, rev: held.create_revision, ..LeaderKey::default() };
    let delete = requests::if_created(&contender, requests::delete(&contender));
    Ok(UnlockResponse { header: kv::txn(call, delete).await?.header })
}

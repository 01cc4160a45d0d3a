//! etcd's locks and elections, built from transactions, leases and watches.
//!
//! Each contender has a key `NAME/LEASE`, and the oldest key holds the lock or leads. etcd's client
//! libraries use the same keys, so their locks and these exclude each other. `quorate lock` has
//! other keys.

use quorate_etcd::Error;
use quorate_etcd::messages::{
    DeleteRangeRequest, LockRequest, LockResponse, UnlockRequest, UnlockResponse,
};

use super::call::Call;
use super::kv;

mod changes;
pub(super) mod elections;
mod queue;
mod requests;

/// Waits for a lock. Dropping the future gives up the place in the queue.
pub(super) async fn lock(call: &Call, request: LockRequest) -> Result<LockResponse, Error> {
    let first = queue::wait(call, request.name, request.lease, None).await?;
    Ok(LockResponse { header: first.header, key: first.leader.unwrap_or_default().key })
}

pub(super) async fn unlock(call: &Call, request: UnlockRequest) -> Result<UnlockResponse, Error> {
    let delete = DeleteRangeRequest { key: request.key, ..DeleteRangeRequest::default() };
    Ok(UnlockResponse { header: kv::delete_range(call, delete).await?.header })
}

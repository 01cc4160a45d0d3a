//! The calls of etcd's Lease service.

use quorate_protocol::wire::client::{ErrorCode, Lease, OpResult, Success};
use quorate_state::kv::{ReadOp, WriteOp, drawn};

use crate::errors::{Code, Error};
use crate::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, ResponseHeader,
};
use crate::store::{Store, mismatch, write};

/// The memory that listing a lease takes, while the list is sorted.
const LISTED_BYTES: usize = 32;

/// etcd raises a shorter time to live to this one.
pub(crate) const MIN_TTL_SECONDS: i64 = 2;

/// etcd refuses a longer time to live.
pub(crate) const MAX_TTL_SECONDS: i64 = 9_000_000_000;

/// Creates a lease.
///
/// # Errors
/// If the id is negative or in use, the time is too long, or the store fails.
pub async fn grant(
    store: &impl Store,
    request: LeaseGrantRequest,
) -> Result<LeaseGrantResponse, Error> {
    if request.ttl > MAX_TTL_SECONDS {
        return Err(Error::LEASE_TTL_TOO_LARGE);
    }
    let lease = match u64::try_from(request.id) {
        Ok(0) => drawn(store.random()),
        Ok(id) => id,
        Err(_) => return Err(Error::new(Code::InvalidArgument, "a lease ID must not be negative")),
    };
    let ttl_ms = request.ttl.max(MIN_TTL_SECONDS).cast_unsigned() * 1000;
    match write(store, WriteOp::GrantLease { lease, ttl_ms }).await? {
        Ok(Success::Lease(granted)) if request.id == 0 || granted.lease == lease => {
            Ok(LeaseGrantResponse {
                header: Some(ResponseHeader::at(store.revision())),
                id: granted.lease.cast_signed(),
                ttl: granted_seconds(&granted),
                error: String::new(),
            })
        }
        Ok(_) => Err(mismatch()),
        Err(failure) if failure.code == ErrorCode::BadRequest => Err(Error::LEASE_EXISTS),
        Err(failure) => Err(failure.into()),
    }
}

/// Ends a lease and deletes its keys.
///
/// # Errors
/// If the lease does not exist, or the store fails.
pub async fn revoke(
    store: &impl Store,
    request: LeaseRevokeRequest,
) -> Result<LeaseRevokeResponse, Error> {
    let op = WriteOp::RevokeLease { lease: request.id.cast_unsigned() };
    let Success::Delete { revision, .. } = write(store, op).await?? else { return Err(mismatch()) };
    Ok(LeaseRevokeResponse { header: Some(ResponseHeader::at(revision)) })
}

/// Describes a lease. One that does not exist has a time to live of -1.
///
/// # Errors
/// If the store fails.
pub async fn time_to_live(
    store: &impl Store,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, Error> {
    let id = request.id;
    let number = id.cast_unsigned();
    let op = if request.keys { ReadOp::Lease(number, true) } else { ReadOp::LeaseTime(number) };
    let result = store.read(op).await?;
    let header = Some(ResponseHeader::at(store.revision()));
    let Some(lease) = existing(result)? else {
        return Ok(LeaseTimeToLiveResponse { header, id, ttl: -1, ..Default::default() });
    };
    // Here a lease starts to run at the clock's next advance. In etcd it starts at once, and the
    // remaining time is rounded down. So never report the full time: etcd's clients never see it.
    let left_ms = lease.left_ms.unwrap_or(0).min(lease.ttl_ms.saturating_sub(1));
    Ok(LeaseTimeToLiveResponse {
        header,
        id,
        ttl: (left_ms / 1000).cast_signed(),
        granted_ttl: granted_seconds(&lease),
        keys: lease.keys.unwrap_or_default(),
    })
}

/// Lists all leases, in the order in which they would expire.
///
/// # Errors
/// If the store fails.
pub async fn leases(
    store: &impl Store,
    _request: LeaseLeasesRequest,
) -> Result<LeaseLeasesResponse, Error> {
    // Reading the empty page after the last lease checks the client's rights.
    store.read(ReadOp::Leases(u64::MAX)).await??;
    // The wait for room may be long, so it keeps no copy of the state.
    let count = store.state().await?.lease_times().count();
    store.admit_response(count * LISTED_BYTES).await?;
    let all = store.state().await?.leases_by_expiry();
    let leases = all.into_iter().map(|id| LeaseStatus { id: id.cast_signed() }).collect();
    Ok(LeaseLeasesResponse { header: Some(ResponseHeader::at(store.revision())), leases })
}

/// Translates the result of a renewal. A lease that does not exist has a time to live of 0.
///
/// # Errors
/// If the renewal failed for another reason.
pub fn renewed(id: i64, revision: u64, result: OpResult) -> Result<LeaseKeepAliveResponse, Error> {
    let ttl = existing(result)?.as_ref().map_or(0, granted_seconds);
    Ok(LeaseKeepAliveResponse { header: Some(ResponseHeader::at(revision)), id, ttl })
}

pub(crate) fn existing(result: OpResult) -> Result<Option<Lease>, Error> {
    match result {
        Ok(Success::Lease(lease)) => Ok(Some(lease)),
        Ok(_) => Err(mismatch()),
        Err(failure) if failure.code == ErrorCode::NotFound => Ok(None),
        Err(failure) => Err(failure.into()),
    }
}

/// A native client may grant less than a second, but 0 would mean that the lease has ended.
fn granted_seconds(lease: &Lease) -> i64 {
    (lease.ttl_ms / 1000).max(1).cast_signed()
}

//! The calls on leases.

use quorate_actors::forward;
use quorate_core::kv::ReadOp;
use quorate_core::wire::client::{ErrorCode, Failure, LeaseOp, Op, OpResult, Success};
use quorate_etcd::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use quorate_etcd::{Error, lease};

use super::Call;

pub(super) async fn grant(
    call: &Call,
    request: LeaseGrantRequest,
) -> Result<LeaseGrantResponse, Error> {
    Ok(call.with_header(lease::grant(call, request).await?))
}

pub(super) async fn revoke(
    call: &Call,
    request: LeaseRevokeRequest,
) -> Result<LeaseRevokeResponse, Error> {
    Ok(call.with_header(lease::revoke(call, request).await?))
}

pub(super) async fn time_to_live(
    call: &Call,
    request: LeaseTimeToLiveRequest,
) -> Result<LeaseTimeToLiveResponse, Error> {
    Ok(call.with_header(lease::time_to_live(call, request).await?))
}

pub(super) async fn list(
    call: &Call,
    request: LeaseLeasesRequest,
) -> Result<LeaseLeasesResponse, Error> {
    Ok(call.with_header(lease::leases(call, request).await?))
}

/// Answers one message of a keep-alive stream.
pub(super) async fn keep_alive(
    call: &Call,
    request: LeaseKeepAliveRequest,
) -> Result<LeaseKeepAliveResponse, Error> {
    let timer = call.shared().metrics.requests.start("lease_keep_alive");
    let result = renew(call, request.id.cast_unsigned()).await;
    timer.finish(result.as_ref().err().map(|failure| failure.code));
    let revision = call.revision().await?;
    Ok(call.with_header(lease::renewed(request.id, revision, result)?))
}

/// Renews a lease, unless it has keys outside the caller's rights.
async fn renew(call: &Call, lease: u64) -> OpResult {
    let op = Op::Lease(LeaseOp::KeepAlive(lease));
    // A limited caller catches up by reading the lease's keys.
    if !call.rights()?.is_limited() {
        call.confirm_login().await?;
    }
    call.may(&op).await?;
    let is_limited = call.rights()?.is_limited();
    if is_limited
        && let Success::Lease(mut found) = call.api.read(ReadOp::Lease(lease, true)).await?
        && !call.rights()?.restrict(&mut found)
    {
        let text = format!("lease {lease} has keys that are not your token's");
        return Err(Failure::new(ErrorCode::PermissionDenied, text));
    }
    call.shared().execute(forward::Call::Renew { lease }).await.result
}

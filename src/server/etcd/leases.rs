//! The calls on leases.

use std::rc::Rc;

use futures_util::{FutureExt, StreamExt};
use quorate_actors::budget::{Purpose, ROOM_INTERVAL};
use quorate_actors::runtime::tasks;
use quorate_etcd::messages::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use quorate_etcd::{Error, lease};
use quorate_protocol::wire::client::ErrorCode;

use super::Call;
use super::encoding::{Encoding, Messages};
use super::outgoing::{self, Responses};
use super::streams::{Source, supervised};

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
    let (id, wants_keys) = (request.id.cast_unsigned(), request.keys);
    let response = lease::time_to_live(call, request).await?;
    if wants_keys
        && response.ttl >= 0
        && let Err(failure) = call.client.may_list_keys_of(id).await
        && failure.code != ErrorCode::NotFound
    {
        return Err(call.error(failure));
    }
    Ok(call.with_header(response))
}

pub(super) async fn list(
    call: &Call,
    request: LeaseLeasesRequest,
) -> Result<LeaseLeasesResponse, Error> {
    Ok(call.with_header(lease::leases(call, request).await?))
}

/// Answers one message of a keep-alive stream.
async fn renew(
    call: &Call,
    request: LeaseKeepAliveRequest,
) -> Result<LeaseKeepAliveResponse, Error> {
    let timer = call.gateway().metrics.requests.start("lease_keep_alive");
    let result = call.client.renew(request.id.cast_unsigned()).await;
    timer.finish(result.as_ref().err().map(|failure| failure.code));
    let revision = call.gateway().revision().await?;
    Ok(call.with_header(lease::renewed(request.id, revision, result)?))
}

/// The most renewals of one stream in progress. A renewal waits for a commit, and
/// Go's client renews all leases of a program on one stream.
const RENEWALS: usize = 1_024;
/// A stream may have this many renewals in progress however short memory is.
const LEAST_RENEWALS: usize = 16;
/// The memory of a renewal whose response waits for the client.
const RENEWAL_BYTES: u64 = 768;

/// Answers each request in order, and ends when the requests end. While the node has too many
/// renewals in progress, or the connection has no room for more, no further request is read.
pub(super) fn keep_alive(call: Call, encoding: Encoding, requests: Messages) -> Responses {
    let renewing = Rc::new(call.clone());
    let admitted = requests.then(move |request| {
        let call = Rc::clone(&renewing);
        async move {
            let request = encoding.decode(request?)?;
            let account = call.client.account();
            // Each renewal keeps the call until its response is taken.
            while Rc::strong_count(&call) > LEAST_RENEWALS
                && !account.has_room_for(Purpose::Requests)
            {
                tokio::time::sleep(ROOM_INTERVAL).await;
            }
            let turn = call.gateway().budgets.renewals.take(call.client.owner(), 1);
            let turn = call.client.waiting(turn).await?;
            Ok::<_, Error>((request, turn, account.charge(Purpose::Requests, RENEWAL_BYTES), call))
        }
    });
    // Each renewal runs in its own task, so it releases its turn even if the client reads no
    // response.
    let renewals = admitted.map(move |admitted| {
        let renewal = tasks::spawn(async move {
            let (request, _turn, memory, call) = admitted?;
            let renewed = renew(&call, request).await?;
            Ok((outgoing::whole(&call, encoding, &renewed), memory, call))
        });
        renewal.map(|renewed| renewed.unwrap_or(Err(Error::STOPPED)).map(|(answer, ..)| answer))
    });
    supervised(call, Source::Leader, renewals.buffered(RENEWALS).boxed_local())
}

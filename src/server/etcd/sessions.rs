//! The service `quorate.Session`, which gives a gRPC client the session for its `Idempotency-Key`.
//!
//! Its companion `quorate.Retry` is etcd's writes, locks and elections under other paths. etcd and its
//! gRPC proxy would drop the key and execute a write without recording it, but they refuse these
//! paths. So an attempt that is sent there is never executed without its key.

use quorate_etcd::messages::{Empty, Session, SessionRequest};
use quorate_etcd::{Code, Error};
use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::ErrorCode;

use super::Call;

pub(super) async fn open(call: &Call, _: Empty) -> Result<Session, Error> {
    let gateway = call.gateway();
    match call.client.open_session().await {
        Ok(id) => Ok(Session {
            id: id.get(),
            ttl_ms: gateway.limits.session_ttl_ms,
            window: gateway.limits.window,
        }),
        // etcd's `too many requests` would hide that the cluster has too many sessions.
        Err(failure) if failure.code == ErrorCode::Overloaded => {
            Err(Error::new(Code::ResourceExhausted, failure.message))
        }
        Err(failure) => Err(call.error(failure)),
    }
}

pub(super) async fn renew(call: &Call, request: SessionRequest) -> Result<Empty, Error> {
    call.client.renew_session(id_of(request)?).await.map_err(|failure| call.error(failure))?;
    Ok(Empty {})
}

/// Closing a missing session succeeds, so the call can be repeated.
pub(super) async fn close(call: &Call, request: SessionRequest) -> Result<Empty, Error> {
    call.client.close_session(id_of(request)?).await.map_err(|failure| call.error(failure))?;
    Ok(Empty {})
}

fn id_of(request: SessionRequest) -> Result<SessionId, Error> {
    let missing = || Error::new(Code::InvalidArgument, "quorate: the session's id is not provided");
    SessionId::new(request.id).ok_or_else(missing)
}

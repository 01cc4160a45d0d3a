//! The lease that a write with `ttl_ms` gets.

use actix_http::RequestHead;
use quorate_actors::gateway::{Client, WriteId};
use quorate_actors::node_status::level_exchange;
use quorate_protocol::wire::client::{ErrorCode, Failure, LeaseOp};
use quorate_state::kv::{WriteOp, is_reused_id, lease_of_attempt};

use super::idempotency::{IdempotencyKey, bytes_for};
use super::params::{bad_request, idempotency};

/// How many numbers are tried. An earlier attempt under the same key may have drawn the same one.
const DRAWS: usize = 8;

/// Grants a lease for a write with `ttl_ms`, unless the write would be refused. Each attempt gets a
/// new lease, so that the key gets its full time to live.
pub(super) async fn grant(
    client: &Client,
    request: &RequestHead,
    write: &WriteOp,
    ttl_ms: u64,
) -> Result<u64, Failure> {
    client.check_write(write).await?;
    LeaseOp::check_ttl(ttl_ms).map_err(bad_request)?;
    let key = idempotency(request.headers())?;
    for _ in 0..DRAWS {
        let lease = lease_for(key, ttl_ms);
        match client.write(WriteOp::GrantLease { lease, ttl_ms }, WriteId::default()).await {
            Err(failure) if failure.code == ErrorCode::BadRequest => {}
            result => return result.map(|_| lease),
        }
    }
    let text = "too many attempts under this `Idempotency-Key`: retry after its `ttl_ms`";
    Err(Failure::new(ErrorCode::Overloaded, text))
}

/// Makes the lease of a write with `ttl_ms` end when its key is gone, or at once if that write was
/// not executed. If this fails, the lease just expires.
pub(super) async fn give_up(client: &Client, lease: u64, failure: Option<&Failure>) {
    use ErrorCode::{BadRequest, SessionExpired, StaleRequest, TooLarge};
    let op = match failure.map(|failure| failure.code) {
        Some(_) if failure.is_some_and(|it| it.is_out_of_space()) => {
            WriteOp::EndLeaseWhenEmpty { lease }
        }
        Some(_) if failure.is_some_and(is_reused_id) => WriteOp::RevokeLease { lease },
        None | Some(BadRequest | SessionExpired | StaleRequest | TooLarge) => {
            WriteOp::EndLeaseWhenEmpty { lease }
        }
        // The first write may still be executed, or the cluster would refuse this write too.
        Some(_) => return,
    };
    drop(client.write(op, WriteId::default()).await);
}

/// A lease number derived from the `Idempotency-Key` and the time to live, so that the session
/// recognizes a repeated write.
pub(super) fn lease_for(key: Option<IdempotencyKey>, ttl_ms: u64) -> u64 {
    let Some(key) = key else { return level_exchange::draw() };
    let bits = bytes_for(key).first_chunk().copied().map_or(0, u64::from_le_bytes);
    // The lease number ignores the lowest and the highest twelve bits, so `ttl_ms` is shifted.
    lease_of_attempt(bits ^ (ttl_ms << 12), level_exchange::draw())
}

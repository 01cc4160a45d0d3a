//! The lease that a put with `ttl_ms` gets for itself.

use actix_http::RequestHead;
use quorate_actors::view::levels;
use quorate_core::kv::{Command, WriteOp, lease_of_attempt};
use quorate_core::wire::client::{ErrorCode, Failure, LeaseOp, Op, OpResult};

use super::idempotency::bytes_for;
use super::params::{bad_request, idempotency};
use super::{Permit, Web};

/// How many numbers are tried. An earlier attempt under the same key may have drawn the same one.
const DRAWS: usize = 8;

impl Web {
    /// Grants a new lease for each attempt, so that the key gets its full time. If the write then
    /// fails or is a repeat, the unused lease simply expires.
    pub(super) async fn grant(
        &self,
        permit: &Permit<'_>,
        request: &RequestHead,
        ttl_ms: u64,
    ) -> Result<u64, Failure> {
        LeaseOp::check_ttl(ttl_ms).map_err(bad_request)?;
        let key = idempotency(request.headers())?;
        let op = Op::Lease(LeaseOp::Grant { lease: 0, ttl_ms });
        levels::too_new(&op, &self.shared.view).map_or(Ok(()), Err)?;
        for _ in 0..DRAWS {
            let lease = if key == (0, 0) { levels::draw() } else { lease_for(key, ttl_ms) };
            match self.execute_once(permit, WriteOp::GrantLease { lease, ttl_ms }).await {
                Err(failure) if failure.code == ErrorCode::BadRequest => {}
                result => return result.map(|_| lease),
            }
        }
        let text = "too many attempts under this `Idempotency-Key`: retry after its `ttl_ms`";
        Err(Failure::new(ErrorCode::Overloaded, text))
    }

    /// Takes back the lease of a put that was refused. If that fails, the lease expires.
    pub(super) async fn revoke(&self, permit: &Permit<'_>, lease: u64) {
        drop(self.execute_once(permit, WriteOp::RevokeLease { lease }).await);
    }

    async fn execute_once(&self, permit: &Permit<'_>, op: WriteOp) -> OpResult {
        let value_bytes = self.shared.limits.value_bytes;
        let command = Command::Write { session: 0, id: 0, acked: 0, value_bytes, op };
        self.propose(permit, &command).await?.result
    }
}

/// A lease by which a session recognizes the repeat of a put with this key and time to live.
fn lease_for(key: (u64, u64), ttl_ms: u64) -> u64 {
    let bits = bytes_for(key).first_chunk().copied().map_or(0, u64::from_le_bytes);
    // The lowest twelve bits are not used, and neither are the highest.
    lease_of_attempt(bits ^ (ttl_ms << 12), levels::draw())
}

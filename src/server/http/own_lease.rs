//! A write with `ttl_ms` during a rolling upgrade, while a member cannot read that as one log entry.
//! It takes three: the grant of a lease, the write on it, and the mark that ends the lease with its key.

use actix_http::RequestHead;
use bytes::Bytes;
use quorate_actors::gateway::{Client, WriteId};
use quorate_actors::node_status::level_exchange;
use quorate_core::gateway::is_lack_of_space_or_level;
use quorate_protocol::wire::client::{
    Compare, ErrorCode, Expiring, Failure, Increment, LeaseOp, Op, Put, Relation, Target,
    Transaction,
};
use quorate_state::kv::{WriteOp, is_reused_id, lease_of_attempt};

use super::Web;
use super::conditional_writes::{Guarded, unwrap};
use super::idempotency::{IdempotencyKey, bytes_for};
use super::params::{Params, bad_request, idempotency};
use super::writes::as_write;

/// How many numbers are tried. An earlier attempt under the same key may have drawn the same one.
const DRAWS: usize = 8;

/// A request's put or increment, and its time to live.
pub(super) struct OnOwnLease<'a> {
    pub(super) web: &'a Web,
    pub(super) client: &'a Client,
    pub(super) request: &'a RequestHead,
    pub(super) params: &'a Params,
    pub(super) key: &'a Bytes,
    pub(super) write: Expiring,
    pub(super) ttl_ms: u64,
}

impl OnOwnLease<'_> {
    /// A retry gets its first reply even if no lease can be granted now.
    pub(super) async fn execute(&self) -> Result<Guarded, Failure> {
        let Self { web, client, request, params, key, ttl_ms, .. } = *self;
        match grant(client, request, &as_write(&self.on(u64::MAX))?, ttl_ms).await {
            Ok(lease) => {
                let outcome = web.write(client, request, params, key, self.on(lease)).await;
                give_up(client, lease, outcome.as_ref().err()).await;
                outcome
            }
            Err(refusal) if is_lack_of_space_or_level(&refusal) => {
                let (op, id) = self.as_first_attempt().await?;
                client.first_reply(op, id, refusal).await.map(unwrap)
            }
            Err(failure) => Err(failure),
        }
    }

    /// The reply to an earlier attempt that was made in this way.
    pub(super) async fn kept_reply(&self) -> Result<Option<Guarded>, Failure> {
        let (op, id) = self.as_first_attempt().await?;
        Ok(self.client.kept_reply(&op, id).await?.transpose()?.map(unwrap))
    }

    async fn as_first_attempt(&self) -> Result<(WriteOp, WriteId), Failure> {
        let Self { web, client, request, params, key, ttl_ms, .. } = *self;
        let lease = lease_for(idempotency(request.headers())?, ttl_ms);
        web.guarded(client, request, params, key, self.on(lease)).await
    }

    fn on(&self, lease: u64) -> Op {
        match self.write.clone() {
            Expiring::Put(put) => Op::Put(Put { lease, ..put }),
            Expiring::Increment(increment) => creating_on(lease, increment),
            Expiring::CompareAndSwap(_) => unreachable!("HTTP puts its conditions around a put"),
        }
    }
}

/// Creates a missing counter on the lease, and then increments it. A counter keeps its lease.
fn creating_on(lease: u64, increment: Increment) -> Op {
    let key = &increment.key;
    let is_absent =
        Compare { key: key.clone(), relation: Relation::Equal, target: Target::Version(0) };
    let create = Op::Put(Put { key: key.clone(), value: "0".into(), lease, ..Put::default() });
    let count = Op::Increment(increment);
    let success = vec![create, count.clone()];
    Op::Transaction(Transaction { compare: vec![is_absent], success, failure: vec![count] })
}

/// Grants a lease for a write with `ttl_ms`, unless the write would be refused. Each attempt gets a
/// new lease, so that the key gets its full time to live.
async fn grant(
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
async fn give_up(client: &Client, lease: u64, failure: Option<&Failure>) {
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
fn lease_for(key: Option<IdempotencyKey>, ttl_ms: u64) -> u64 {
    let Some(key) = key else { return level_exchange::draw() };
    let bits = bytes_for(key).first_chunk().copied().map_or(0, u64::from_le_bytes);
    // The lease number ignores the lowest and the highest twelve bits, so `ttl_ms` is shifted.
    lease_of_attempt(bits ^ (ttl_ms << 12), level_exchange::draw())
}

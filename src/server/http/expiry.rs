//! Expiry over HTTP: writes with `ttl_ms`, the time that a key has left, and extending it.

use actix_http::{Payload, RequestHead};
use actix_web::HttpResponse;
use bytes::Bytes;
use quorate_actors::gateway::{Client, unexpected};
use quorate_protocol::wire::client::{ErrorCode, Expiring, Failure, Op, Success};
use quorate_state::kv::{ReadOp, is_reused_id};
use serde_json::json;

use super::body::no_body;
use super::conditional_writes::Guarded;
use super::own_lease::OnOwnLease;
use super::params::Params;
use super::writes::{EMPTY, IF_MOD_REVISION, refused};
use super::{Answer, Head, Web};

pub(super) async fn ttl_of_key(request: &Head<'_>, web: &Web, body: Payload) -> Answer {
    let client = web.client(request).await?;
    no_body(body).await?;
    Params::of(request, &["op"])?;
    let Success::Lease(lease) = client.read(ReadOp::Ttl(web.key(request, EMPTY)?)).await? else {
        return Err(unexpected());
    };
    let ttl_ms = lease.left_ms.and(Some(lease.ttl_ms));
    Ok(HttpResponse::Ok().json(json!({"left_ms": lease.left_ms, "ttl_ms": ttl_ms})))
}

pub(super) async fn touch_key(request: &Head<'_>, web: &Web, body: Payload) -> Answer {
    let client = web.client(request).await?;
    no_body(body).await?;
    let params = Params::of(request, &["op", "ttl_ms", IF_MOD_REVISION])?;
    let key = web.key(request, EMPTY)?;
    let touch = Op::Touch { key: key.clone(), ttl_ms: params.number("ttl_ms")? };
    match web.write(&client, request, &params, &key, touch).await? {
        Guarded::Done(Success::Put { revision, index, .. }) => {
            Ok(HttpResponse::Ok().json(json!({"revision": revision, "index": index})))
        }
        other => refused(request, &other),
    }
}

impl Web {
    /// Like [`Self::write`], for a key that expires after `ttl_ms`.
    pub(super) async fn write_expiring(
        &self,
        client: &Client,
        request: &RequestHead,
        params: &Params,
        key: &Bytes,
        (write, ttl_ms): (Expiring, u64),
    ) -> Result<Guarded, Failure> {
        let op = Op::Expiring { write: write.clone(), ttl_ms };
        let in_steps = OnOwnLease { web: self, client, request, params, key, write, ttl_ms };
        match self.write(client, request, params, key, op).await {
            Err(failure) if failure.code == ErrorCode::Unsupported => in_steps.execute().await,
            // The first attempt may have been made in steps.
            Err(failure) if is_reused_id(&failure) => in_steps.kept_reply().await?.ok_or(failure),
            outcome => outcome,
        }
    }
}

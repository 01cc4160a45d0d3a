//! Expiry over HTTP: the time that a key has left, and extending it.

use actix_http::Payload;
use actix_web::HttpResponse;
use quorate_actors::gateway::unexpected;
use quorate_protocol::wire::client::{Op, Success};
use quorate_state::kv::ReadOp;
use serde_json::json;

use super::body::no_body;
use super::conditional_writes::Guarded;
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

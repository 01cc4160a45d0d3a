//! Increments over HTTP. With `ttl_ms`, a counter that does not expire yet gets that time.

use actix_http::Payload;
use actix_web::HttpResponse;
use quorate_protocol::wire::client::{Expiring, Increment, Op, Success};
use serde_json::json;

use super::body::no_body;
use super::conditional_writes::Guarded;
use super::params::Params;
use super::writes::{EMPTY, IF_MOD_REVISION, refused};
use super::{Answer, Head, Web};

pub(super) async fn increment_key(request: &Head<'_>, web: &Web, body: Payload) -> Answer {
    let client = web.client(request).await?;
    no_body(body).await?;
    let params = Params::of(request, &["op", "by", "ttl_ms", IF_MOD_REVISION])?;
    let key = web.key(request, EMPTY)?;
    let increment = Increment { key: key.clone(), by: params.signed("by")?.unwrap_or(1) };
    let op = match params.number("ttl_ms")? {
        Some(ttl_ms) => Op::Expiring { write: Expiring::Increment(increment), ttl_ms },
        None => Op::Increment(increment),
    };
    let outcome = web.write(&client, request, &params, &key, op).await?;
    let Guarded::Done(Success::Increment { revision, index, number }) = &outcome else {
        return refused(request, &outcome);
    };
    Ok(HttpResponse::Ok().json(json!({"revision": revision, "index": index, "number": number})))
}

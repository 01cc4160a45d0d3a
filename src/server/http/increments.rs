//! Increments over HTTP. With `ttl_ms`, a counter expires that long after it was created.

use actix_http::Payload;
use actix_web::HttpResponse;
use quorate_protocol::wire::client::{
    Compare, Increment, Op, Put, Relation, Success, Target, Transaction,
};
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
    let outcome = match params.number("ttl_ms")? {
        Some(ttl_ms) => {
            let count = |lease| creating_on(lease, &increment);
            web.write_expiring(&client, request, &params, &key, ttl_ms, count).await?
        }
        None => web.write(&client, request, &params, &key, Op::Increment(increment)).await?,
    };
    let last = match &outcome {
        Guarded::Done(Success::Transaction { results, .. }) => results.last(),
        Guarded::Done(only) => Some(only),
        Guarded::Refused { .. } => None,
    };
    let Some(Success::Increment { revision, index, number }) = last else {
        return refused(request, &outcome);
    };
    Ok(HttpResponse::Ok().json(json!({"revision": revision, "index": index, "number": number})))
}

/// Creates a missing counter on the lease, and then increments it. A counter keeps its lease.
fn creating_on(lease: u64, increment: &Increment) -> Op {
    let key = &increment.key;
    let is_absent =
        Compare { key: key.clone(), relation: Relation::Equal, target: Target::Version(0) };
    let create = Op::Put(Put { key: key.clone(), value: "0".into(), lease, ..Put::default() });
    let count = Op::Increment(increment.clone());
    let success = vec![create, count.clone()];
    Op::Transaction(Transaction { compare: vec![is_absent], success, failure: vec![count] })
}

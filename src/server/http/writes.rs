//! Writes over HTTP: put, append, delete, and what they share with increments. Each may have a
//! condition.

use actix_http::{Payload, RequestHead};
use actix_web::http::header::{
    ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_RANGE, CONTENT_TYPE, ETAG, HeaderValue,
    IF_UNMODIFIED_SINCE,
};
use actix_web::{HttpRequest, HttpResponse, web};
use bytes::Bytes;
use quorate_actors::gateway::Client;
use quorate_core::gateway::Way;
use quorate_protocol::wire::client::{
    Append, Delete, ErrorCode, Expiring, Failure, Op, Put, Success,
};
use quorate_state::kv::WriteOp;
use serde::Serialize;
use serde_json::json;

use super::body::no_body;
use super::conditional_writes::{Guarded, Revisions, unwrap};
use super::etags::{Conditions, entry_tag};
use super::expiry::touch_key;
use super::idempotency::write_id;
use super::increments::increment_key;
use super::params::{Params, acked, bad_request, idempotency};
use super::{Answer, Head, Web, respond};

/// The query parameter that makes a write conditional.
pub(super) const IF_MOD_REVISION: &str = "if_mod_revision";

pub(super) const EMPTY: &str = "; it must have at least 1 byte";

/// The body of a put's response. It needs fewer allocations than `json!`.
#[derive(Serialize)]
struct Written {
    index: u64,
    revision: u64,
}

pub(super) async fn put(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let head = Head::of(&request);
    let answer = put_key(&head, &web, body.into_inner());
    respond(web.gateway.metrics.measure("put", answer).await)
}

pub(super) async fn put_key(request: &Head<'_>, web: &Web, body: Payload) -> Answer {
    let client = web.client(request).await?;
    let value = web.body(&client, body).await?;
    let params = Params::of(request, &[IF_MOD_REVISION, "lease", "ttl_ms"])?;
    let key = web.key(request, EMPTY)?;
    let lease = params.number("lease")?;
    let ttl_ms = params.number("ttl_ms")?;
    if lease == Some(0) {
        return Err(bad_request("no lease has the number 0: leave `lease` out for a lasting key"));
    }
    if lease.is_some() && ttl_ms.is_some() {
        return Err(bad_request("`ttl_ms` creates its own lease: leave `lease` out"));
    }
    if let Some(refused) = encoded(request) {
        return Ok(refused);
    }
    let put = Put { key: key.clone(), value, lease: lease.unwrap_or(0), ..Put::default() };
    let op = match ttl_ms {
        Some(ttl_ms) => Op::Expiring { write: Expiring::Put(put), ttl_ms },
        None => Op::Put(put),
    };
    let outcome = web.write(&client, request, &params, &key, op).await?;
    if client.way() == Way::RelayedHttp {
        // The write is done, so a failure here must not be reported. Without the store id,
        // the `ETag` just matches nothing.
        drop(web.learn_store(&client).await);
    }
    match outcome {
        Guarded::Done(Success::Put { revision, index, .. }) => Ok(HttpResponse::Ok()
            .insert_header((ETAG, entry_tag(web.store(), revision)))
            .insert_header((CONTENT_TYPE, HeaderValue::from_static("application/json")))
            .json(Written { index, revision })),
        other => refused(request, &other),
    }
}

pub(super) async fn post(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let head = Head::of(&request);
    let answer = post_key(&head, &web, body.into_inner());
    respond(web.gateway.metrics.measure(post_name(request.head()), answer).await)
}

/// The name of a POST's operation in the metrics.
pub(super) fn post_name(request: &RequestHead) -> &'static str {
    let named = ["increment", "touch"].into_iter().find(|op| Params::has(request, "op", op));
    named.unwrap_or("append")
}

pub(super) async fn post_key(request: &Head<'_>, web: &Web, body: Payload) -> Answer {
    match post_name(request) {
        "increment" => return Box::pin(increment_key(request, web, body)).await,
        "touch" => return Box::pin(touch_key(request, web, body)).await,
        _ => {}
    }
    let client = web.client(request).await?;
    let value = web.body(&client, body).await?;
    let params = Params::of(request, &["op", IF_MOD_REVISION])?;
    if params.text("op").as_deref() != Some("append") {
        return Err(bad_request("POST needs ?op=append, increment or touch; use PUT to set a key"));
    }
    if let Some(refused) = encoded(request) {
        return Ok(refused);
    }
    let key = web.key(request, EMPTY)?;
    let op = Op::Append(Append { key: key.clone(), value });
    match web.write(&client, request, &params, &key, op).await? {
        Guarded::Done(Success::Append { revision, index, length }) => Ok(HttpResponse::Ok()
            .json(json!({"revision": revision, "index": index, "length": length}))),
        other => refused(request, &other),
    }
}

pub(super) async fn delete(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let head = Head::of(&request);
    let answer = delete_key(&head, &web, body.into_inner());
    respond(web.gateway.metrics.measure("delete", answer).await)
}

pub(super) async fn delete_key(request: &Head<'_>, web: &Web, body: Payload) -> Answer {
    let client = web.client(request).await?;
    no_body(body).await?;
    let params = Params::of(request, &[IF_MOD_REVISION])?;
    let key = web.key(request, EMPTY)?;
    let op = Op::Delete(Delete { key: key.clone(), return_previous: false });
    match web.write(&client, request, &params, &key, op).await? {
        Guarded::Done(Success::Delete { revision, index, deleted, .. }) => Ok(HttpResponse::Ok()
            .json(json!({"revision": revision, "index": index, "deleted": deleted}))),
        other => refused(request, &other),
    }
}

/// The response for a write that was not executed: either its condition was false, or another
/// request had already used its `Idempotency-Key`.
pub(super) fn refused(request: &RequestHead, outcome: &Guarded) -> Answer {
    let Guarded::Refused { revision, index, found } = outcome else {
        let key = idempotency(request.headers())?;
        let (session, id) = key.map_or((0, 0), |key| (key.session.get(), key.id));
        return Err(bad_request(format!(
            "`Idempotency-Key` {session}/{id} was already used for another request: this one was \
             not executed, and needs a new ID"
        )));
    };
    let text = format!("the key's mod_revision is {found}; nothing was changed");
    Ok(HttpResponse::PreconditionFailed().json(json!({
        "code": "condition_false", "message": text, "mod_revision": found,
        "revision": revision, "index": index,
    })))
}

/// Refuses a `Content-Encoding`. The value would be stored encoded and later served as if it were
/// plain (RFC 9110 §12.5.3, §15.5.16).
pub(super) fn encoded(request: &RequestHead) -> Option<HttpResponse> {
    let mut encodings = request.headers().get_all(CONTENT_ENCODING);
    let coding = encodings.find(|coding| !coding.as_bytes().eq_ignore_ascii_case(b"identity"))?;
    let text = format!("`Content-Encoding` {coding:?} is not understood: send the value as it is");
    Some(
        HttpResponse::UnsupportedMediaType()
            .insert_header((ACCEPT_ENCODING, "identity"))
            .json(json!({"code": "unsupported", "message": text})),
    )
}

pub(super) fn as_write(op: &Op) -> Result<WriteOp, Failure> {
    WriteOp::from_op(op).ok_or_else(|| Failure::new(ErrorCode::Internal, "not a write"))
}

impl Web {
    /// Executes a write to `key` if the request's conditions hold.
    pub(super) async fn write(
        &self,
        client: &Client,
        request: &RequestHead,
        params: &Params,
        key: &Bytes,
        op: Op,
    ) -> Result<Guarded, Failure> {
        let conditions = Conditions::of(request.headers())?;
        if conditions.name_tags() {
            self.learn_store(client).await?;
        }
        let revisions = self.revisions(request, params, &conditions)?;
        let idempotency_key = idempotency(request.headers())?;
        let op = as_write(&revisions.guard(key, op))?;
        let id = write_id(idempotency_key, acked(request.headers())?);
        client.write(op, id).await.map(unwrap)
    }

    /// Catches up with the leader if this node does not know the store id. After a restart,
    /// a node can pass a write on before it has applied the entry with that number.
    async fn learn_store(&self, client: &Client) -> Result<(), Failure> {
        let node_status = &self.node_status;
        if node_status.store().is_known() {
            return Ok(());
        }
        if !client.reaches_leader() {
            return Err(node_status.not_leader());
        }
        // Boxed, so that the future of every other write stays small.
        Box::pin(self.gateway.catch_up()).await.map(drop)
    }

    /// The revisions of the key at which the request allows the write.
    fn revisions(
        &self,
        request: &RequestHead,
        params: &Params,
        conditions: &Conditions,
    ) -> Result<Revisions, Failure> {
        let headers = request.headers();
        if headers.contains_key(CONTENT_RANGE) {
            return Err(bad_request(
                "a part of a value cannot be written: leave `Content-Range` out",
            ));
        }
        if headers.contains_key(IF_UNMODIFIED_SINCE) {
            let text = "keys have no modification dates: use `If-Match` or `if_mod_revision` \
                        instead of `If-Unmodified-Since`";
            return Err(bad_request(text));
        }
        let named = conditions.revisions(self.store());
        let numbered = params.number(IF_MOD_REVISION)?;
        let all = numbered.map_or(Revisions::any(), |revision| Revisions::only([revision]));
        let revisions = all.and(named);
        let most = self.gateway.limits.txn_ops;
        if revisions.len() as u64 > most {
            return Err(bad_request(format!("a condition may name {most} tags at most")));
        }
        Ok(revisions)
    }
}

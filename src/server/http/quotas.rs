//! Sets, removes and lists the quotas of prefixes.

use actix_web::http::Method;
use actix_web::{HttpRequest, HttpResponse, Resource, web};
use quorate_actors::gateway::Asker;
use quorate_protocol::wire::client::rights::Need;
use quorate_protocol::wire::client::{Failure, KeyRange};
use quorate_state::kv::{StateMachine, WriteOp};
use serde_json::{Value, json};

use super::body::no_body;
use super::etags::unconditional;
use super::idempotency::write_id;
use super::params::{Params, acked, bad_request, idempotency};
use super::usage_queries::{marked, serve, with_bytes};
use super::{Head, Web, at, respond};

pub(super) fn route() -> Resource {
    let quotas = at("/v1/quotas", "GET, HEAD, PUT, DELETE, OPTIONS");
    quotas.get(|request, web, body| serve(request, web, body, &[], list)).put(change).delete(change)
}

/// The quotas of the prefixes whose keys the caller may all read.
#[expect(clippy::unnecessary_wraps, reason = "every survey has this form")]
fn list(state: &StateMachine, asker: &Asker, _: &Params) -> Result<Value, Failure> {
    let rights = &asker.rights;
    let all = state.quotas();
    let shown =
        all.filter(|(prefix, _)| rights.meets(&Need::Read(KeyRange::Prefix((*prefix).clone()))));
    let rows = shown.map(|(prefix, quota)| {
        let row = json!({"size_bytes": quota.size_bytes, "quota_bytes": quota.quota_bytes});
        with_bytes(row, &[("prefix", prefix)])
    });
    let answer = json!({"revision": state.revision(), "quotas": rows.collect::<Value>()});
    Ok(marked(answer, rights, KeyRange::all()))
}

async fn change(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        let client = web.client(&Head::of(&request)).await?;
        no_body(body.into_inner()).await?;
        unconditional(request.headers())?;
        let removes = request.method() == Method::DELETE;
        let known: &[&str] = if removes { &["prefix"] } else { &["prefix", "bytes"] };
        let params = Params::of(request.head(), known)?;
        let prefix =
            params.bytes("prefix").ok_or_else(|| bad_request("this request needs `prefix`"))?;
        let bytes = params.number("bytes")?.unwrap_or(0);
        if !removes && bytes == 0 {
            return Err(bad_request("this request needs `bytes`, above 0; DELETE removes a quota"));
        }
        let id = write_id(idempotency(request.headers())?, acked(request.headers())?);
        client.write(WriteOp::SetQuota { prefix: prefix.clone(), bytes }, id).await?;
        let row = json!({"quota_bytes": (!removes).then_some(bytes)});
        Ok(HttpResponse::Ok().json(with_bytes(row, &[("prefix", &prefix)])))
    };
    respond(answer.await)
}

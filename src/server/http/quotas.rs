//! Sets, removes and lists the quotas of prefixes.

use actix_web::http::Method;
use actix_web::{HttpRequest, HttpResponse, Resource, web};
use quorate_actors::gateway::Asker;
use quorate_protocol::wire::client::rights::Need;
use quorate_protocol::wire::client::{Failure, KeyRange};
use quorate_state::kv::{StateMachine, WriteOp};

use super::body::no_body;
use super::etags::unconditional;
use super::idempotency::write_id;
use super::params::{Params, acked, bad_request, idempotency};
use super::report::{Report, send};
use super::usage_queries::{mark, serve, skipped};
use super::{Head, Web, at, respond};

pub(super) fn route() -> Resource {
    let quotas = at("/v1/quotas", "GET, HEAD, PUT, DELETE, OPTIONS");
    quotas
        .get(|request, web, body| serve(request, web, body, &["skip"], list))
        .put(change)
        .delete(change)
}

/// The quotas of the prefixes whose keys the caller may all read.
fn list(
    state: &StateMachine,
    asker: &Asker,
    params: &Params,
    out: &mut Report,
) -> Result<(), Failure> {
    let may_read = |prefix| asker.rights.meets(&Need::Read(KeyRange::Prefix(prefix)));
    let shown = || state.quotas().filter(|(prefix, _)| may_read((*prefix).clone()));
    let skip = skipped(params)?;
    out.field("revision", state.revision());
    let listed = out.list("quotas", shown().skip(skip), |out, (prefix, quota)| {
        out.object(|out| {
            out.bytes("prefix", prefix);
            out.field("size_bytes", quota.used_bytes());
            out.field("quota_bytes", quota.quota_bytes);
        });
    });
    out.rest(skip + listed, shown().count());
    mark(out, asker, KeyRange::all());
    Ok(())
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
        let json = Report::of(|out| {
            out.bytes("prefix", &prefix);
            out.field("quota_bytes", (!removes).then_some(bytes));
            Ok::<_, Failure>(())
        });
        Ok(send(&client, json?))
    };
    respond(answer.await)
}

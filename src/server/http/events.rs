//! What an operator asks after an incident: the event log, the time, and who holds a lease.

use actix_web::{HttpRequest, HttpResponse, Resource, web};
use quorate_actors::monitoring::client_stats::Scope;
use quorate_protocol::wire::client::{Failure, Op};
use serde_json::json;

use super::body::no_body;
use super::params::{Params, bad_request};
use super::report::{Report, send, short_report};
use super::{Head, READ, Web, at, respond};

/// The longest description of a rollback, in bytes.
const TEXT_BYTES: usize = 400;

/// The routes. They answer above the connection limit, which is when an operator needs them.
pub(crate) fn routes() -> [Resource; 4] {
    [
        at("/v1/events", READ).get(events),
        at("/v1/events/rollback", "PUT, OPTIONS").put(rollback),
        at("/v1/holders", READ).get(holders),
        at("/v1/time", READ).get(time),
    ]
}

async fn events(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        let since_ms = Params::of(request.head(), &["since_ms"])?.number("since_ms")?;
        no_body(body.into_inner()).await?;
        let client = web.client(&Head::of(&request)).await?;
        let scope = client.scope().await?;
        // The other nodes may take a while to answer.
        client.release_slot();
        short_report(&client, &web.collector.events(since_ms.unwrap_or(0), scope).await?)
    };
    respond(answer.await)
}

/// Records a rollback in the audit log. It consists of ordinary writes, so the node learns of it
/// only through this request.
async fn rollback(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        let params = Params::of(request.head(), &["prefix", "text"])?;
        let text = params.text("text").filter(|text| text.len() <= TEXT_BYTES);
        let (prefix, text) = params.bytes("prefix").zip(text).ok_or_else(|| {
            bad_request(format!(
                "this request needs `prefix`, and `text` of up to {TEXT_BYTES} bytes"
            ))
        })?;
        no_body(body.into_inner()).await?;
        web.client(&Head::of(&request)).await?.audit_rollback(prefix, &text).await?;
        Ok(HttpResponse::Ok().json(json!({})))
    };
    respond(answer.await)
}

async fn holders(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        let params = Params::of(request.head(), &["lease", "skip"])?;
        let lease = params.number("lease")?.unwrap_or(0);
        let first = params.number("skip")?.unwrap_or(0);
        no_body(body.into_inner()).await?;
        let client = web.client(&Head::of(&request)).await?;
        let scope = client.scope().await?;
        // The other nodes may take a while to answer.
        client.release_slot();
        let (nodes, page) = web.collector.holders(lease, first, scope).await?;
        let json = Report::of(|out| {
            out.field("owner", web.gateway.lease_owner(lease).filter(|_| scope == Scope::All));
            out.field("nodes", nodes);
            let listed = out.list("holders", &page.rows, |out, holder| {
                let mut row = json!(holder);
                // The lease is sent as a string, because JavaScript would round the number.
                row["lease"] = holder.lease.to_string().into();
                out.value(row);
            });
            out.field("omitted", page.all - listed);
            if let Some(next) = page.next(listed) {
                out.field("next", next.to_string());
            }
            Ok::<_, Failure>(())
        });
        Ok(send(&client, json?))
    };
    respond(answer.await)
}

async fn time(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        super::body::nothing(&request, body).await?;
        web.client(&Head::of(&request)).await?.may(&Op::Status).await?;
        let node_status = &web.node_status;
        node_status.leader().ok_or_else(|| node_status.not_leader())?;
        Ok(HttpResponse::Ok().json(node_status.cluster_time()))
    };
    respond(answer.await)
}

//! Serves backups and the committed log for an archive, and receives the reports of
//! `quorate backup follow`.

use std::io;
use std::sync::Arc;

use actix_web::http::header::CONTENT_TYPE;
use actix_web::{HttpRequest, HttpResponse, Resource, web};
use futures_util::stream;
use quorate_actors::runtime::tasks;
use quorate_core::health::ArchiveReport;
use quorate_protocol::types::{Index, StoreId};
use quorate_protocol::wire::client::{Consistency, Failure};
use quorate_state::kv::backup::Writer;
use serde_json::json;

use super::body::{no_body, nothing};
use super::params::{Params, bad_request};
use super::send_in_pieces::charged;
use super::{Head, READ, Web, at, respond};

/// The most characters that a node keeps of each text in a report of `quorate backup follow`.
const TEXT_CHARS: usize = 300;
const BYTES: &str = "application/octet-stream";

pub(super) fn routes() -> [Resource; 3] {
    [
        at("/v1/backup", READ).get(backup),
        at("/v1/log", READ).get(log),
        at("/v1/archives", "PUT, DELETE, OPTIONS").put(report).delete(forget),
    ]
}

fn needed(params: &Params, name: &str) -> Result<u64, Failure> {
    params.number(name)?.ok_or_else(|| bad_request(format!("this request needs `{name}`")))
}

/// A download holds its slots and its copy of the state until the last byte is sent. If the client
/// stops reading, the connection times out and frees them.
async fn backup(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        let params = Params::of(request.head(), &["consistency", "base_of"])?;
        let (consistency, base_of) = (params.consistency()?, params.number("base_of")?);
        no_body(body.into_inner()).await?;
        let client = web.client(&Head::of(&request)).await?;
        let (state, slot) = client.backup(consistency == Consistency::Stale).await?;
        let node_status = Arc::clone(&web.node_status);
        let revision = state.revision();
        let store = state.store();
        let state = match base_of {
            None => state.nameless(),
            Some(wanted) if wanted == store.0 => state,
            Some(_) => return Err(bad_request("this node has another store")),
        };
        let head = node_status.backup_head(&state, store);
        let writer = Writer::with_head(state, &head);
        let pieces = stream::try_unfold(
            (writer, node_status, client, slot),
            move |(mut writer, node_status, client, slot)| async move {
                let checked = match writer.before_its_end() {
                    Some(copy) => node_status.scrub.verify(copy.point_in_time()).await,
                    None => node_status.shared.require_trust(),
                };
                checked.map_err(|failure| io::Error::other(failure.message))?;
                // The history's values may be in files.
                let (piece, writer) =
                    tasks::spawn_blocking(move || (writer.next(), writer)).await?;
                if piece.is_none() {
                    node_status.note_backup(revision);
                }
                io::Result::Ok(piece.map(|piece| (piece, (writer, node_status, client, slot))))
            },
        );
        Ok(HttpResponse::Ok()
            .insert_header((CONTENT_TYPE, BYTES))
            .insert_header(("Content-Disposition", "attachment; filename=\"quorate.backup\""))
            .streaming(pieces))
    };
    respond(web.gateway.metrics.measure("backup", answer).await)
}

async fn log(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        let params = Params::of(request.head(), &["store", "after"])?;
        let (store, after) = (StoreId(needed(&params, "store")?), Index(needed(&params, "after")?));
        no_body(body.into_inner()).await?;
        let client = web.client(&Head::of(&request)).await?;
        let excerpt = client.log(store, after).await?.encode();
        Ok(HttpResponse::Ok().insert_header((CONTENT_TYPE, BYTES)).body(charged(&client, excerpt)))
    };
    respond(answer.await)
}

/// Receives a report of `quorate backup follow`. Answers with the members' addresses, because that
/// command reports to every member.
async fn report(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        let known =
            ["store", "id", "name", "index", "revision", "lag_ms", "patience_ms", "trouble"];
        let params = Params::of(request.head(), &known)?;
        no_body(body.into_inner()).await?;
        let text = |name| {
            let text = params.text(name)?;
            Some(text.chars().filter(|it| !it.is_control()).take(TEXT_CHARS).collect())
        };
        let report = ArchiveReport {
            id: needed(&params, "id")?,
            name: text("name").unwrap_or_default(),
            index: Index(needed(&params, "index")?),
            revision: needed(&params, "revision")?,
            lag_ms: params.number("lag_ms")?,
            patience_ms: needed(&params, "patience_ms")?,
            trouble: text("trouble"),
        };
        let store = StoreId(needed(&params, "store")?);
        web.client(&Head::of(&request)).await?.note_archive(store, report).await?;
        let members = web.node_status.membership().1.members;
        Ok(HttpResponse::Ok().json(members.iter().map(|it| &it.client).collect::<Vec<_>>()))
    };
    respond(answer.await)
}

async fn forget(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        nothing(&request, body).await?;
        web.client(&Head::of(&request)).await?.forget_archives().await?;
        Ok(HttpResponse::Ok().json(json!({})))
    };
    respond(answer.await)
}

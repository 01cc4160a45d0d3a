//! Reads over HTTP: a key, and pages of keys.

use std::sync::atomic::Ordering;

use actix_http::{Payload, RequestHead};
use actix_web::http::header::{CONTENT_TYPE, ETAG};
use actix_web::{HttpRequest, HttpResponse, web};
use quorate_actors::messages::{Query, Question, Read};
use quorate_actors::view::age::Way;
use quorate_actors::view::refusals;
use quorate_core::kv::{Page, ReadOp};
use quorate_core::types::Index;
use quorate_core::wire::client::{
    Consistency, ErrorCode, Failure, Get, KeyRange, KeyValue, Op, Range, Success,
};
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::body::no_body;
use super::conditions::entry_tag;
use super::params::{Params, bad_request, key_of, text_or_base64};
use super::{ANSWER_TIME, Answer, Permit, Web, respond};
use crate::browsers::is_unmarked_navigation;

const MOST_LISTED: usize = 10_000;
const USUALLY_LISTED: usize = 1_000;

/// The parameters that say how fresh a read is.
const FRESHNESS: [&str; 3] = ["consistency", "min_revision", "max_age_ms"];

pub(super) async fn get(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = get_key(request.head(), &web, body.into_inner());
    respond(&request, web.shared.metrics.measure("get", answer).await)
}

pub(super) async fn get_key(request: &RequestHead, web: &Web, body: Payload) -> Answer {
    let guest = web.guest(request).await?;
    no_body(body).await?;
    let key = key_of(request)?;
    if key.is_empty() {
        return Err(bad_request("the key is empty: /v1/kv without a trailing slash lists keys"));
    }
    let params = Params::of(request, &[&FRESHNESS[..], &["revision"]].concat())?;
    let consistency = params.consistency()?;
    let revision = params.number("revision")?.unwrap_or(0);
    let way = way(request, &params, web)?;
    let min_revision = params.number("min_revision")?.unwrap_or(0);
    web.check_sizes(&key, 0)?;
    let get = Get { key, consistency, min_revision, revision, ..Get::default() };
    let permit = guest.permit(&Op::Get(get.clone()))?;
    let outcome = web
        .ask(&permit, |reply| {
            let asked = (way == Way::Confirmed).then(|| web.shared.view.clock.now());
            send(web, &permit, way, Question::Read { op: ReadOp::Get(get), asked, reply });
        })
        .await?;
    permit.holds(web)?;
    let Success::Get { revision, index, entry } = outcome.result? else {
        return Err(Failure::new(ErrorCode::Internal, "get returned an unexpected result"));
    };
    let mut response = match &entry {
        Some(_) => HttpResponse::Ok(),
        None => HttpResponse::NotFound(),
    };
    response.insert_header(("X-Revision", revision.to_string()));
    response.insert_header(("X-Index", index.to_string()));
    let Some(entry) = entry else {
        let text = "no such key";
        return Ok(
            response.json(json!({"code": "not_found", "message": text, "revision": revision}))
        );
    };
    response.insert_header((ETAG, entry_tag(web.store(), entry.mod_revision)));
    response.insert_header(("X-Mod-Revision", entry.mod_revision.to_string()));
    response.insert_header(("X-Create-Revision", entry.create_revision.to_string()));
    response.insert_header(("X-Version", entry.version.to_string()));
    // A foreign page can tell whether a window that it opened became a download, and so whether
    // the key exists.
    let as_text = is_unmarked_navigation(request.headers());
    let content_type =
        if as_text { "text/plain; charset=utf-8" } else { "application/octet-stream" };
    response.insert_header((CONTENT_TYPE, content_type));
    Ok(response.body(entry.value))
}

/// Decides where a read is answered. A follower redirects linearizable HTTP reads to the leader,
/// although it answers them itself over a websocket and for browsers.
fn way(request: &RequestHead, params: &Params, web: &Web) -> Result<Way, Failure> {
    let view = &web.shared.view;
    let max_age_ms = params.number("max_age_ms")?;
    let way = match params.consistency()? {
        Consistency::Stale => view.way(max_age_ms),
        Consistency::Linearizable | Consistency::Lease => {
            for name in ["max_age_ms", "min_revision"] {
                if params.bytes(name).is_some() {
                    let text = format!("`{name}` needs consistency=stale");
                    return Err(Failure::new(ErrorCode::BadRequest, text));
                }
            }
            if view.leads() || web.should_forward(request) {
                Way::Confirmed
            } else {
                Way::Elsewhere
            }
        }
    };
    if way == Way::Elsewhere { Err(refusals::not_leader(view)) } else { Ok(way) }
}

fn send(web: &Web, _: &Permit<'_>, way: Way, question: Question) {
    match way {
        Way::Here => web.shared.state_machine.do_send(Query(vec![(Index(0), question)])),
        Way::Confirmed | Way::Elsewhere => web.shared.raft.do_send(Read(vec![question])),
    }
}

pub(super) async fn list(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = list_keys(request.head(), &web, body.into_inner());
    respond(&request, web.shared.metrics.measure("range", answer).await)
}

async fn list_keys(request: &RequestHead, web: &Web, body: Payload) -> Answer {
    let guest = web.guest(request).await?;
    no_body(body).await?;
    let known = [&["prefix", "after", "limit", "revision"][..], &FRESHNESS].concat();
    let params = Params::of(request, &known)?;
    let entries = match params.number("limit")? {
        None | Some(0) => USUALLY_LISTED,
        Some(limit) => usize::try_from(limit).unwrap_or(MOST_LISTED).min(MOST_LISTED),
    };
    let min_revision = params.number("min_revision")?.unwrap_or(0);
    let revision = params.number("revision")?.unwrap_or(0);
    if revision != 0 && revision < min_revision {
        return Err(bad_request("`revision` is lower than `min_revision`: leave one out"));
    }
    let prefix = params.bytes("prefix").unwrap_or_default();
    let permit = guest.permit(&Op::Range(Range::of(KeyRange::prefix(prefix.clone()))))?;
    let (sender, answer) = oneshot::channel();
    let question = Question::List {
        prefix,
        after: params.bytes("after"),
        page: Page { entries, ..web.shared.page },
        revision,
        reply: sender,
    };
    match way(request, &params, web)? {
        // The client may have the revision from a follower that committed it first.
        Way::Here if min_revision.max(revision) > 0 && web.shared.view.leads() => {
            let index = Index(web.shared.view.read_index.load(Ordering::Acquire));
            web.shared.state_machine.do_send(Query(vec![(index, question)]));
        }
        way => send(web, &permit, way, question),
    }
    let listing = match timeout(ANSWER_TIME, answer).await {
        Ok(Ok(listing)) => listing?,
        Ok(Err(_)) | Err(_) => {
            return Err(Failure::new(ErrorCode::Timeout, "no answer within 10 s"));
        }
    };
    permit.holds(web)?;
    if listing.revision < min_revision {
        return Err(too_old(web, listing.revision, min_revision));
    }
    let entries: Vec<Value> = listing.entries.iter().map(entry_json).collect();
    // The tag is weak because the index and the page size can differ between nodes.
    let tag = format!("W/{}", entry_tag(web.store(), listing.revision));
    Ok(HttpResponse::Ok().insert_header((ETAG, tag)).json(json!({
        "revision": listing.revision, "index": listing.index, "entries": entries,
        "more": listing.more,
    })))
}

/// The error if this node has not reached `min_revision`, as for a single key. A follower
/// redirects; on the leader the revision does not exist yet.
fn too_old(web: &Web, here: u64, wanted: u64) -> Failure {
    if web.shared.view.leads() {
        return bad_request(format!("min_revision is {wanted}, and the store is only at {here}"));
    }
    refusals::not_leader(&web.shared.view)
}

fn entry_json(entry: &KeyValue) -> Value {
    let mut row = serde_json::Map::new();
    text_or_base64(&mut row, "key", &entry.key);
    text_or_base64(&mut row, "value", &entry.value);
    row.insert("create_revision".into(), entry.create_revision.into());
    row.insert("mod_revision".into(), entry.mod_revision.into());
    row.insert("version".into(), entry.version.into());
    if entry.lease != 0 {
        row.insert("lease".into(), entry.lease.into());
    }
    row.into()
}

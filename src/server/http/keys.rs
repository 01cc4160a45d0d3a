//! Reads over HTTP: a key, and pages of keys.

use actix_http::{Payload, RequestHead};
use actix_web::http::header::{CONTENT_TYPE, ETAG};
use actix_web::{HttpRequest, HttpResponse, web};
use quorate_actors::gateway::answer::{Body, Form};
use quorate_actors::gateway::unexpected;
use quorate_protocol::wire::client::{Consistency, Failure, Get, KeyRange, Range, Success};
use quorate_state::kv::{Page, ReadOp};
use serde_json::json;

use super::body::no_body;
use super::etags::entry_tag;
use super::expiry::ttl_of_key;
use super::pages;
use super::params::{Params, bad_request};
use super::send_in_pieces::in_pieces;
use super::{Answer, Head, Web, respond};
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
    let head = Head::of(&request);
    let answer = get_key(&head, &web, body.into_inner());
    respond(web.gateway.metrics.measure(get_name(request.head()), answer).await)
}

/// The name of a GET's operation in the metrics.
pub(super) fn get_name(request: &RequestHead) -> &'static str {
    if Params::has(request, "op", "ttl") { "ttl" } else { "get" }
}

pub(super) async fn get_key(request: &Head<'_>, web: &Web, body: Payload) -> Answer {
    if get_name(request) == "ttl" {
        return Box::pin(ttl_of_key(request, web, body)).await;
    }
    let client = web.client(request).await?;
    no_body(body).await?;
    let key = web.key(request, ": /v1/kv without a trailing slash lists keys")?;
    let params = Params::of(request, &[&FRESHNESS[..], &["revision"]].concat())?;
    let Range { consistency, revision, min_revision, max_age_ms, .. } = options(&params)?;
    let get = Get { key, consistency, min_revision, max_age_ms, revision };
    let Success::Get { revision, index, entry } = client.read(ReadOp::Get(get)).await? else {
        return Err(unexpected());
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
    let mut body = Body::default();
    body.bytes(&entry.value, Form::Raw);
    Ok(response.body(in_pieces(client.answer(body))))
}

/// A read of all keys, with the parameters that say which revision it sees.
fn options(params: &Params) -> Result<Range, Failure> {
    let consistency = params.consistency()?;
    for name in ["max_age_ms", "min_revision"] {
        if consistency != Consistency::Stale && params.bytes(name).is_some() {
            return Err(bad_request(format!("`{name}` needs consistency=stale")));
        }
    }
    Ok(Range {
        consistency,
        revision: params.number("revision")?.unwrap_or(0),
        min_revision: params.number("min_revision")?.unwrap_or(0),
        max_age_ms: params.number("max_age_ms")?,
        ..Range::of(KeyRange::all())
    })
}

pub(super) async fn list(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let head = Head::of(&request);
    let answer = list_keys(&head, &web, body.into_inner());
    respond(web.gateway.metrics.measure("range", answer).await)
}

async fn list_keys(request: &Head<'_>, web: &Web, body: Payload) -> Answer {
    let client = web.client(request).await?;
    no_body(body).await?;
    let known = [&["prefix", "after", "limit", "revision"][..], &FRESHNESS].concat();
    let params = Params::of(request, &known)?;
    let entries = match params.number("limit")? {
        None | Some(0) => USUALLY_LISTED,
        Some(limit) => usize::try_from(limit).unwrap_or(MOST_LISTED).min(MOST_LISTED),
    };
    let mut range = options(&params)?;
    let asked = range.revision;
    if asked != 0 && asked < range.min_revision {
        return Err(bad_request("`revision` is lower than `min_revision`: leave one out"));
    }
    range.keys = KeyRange::prefix(params.bytes("prefix").unwrap_or_default());
    if let Some(after) = params.bytes("after") {
        if params.bytes("revision").is_none() {
            return Err(bad_request(
                "`after` needs `revision`, or the pages would show different moments: pass the \
                 first page's `revision`, or `revision=0` for the newest keys",
            ));
        }
        range.keys = range.keys.after(&after);
    }
    let page = Page { entries, ..web.gateway.settings.queues.range_page };
    let found = client.read(ReadOp::Range(Box::new(range), page, None)).await?;
    let Success::Range { revision, index, entries, more, .. } = found else {
        return Err(unexpected());
    };
    let revision = if asked == 0 { revision } else { asked };
    // The tag is weak because the index and the page size can differ between nodes.
    let tag = format!("W/{}", entry_tag(web.store(), revision));
    let page = client.answer(pages::page(entries, index, more, revision));
    Ok(HttpResponse::Ok()
        .insert_header((ETAG, tag))
        .insert_header((CONTENT_TYPE, "application/json"))
        .body(in_pieces(page)))
}

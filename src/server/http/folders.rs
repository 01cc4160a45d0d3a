//! Counts and deletes the keys under some prefixes, for `quorate del --prefix` and the web UI.

use actix_web::{HttpRequest, HttpResponse, Resource, web};
use bytes::Bytes;
use quorate_actors::gateway::{Asker, Client};
use quorate_core::capacity::Policy;
use quorate_core::gateway::check_size;
use quorate_core::health::Irreversible;
use quorate_protocol::wire::client::rights::Need;
use quorate_protocol::wire::client::{Failure, KeyRange, Success};
use quorate_state::kv::{FolderDeletion, StateMachine, WriteOp};
use serde_json::json;

use super::body::no_body;
use super::etags::unconditional;
use super::idempotency::write_id;
use super::params::{Params, acked, bad_request, idempotency};
use super::report::{Report, send};
use super::{Answer, Head, Web, at, respond};

/// How many keys a count names.
const NAMED: usize = 8;
/// The transaction takes at most one part in this many of `limits.request_bytes`.
const REQUEST_SHARE: u64 = 8;

const BUSY: &str = "a program is writing to this folder, so nothing was deleted. Try again, or \
    also delete the keys that were written after the count: quorate del --prefix PREFIX --yes";

pub(super) fn route() -> Resource {
    at("/v1/folder", "GET, HEAD, DELETE, OPTIONS").get(count).delete(delete)
}

/// The keys that a request is about.
#[derive(Clone)]
struct Folder {
    /// In order. None of them begins with another.
    prefixes: Vec<Bytes>,
    /// Keys that were written after this revision stay.
    counted_at: Option<u64>,
    policy: Policy,
}

impl Folder {
    fn of(web: &Web, params: &Params) -> Result<Self, Failure> {
        let limits = &web.gateway.limits;
        let mut prefixes = params.all("prefix");
        prefixes.iter().try_for_each(|prefix| check_size("prefix", prefix, limits.key_bytes))?;
        if prefixes.len() as u64 > limits.txn_ops {
            return Err(bad_request(format!("name {} prefixes at most", limits.txn_ops)));
        }
        // An unset variable must not mean all keys.
        let is_all = params.truth("all")? == Some(true);
        if is_all != prefixes.is_empty() || prefixes.iter().any(Bytes::is_empty) {
            let text = "this request needs either a `prefix` that is not empty, or `all=true`";
            return Err(bad_request(text));
        }
        prefixes.extend(is_all.then(Bytes::new));
        prefixes.sort();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
        let counted_at = params.number("revision")?;
        Ok(Self { prefixes, counted_at, policy: web.gateway.history_policy() })
    }

    /// Plans the deletion, if the caller may make it. Also says why it could not be undone.
    fn plan<'a>(
        &'a self,
        state: &'a StateMachine,
        asker: &Asker,
    ) -> Result<(FolderDeletion<'a>, Option<Irreversible>), Failure> {
        let mut ranges = self.prefixes.iter().cloned().map(KeyRange::Prefix);
        ranges.try_for_each(|keys| asker.require(Need::Write(keys)))?;
        let deletion = state.folder_deletion(&self.prefixes, self.counted_at);
        let explain = |no_undo| Irreversible::of(no_undo, &state.history().reach(), &self.policy);
        let irreversible = deletion.no_undo().map(explain);
        Ok((deletion, irreversible))
    }
}

async fn count(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        let client = web.client(&Head::of(&request)).await?;
        let params = Params::with_list(request.head(), &["prefix", "all"], Some("prefix"))?;
        no_body(body.into_inner()).await?;
        let folder = Folder::of(&web, &params)?;
        let json = client
            .survey(move |state, asker| Report::of(|out| describe(&folder, state, asker, out)));
        Ok(send(&client, json.await?))
    };
    respond(answer.await)
}

fn describe(
    folder: &Folder,
    state: &StateMachine,
    asker: &Asker,
    out: &mut Report,
) -> Result<(), Failure> {
    let (deletion, irreversible) = folder.plan(state, asker)?;
    out.field("revision", state.revision());
    out.field("keys", deletion.keys().count());
    let named = deletion.keys().take(NAMED).filter(|key| asker.rights.may_read(key));
    out.list("first", named, |out, key| out.object(|out| out.bytes("key", key)));
    out.field("needs_force", irreversible.as_ref().is_some_and(|it| it.needs_force));
    out.field("no_undo", irreversible.map(|it| it.why));
    Ok(())
}

async fn delete(request: HttpRequest, web: web::Data<Web>, body: web::Payload) -> HttpResponse {
    let answer = async {
        let client = web.client(&Head::of(&request)).await?;
        no_body(body.into_inner()).await?;
        delete_folder(&request, &web, &client).await
    };
    respond(web.gateway.metrics.measure("delete_range", answer).await)
}

/// What a delete will do.
struct Prepared {
    write: WriteOp,
    spared: usize,
    no_undo: Option<String>,
}

async fn delete_folder(request: &HttpRequest, web: &Web, client: &Client) -> Answer {
    unconditional(request.headers())?;
    let known = ["prefix", "all", "revision", "force"];
    let params = Params::with_list(request.head(), &known, Some("prefix"))?;
    let id = write_id(idempotency(request.headers())?, acked(request.headers())?);
    let is_forced = params.truth("force")? == Some(true);
    let folder = Folder::of(web, &params)?;
    let prefixes = folder.prefixes.clone();
    let most_bytes = web.gateway.limits.request_bytes / REQUEST_SHARE;
    let prepared = client.inspect(folder.counted_at, move |state, asker| {
        let (deletion, irreversible) = folder.plan(state, asker)?;
        if let Some(it) = irreversible.as_ref().filter(|it| it.needs_force && !is_forced) {
            let text = format!("nothing was deleted, since that could not be undone: {}", it.why);
            return Err(bad_request(text));
        }
        let write = deletion.write(most_bytes).ok_or_else(|| bad_request(BUSY))?;
        Ok(Prepared { write, spared: deletion.spared(), no_undo: irreversible.map(|it| it.why) })
    });
    let Prepared { write, spared, no_undo } = prepared.await?;
    match client.delete_folder(write, id, &prefixes).await? {
        Success::Transaction { succeeded: true, revision, results, .. } => {
            let deleted: u64 = results.iter().map(deleted).sum();
            let body = json!({"revision": revision, "deleted": deleted, "left": spared, "no_undo": no_undo});
            Ok(HttpResponse::Ok().json(body))
        }
        _ => Err(bad_request(BUSY)),
    }
}

fn deleted(result: &Success) -> u64 {
    if let Success::DeleteRange { deleted, .. } = result { *deleted } else { 0 }
}

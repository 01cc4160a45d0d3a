//! What takes the space, which locks are held, and when keys were changed. Any node answers, and
//! leaves out the keys that the caller may not read.

use std::time::{SystemTime, UNIX_EPOCH};

use actix_web::{HttpRequest, HttpResponse, Resource, web};
use quorate_actors::gateway::Asker;
use quorate_protocol::wire::client::rights::{Need, Rights};
use quorate_protocol::wire::client::{ErrorCode, Failure, KeyRange};
use quorate_state::kv::{
    Contender, Folder, Holding, KeyChange, Stamp, StateMachine, WaitQueue, WaitQueueKind, due_time,
};
use serde_json::{Map, Value, json};

use super::body::no_body;
use super::params::{Params, bad_request, text_or_base64};
use super::send_in_pieces::report;
use super::{Head, READ, Web, at, respond};

/// The most rows in an answer.
const MOST_ROWS: u64 = 10_000;
/// About how many rows an answer has if the request sets no limit.
const USUAL_ROWS: u64 = 200;

type Survey = fn(&StateMachine, &Asker, &Params) -> Result<Value, Failure>;

pub(super) fn routes() -> [Resource; 5] {
    [
        route("/v1/usage", &["prefix", "depth", "limit"], usage),
        route("/v1/leases", &["owner", "after", "limit"], leases),
        route("/v1/locks", &["prefix", "limit"], locks),
        route("/v1/history", &["key", "before", "limit"], history),
        route("/v1/revision", &["time_ms"], revision),
    ]
}

fn route(path: &str, known: &'static [&str], survey: Survey) -> Resource {
    at(path, READ).get(move |request, web, body| serve(request, web, body, known, survey))
}

/// Answers a request that may have the `known` parameters.
pub(super) async fn serve(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
    known: &'static [&str],
    survey: Survey,
) -> HttpResponse {
    let answer = async {
        let client = web.client(&Head::of(&request)).await?;
        let params = Params::of(request.head(), known)?;
        no_body(body.into_inner()).await?;
        let keys = KeyRange::prefix(params.bytes("prefix").unwrap_or_default());
        let rows = count(&params, "limit", USUAL_ROWS).unwrap_or(0);
        let found = client.survey(keys, rows, move |state, asker| survey(state, asker, &params));
        Ok(report(&client, &found.await?))
    };
    respond(answer.await)
}

fn count(params: &Params, name: &str, usual: u64) -> Result<usize, Failure> {
    match params.number(name)?.unwrap_or(usual) {
        count @ 1..=MOST_ROWS => Ok(usize::try_from(count).unwrap_or(usize::MAX)),
        _ => Err(bad_request(format!("`{name}` must be from 1 to {MOST_ROWS}"))),
    }
}

/// Adds fields of bytes to a JSON object, in base64 and, if they are UTF-8, as text.
pub(super) fn with_bytes(row: Value, fields: &[(&str, &[u8])]) -> Value {
    let mut row = if let Value::Object(row) = row { row } else { Map::new() };
    fields.iter().for_each(|(name, bytes)| text_or_base64(&mut row, name, bytes));
    row.into()
}

/// Marks an answer about `keys` as partial, if the caller may not read them all.
pub(super) fn marked(mut answer: Value, rights: &Rights, keys: KeyRange) -> Value {
    if !rights.meets(&Need::Read(keys)) {
        answer["is_limited"] = true.into();
    }
    answer
}

fn usage(state: &StateMachine, asker: &Asker, params: &Params) -> Result<Value, Failure> {
    let rights = &asker.rights;
    let prefix = params.bytes("prefix").unwrap_or_default();
    let depth = count(params, "depth", 1)?;
    let most = count(params, "limit", 100)?;
    let mut found = state.usage(&prefix, depth, most, rights);
    let is_whole = prefix.is_empty() && rights.meets(&Need::Read(KeyRange::all()));
    let others = if is_whole { state.holdings() } else { Vec::new() };
    found.total.size_bytes += others.iter().map(|it| it.size_bytes).sum::<u64>();
    let row = |Folder { prefix, keys, bytes, size_bytes, history_bytes }: &Folder| {
        let row = json!({
            "keys": keys, "bytes": bytes, "size_bytes": size_bytes, "history_bytes": history_bytes,
        });
        with_bytes(row, &[("prefix", prefix)])
    };
    let other = |Holding { part, owner, count, size_bytes, largest }: &Holding| {
        json!({
            "part": part, "owner": owner, "count": count, "size_bytes": size_bytes,
            "largest_session": largest,
        })
    };
    let answer = json!({
        "revision": state.revision(), "total": row(&found.total),
        "rows": found.rows.iter().map(row).collect::<Value>(), "omitted": found.omitted,
        "others": others.iter().take(most).map(other).collect::<Value>(),
        "others_omitted": others.len().saturating_sub(most),
    });
    Ok(marked(answer, rights, KeyRange::prefix(prefix)))
}

/// One page of an owner's leases, with the total number of its leases and of their keys.
fn leases(state: &StateMachine, asker: &Asker, params: &Params) -> Result<Value, Failure> {
    asker.require(Need::Read(KeyRange::all()))?;
    let owner = params.text("owner").ok_or_else(|| bad_request("this request needs `owner`"))?;
    let after = params.number("after")?.unwrap_or(0);
    let later = state.leases_of(&owner).filter(|(lease, _)| *lease > after);
    let page = later.take(count(params, "limit", MOST_ROWS)?).map(|(lease, _)| lease.to_string());
    let keys: u64 = state.leases_of(&owner).map(|(_, keys)| keys).sum();
    let all = state.leases_of(&owner).count();
    Ok(json!({"leases": page.collect::<Value>(), "count": all, "keys": keys}))
}

fn locks(state: &StateMachine, asker: &Asker, params: &Params) -> Result<Value, Failure> {
    let rights = &asker.rights;
    let prefix = params.bytes("prefix").unwrap_or_default();
    let (lines, omitted) = state.wait_queues(&prefix, count(params, "limit", 200)?, rights);
    let row = |WaitQueue { kind, name, holder, waiters, waiting }: &WaitQueue| {
        let kind = match kind {
            WaitQueueKind::Lock => "lock",
            WaitQueueKind::Election => "election",
            WaitQueueKind::Etcd => "etcd",
        };
        let waiters: Value = waiters.iter().map(|waiter| contender(state, waiter)).collect();
        let holder = contender(state, holder);
        let row = json!({"kind": kind, "holder": holder, "waiters": waiters, "waiting": waiting});
        with_bytes(row, &[("name", name)])
    };
    let locks: Value = lines.iter().map(row).collect();
    let answer = json!({"revision": state.revision(), "locks": locks, "omitted": omitted});
    Ok(marked(answer, rights, KeyRange::all()))
}

fn contender(state: &StateMachine, Contender { entry, since }: &Contender) -> Value {
    let history = state.history();
    let exact_ms = history.stamp(*since).map(|stamp| stamp.unix_ms);
    let since_ms = exact_ms.or_else(|| history.rough_time_ms(*since));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    // A lease is a string, because JavaScript rounds numbers above 2^53.
    let row = json!({
        "lease": entry.lease.to_string(), "lease_hex": format!("{:016x}", entry.lease),
        "revision": entry.create_revision,
        "by": history.stamp(entry.create_revision).map(|stamp| &*stamp.by),
        "for_ms": since_ms.map(|since_ms| now_ms.saturating_sub(since_ms)),
        "is_exact": exact_ms.is_some(),
    });
    with_bytes(row, &[("key", &entry.key), ("value", &entry.value)])
}

fn history(state: &StateMachine, asker: &Asker, params: &Params) -> Result<Value, Failure> {
    let key = params.bytes("key").ok_or_else(|| bad_request("this request needs `key`"))?;
    asker.require(Need::ReadKey(key.clone()))?;
    let before = params.number("before")?.unwrap_or(u64::MAX);
    let most = count(params, "limit", 1_000)?;
    let newest = state.history().stamped().rev();
    let mut found = newest.filter(|(change, _)| change.revision() < before && change.key() == key);
    let changes: Value = found.by_ref().take(most).map(change).collect();
    Ok(json!({
        "revision": state.revision(), "oldest": state.history().oldest(),
        "changes": changes, "more": found.next().is_some(),
    }))
}

fn change((change, stamp): (&KeyChange, Option<&Stamp>)) -> Value {
    let mut row = json!({
        "revision": change.revision(), "kind": change.kind().as_str(),
        "time_ms": stamp.map(|stamp| stamp.unix_ms), "by": stamp.map(|stamp| &*stamp.by),
    });
    if let Some(lease) = change.ended_lease() {
        row["lease"] = lease.to_string().into();
    }
    row
}

/// The revision at a time. It is null if the history does not reach back that far.
fn revision(state: &StateMachine, _: &Asker, params: &Params) -> Result<Value, Failure> {
    let time =
        params.number("time_ms")?.ok_or_else(|| bad_request("this request needs `time_ms`"))?;
    let history = state.history();
    if history.time_ms().is_none() && state.revision() > 1 {
        let text = "this store has recorded no times yet, so name a revision. Recording begins \
                    with the next write";
        return Err(Failure::new(ErrorCode::Unsupported, text));
    }
    let found = history.revision_at(time, state.revision());
    let earlier = due_time(time, None).and_then(|tick| history.revision_at(tick, state.revision()));
    let oldest_ms = history.stamped().find_map(|(_, stamp)| Some(stamp?.unix_ms));
    Ok(json!({
        "revision": found.map(|at| at.revision).or((state.revision() == 1).then_some(1)),
        "earliest": earlier.map(|at| at.revision), "latest": found.map(|at| at.latest),
        "oldest_ms": oldest_ms,
    }))
}

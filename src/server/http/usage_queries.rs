//! What takes the space, which locks are held, and when keys were changed. Any node answers, and
//! leaves out the keys that the caller may not read.

use std::time::{SystemTime, UNIX_EPOCH};

use actix_web::{HttpRequest, HttpResponse, Resource, web};
use quorate_actors::gateway::Asker;
use quorate_protocol::wire::client::rights::Need;
use quorate_protocol::wire::client::{ErrorCode, Failure, KeyRange, Success};
use quorate_state::kv::{
    Contender, Folder, Holding, KeyChange, ReadOp, Stamp, StateMachine, WaitQueue, WaitQueueKind,
    due_time,
};
use serde_json::json;

use super::body::no_body;
use super::params::{Params, bad_request};
use super::report::{Report, send};
use super::{Head, READ, Web, at, respond};

/// The most rows in an answer.
const MOST_ROWS: u64 = 10_000;
/// The most waiters, and further holders, that are listed for one lock.
const CONTENDERS: usize = 20;

type Survey = fn(&StateMachine, &Asker, &Params, &mut Report) -> Result<(), Failure>;

pub(super) fn routes() -> [Resource; 5] {
    [
        route("/v1/usage", &["prefix", "depth", "limit", "skip"], usage),
        route("/v1/leases", &["owner", "after", "limit"], leases),
        route("/v1/locks", &["prefix", "limit", "skip"], locks),
        route("/v1/history", &["key", "before", "limit"], history),
        route("/v1/revision", &["time_ms"], revision),
    ]
}

pub(super) fn route(path: &str, known: &'static [&str], survey: Survey) -> Resource {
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
        let json =
            client.survey(move |state, asker| Report::of(|out| survey(state, asker, &params, out)));
        Ok(send(&client, json.await?))
    };
    respond(answer.await)
}

pub(super) fn count(params: &Params, name: &str, usual: u64) -> Result<usize, Failure> {
    match params.number(name)?.unwrap_or(usual) {
        count @ 1..=MOST_ROWS => Ok(usize::try_from(count).unwrap_or(usize::MAX)),
        _ => Err(bad_request(format!("`{name}` must be from 1 to {MOST_ROWS}"))),
    }
}

/// How many rows the earlier pages had.
pub(super) fn skipped(params: &Params) -> Result<usize, Failure> {
    let skip = u32::try_from(params.number("skip")?.unwrap_or(0)).unwrap_or(u32::MAX);
    Ok(skip as usize)
}

/// Marks an answer about `keys` as partial, if the caller may not read them all.
pub(super) fn mark(out: &mut Report, asker: &Asker, keys: KeyRange) {
    if !asker.rights.meets(&Need::Read(keys)) {
        out.field("is_limited", true);
    }
}

fn usage(
    state: &StateMachine,
    asker: &Asker,
    params: &Params,
    out: &mut Report,
) -> Result<(), Failure> {
    let rights = &asker.rights;
    let prefix = params.bytes("prefix").unwrap_or_default();
    let most = count(params, "limit", 100)?;
    let skip = skipped(params)?;
    let mut found = state.usage(&prefix, count(params, "depth", 1)?, skip + most, rights);
    let is_whole = prefix.is_empty() && rights.meets(&Need::Read(KeyRange::all()));
    let others = if is_whole { state.holdings() } else { Vec::new() };
    found.total.size_bytes += others.iter().map(|it| it.size_bytes).sum::<u64>();
    out.field("revision", state.revision());
    folder(out.name("total"), &found.total);
    let listed = out.list("others", others.iter().take(most), |out, other| {
        let Holding { part, owner, count, size_bytes, largest } = other;
        out.value(json!({
            "part": part, "owner": owner, "count": count, "size_bytes": size_bytes,
            "largest_session": largest,
        }));
    });
    out.field("others_omitted", others.len() - listed);
    let listed = out.list("rows", found.rows.iter().skip(skip), folder);
    out.rest(skip + listed, found.rows.len() + found.omitted);
    mark(out, asker, KeyRange::prefix(prefix.clone()));
    Ok(())
}

fn folder(out: &mut Report, folder: &Folder<'_>) {
    out.object(|out| {
        out.bytes("prefix", folder.prefix);
        out.field("keys", folder.keys);
        out.field("bytes", folder.bytes);
        out.field("size_bytes", folder.size_bytes);
        out.field("history_bytes", folder.history_bytes);
    });
}

/// One page of an owner's leases, with the total number of its leases and of their keys.
fn leases(
    state: &StateMachine,
    asker: &Asker,
    params: &Params,
    out: &mut Report,
) -> Result<(), Failure> {
    asker.require(Need::Read(KeyRange::all()))?;
    let owner = params.text("owner").ok_or_else(|| bad_request("this request needs `owner`"))?;
    let after = params.number("after")?.unwrap_or(0);
    let later = state.leases_of(&owner).filter(|(lease, _)| *lease > after);
    let page = later.take(count(params, "limit", MOST_ROWS)?);
    out.list("leases", page, |out, (lease, _)| out.value(lease.to_string()));
    out.field("count", state.leases_of(&owner).count());
    out.field("keys", state.leases_of(&owner).map(|(_, keys)| keys).sum::<u64>());
    Ok(())
}

fn locks(
    state: &StateMachine,
    asker: &Asker,
    params: &Params,
    out: &mut Report,
) -> Result<(), Failure> {
    let most = count(params, "limit", 200)?;
    let skip = skipped(params)?;
    let found = state.wait_queues(&params.bytes("prefix").unwrap_or_default(), &asker.rights);
    let queues = found.longest_held_first();
    let all = queues.len();
    out.field("revision", state.revision());
    let page = queues.skip(skip).take(most);
    let listed = out.list("locks", page, |out, queue| out.object(|out| lock(out, state, &queue)));
    out.rest(skip + listed, all);
    mark(out, asker, KeyRange::all());
    Ok(())
}

fn lock(out: &mut Report, state: &StateMachine, queue: &WaitQueue<'_>) {
    let kind = match queue.kind {
        WaitQueueKind::Lock => "lock",
        WaitQueueKind::Election => "election",
        WaitQueueKind::Etcd => "etcd",
    };
    let write = |out: &mut Report, it: Contender| out.object(|out| contender(out, state, &it));
    let mut holders = queue.holders();
    out.field("kind", kind);
    out.bytes("name", queue.name);
    out.field("slots", queue.slots);
    out.field("holding", holders.len());
    write(out.name("holder"), holders.next().expect("a queue has a holder"));
    out.list("other_holders", holders.take(CONTENDERS), write);
    out.field("waiting", queue.waiters().len());
    out.list("waiters", queue.waiters().take(CONTENDERS), write);
}

fn contender(out: &mut Report, state: &StateMachine, Contender { entry, since }: &Contender) {
    let history = state.history();
    let exact_ms = history.stamp(*since).map(|stamp| stamp.unix_ms);
    let since_ms = exact_ms.or_else(|| history.rough_time_ms(*since));
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let now_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
    // A lease is a string, because JavaScript rounds numbers above 2^53.
    out.field("lease", entry.lease.to_string());
    out.field("lease_hex", format!("{:016x}", entry.lease));
    let lease = state.read(&ReadOp::LeaseTime(entry.lease));
    out.field("left_ms", if let Ok(Success::Lease(it)) = lease { it.left_ms } else { None });
    out.field("revision", entry.create_revision);
    out.field("by", history.stamp(entry.create_revision).map(|stamp| &*stamp.by));
    out.field("for_ms", since_ms.map(|since_ms| now_ms.saturating_sub(since_ms)));
    out.field("is_exact", exact_ms.is_some());
    out.bytes("key", &entry.key);
    out.bytes("value", &entry.value);
}

fn history(
    state: &StateMachine,
    asker: &Asker,
    params: &Params,
    out: &mut Report,
) -> Result<(), Failure> {
    let key = params.bytes("key").ok_or_else(|| bad_request("this request needs `key`"))?;
    asker.require(Need::ReadKey(key.clone()))?;
    let before = params.number("before")?.unwrap_or(u64::MAX);
    let most = count(params, "limit", 1_000)?;
    let newest = state.history().stamped().rev();
    let mut found = newest.filter(|(change, _)| change.revision() < before && change.key() == key);
    out.field("revision", state.revision());
    out.field("oldest", state.history().oldest());
    out.list("changes", found.by_ref().take(most), |out, it| out.object(|out| change(out, it)));
    out.field("more", found.next().is_some());
    Ok(())
}

fn change(out: &mut Report, (change, stamp): (&KeyChange, Option<&Stamp>)) {
    out.field("revision", change.revision());
    out.field("kind", change.kind().as_str());
    out.field("time_ms", stamp.map(|stamp| stamp.unix_ms));
    out.field("by", stamp.map(|stamp| &*stamp.by));
    if let Some(lease) = change.ended_lease() {
        out.field("lease", lease.to_string());
    }
}

/// The revision at a time. It is null if the history does not reach back that far.
fn revision(
    state: &StateMachine,
    _: &Asker,
    params: &Params,
    out: &mut Report,
) -> Result<(), Failure> {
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
    out.field("revision", found.map(|at| at.revision).or((state.revision() == 1).then_some(1)));
    out.field("earliest", earlier.map(|at| at.revision));
    out.field("latest", found.map(|at| at.latest));
    out.field("oldest_ms", history.stamped().find_map(|(_, stamp)| Some(stamp?.unix_ms)));
    Ok(())
}

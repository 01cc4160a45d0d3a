//! `GET /v1/changes`: the changes of a key or a prefix, oldest first, a page at a time.

use actix_web::Resource;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_actors::gateway::Asker;
use quorate_protocol::wire::client::rights::Need;
use quorate_protocol::wire::client::{Failure, KeyRange};
use quorate_state::kv::{ChangeCursor, ChangeQuery, PastChange, StateMachine};

use super::params::{Params, bad_request};
use super::report::Report;
use super::usage_queries::{self, count, mark};

/// An answer ends after this many bytes of keys. A key is sent as text and in base64, and the answer
/// is charged to its client only once it is complete.
const KEY_BYTES: usize = 256 << 10;

pub(super) fn route() -> Resource {
    let known =
        &["key", "prefix", "since", "until", "by", "values", "previous_of", "limit", "skip"];
    usage_queries::route("/v1/changes", known, changes)
}

fn changes(
    state: &StateMachine,
    asker: &Asker,
    params: &Params,
    out: &mut Report,
) -> Result<(), Failure> {
    let query = query(params, asker)?;
    let skip = params.text("skip").map(|text| {
        ChangeCursor::parse(&text).ok_or_else(|| bad_request("`skip` must be a page's `next`"))
    });
    let skip = skip.transpose()?;
    let lister = state.changes(&query, &asker.rights);
    let from = skip.unwrap_or(ChangeCursor::at(query.since));
    let page = lister.page(from, count(params, "limit", 1_000)?)?;
    out.field("revision", state.revision());
    out.field("oldest", page.oldest);
    out.field("oldest_ms", state.history().stamp(page.oldest).map(|stamp| stamp.unix_ms));
    if let Some(name) = query.author().filter(|_| skip.is_none()) {
        out.field("is_author_known", lister.knows_author(name));
    }
    let mut key_bytes = 0;
    let rows = page.changes.iter().map(|(_, it)| it).take_while(|it| {
        let has_room = key_bytes < KEY_BYTES;
        key_bytes += it.key.len();
        has_room
    });
    let listed = out.list("changes", rows, |out, it| out.object(|out| change(out, it)));
    if let Some(next) = page.changes.get(listed).map(|(place, _)| *place).or(page.next) {
        out.field("next", next.to_string());
    }
    if params.bytes("key").is_none() {
        mark(out, asker, query.keys.clone());
    }
    Ok(())
}

fn query(params: &Params, asker: &Asker) -> Result<ChangeQuery, Failure> {
    let keys = match (params.bytes("key"), params.bytes("prefix")) {
        (Some(_), Some(_)) => return Err(bad_request("give either `key` or `prefix`")),
        (Some(key), None) => {
            asker.require(Need::ReadKey(key.clone()))?;
            KeyRange::between(key.clone(), [&key[..], &[0]].concat())
        }
        (None, prefix) => KeyRange::prefix(prefix.unwrap_or_default()),
    };
    Ok(ChangeQuery {
        keys,
        since: params.number("since")?.unwrap_or(1),
        until: params.number("until")?.unwrap_or(u64::MAX),
        by: params.utf8("by")?,
        with_values: params.truth("values")?.unwrap_or(false),
        previous_of: params.utf8("previous_of")?,
    })
}

fn change(out: &mut Report, change: &PastChange) {
    out.field("revision", change.revision);
    out.field("kind", change.kind.as_str());
    out.bytes("key", &change.key);
    out.field("is_new", change.is_new);
    out.field("time_ms", change.stamp.as_ref().map(|stamp| stamp.unix_ms));
    out.field("by", change.stamp.as_ref().map(|stamp| &*stamp.by));
    // A lease is a string, because JavaScript rounds numbers above 2^53.
    if let Some(lease) = change.ended_lease {
        out.field("lease", lease.to_string());
    }
    // As text, a value could take six times its length.
    if let Some(value) = &change.value {
        out.field("value_base64", STANDARD.encode(value));
    }
    if let Some(previous) = &change.previous {
        out.name("previous").object(|out| {
            out.field("value_base64", STANDARD.encode(&previous.value));
            out.field("lease", previous.lease.to_string());
            out.field("create_revision", previous.create_revision);
        });
    }
}

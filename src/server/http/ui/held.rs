//! The lists of the Sessions view: leases, watches and sessions, one page at a time.

use actix_web::{HttpRequest, HttpResponse, web};
use quorate_actors::gateway::{Asker, unexpected};
use quorate_actors::messages::{ListWatches, ListedWatches};
use quorate_protocol::wire::client::rights::{Need, shown};
use quorate_protocol::wire::client::{Failure, KeyRange, LeaseOp, Op, Success};
use quorate_state::kv::{Holder, ReadOp, StateMachine};
use serde_json::{Value, json};

use crate::http::body::no_body;
use crate::http::params::{Params, bad_request};
use crate::http::report::{send, short_report, whole};
use crate::http::usage_queries::skipped;
use crate::http::{Answer, Head, Web, respond};

/// The rows of a page.
const ROWS: usize = 25;
/// The most keys that are named for one lease.
const KEYS: usize = 20;

type Lister = fn(&StateMachine, usize, &str) -> Result<Value, Failure>;

/// Answers with `rows` of the `list` after the first `skip`, and the number of `all`. With `find`,
/// the leases and sessions are only those that have that text.
pub(super) async fn held(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    respond(page(&request, &web, body).await)
}

async fn page(request: &HttpRequest, web: &Web, body: web::Payload) -> Answer {
    let params = Params::of(request.head(), &["list", "skip", "find"])?;
    let skip = skipped(&params)?;
    let find = params.text("find").unwrap_or_default();
    no_body(body.into_inner()).await?;
    let client = web.client(&Head::of(request)).await?;
    // Leases and watches can reveal any key, so this needs the right to read all keys.
    let needed = Op::Lease(LeaseOp::List(0));
    client.may(&needed).await?;
    let list: Lister = match params.text("list").as_deref() {
        None | Some("leases") => leases,
        Some("sessions") => sessions,
        Some("watches") => {
            let listed = web.gateway.list_watches(ListWatches { skip, most: ROWS }).await?;
            // The node has caught up meanwhile, and may have learned that the token is revoked.
            client.may(&needed).await?;
            return short_report(&client, &watches(&listed));
        }
        Some(_) => return Err(bad_request("`list` must be leases, watches or sessions")),
    };
    let survey = move |state: &StateMachine, asker: &Asker| {
        asker.require(Need::Read(KeyRange::all()))?;
        whole(&list(state, skip, &find)?)
    };
    Ok(send(&client, client.survey(survey).await?))
}

/// A lease is found by its number in either form, its owner, or its first key.
fn leases(state: &StateMachine, skip: usize, find: &str) -> Result<Value, Failure> {
    let is_found = |lease: &u64| {
        let has_text = |key: &[u8]| String::from_utf8_lossy(key).contains(find);
        find.is_empty()
            || format!("{lease} {lease:016x}").contains(find)
            || state.lease_owner(*lease).is_some_and(|owner| owner.contains(find))
            || state.first_key_of(*lease).is_some_and(has_text)
    };
    let found = || state.lease_times().map(|(lease, _)| lease).filter(is_found);
    let rows: Result<Vec<_>, _> =
        found().skip(skip).take(ROWS).map(|it| lease(state, it)).collect();
    Ok(json!({"rows": rows?, "all": found().count()}))
}

fn lease(state: &StateMachine, number: u64) -> Result<Value, Failure> {
    let Success::Lease(lease) = state.read(&ReadOp::Lease(number, true))? else {
        return Err(unexpected());
    };
    let keys = lease.keys.unwrap_or_default();
    let named: Vec<String> = keys.iter().take(KEYS).map(|key| shown(key)).collect();
    // Ids are strings, because JavaScript rounds numbers above 2^53.
    Ok(json!({
        "lease": number.to_string(), "owner": state.lease_owner(number), "left_ms": lease.left_ms,
        "ttl_ms": lease.ttl_ms, "more": keys.len() - named.len(), "keys": named,
    }))
}

/// A session is found by its number or its token.
fn sessions(state: &StateMachine, skip: usize, find: &str) -> Result<Value, Failure> {
    let mut found = state.holders(usize::MAX);
    found.retain(|it| it.token.contains(find) || it.session.to_string().contains(find));
    let row = |Holder { session, token, left_ms, ttl_ms }: &Holder| {
        let session = session.to_string();
        json!({"session": session, "token": token, "left_ms": left_ms, "ttl_ms": ttl_ms})
    };
    let rows: Value = found.iter().skip(skip).take(ROWS).map(row).collect();
    Ok(json!({"rows": rows, "all": found.len()}))
}

fn watches(ListedWatches { watches, all, owners, .. }: &ListedWatches) -> Value {
    let rows = watches.iter().map(|(number, keys)| json!([number, keys, owners.get(number)]));
    json!({"rows": rows.collect::<Value>(), "all": all})
}

//! The HTTP requests of the web UI: the replay, operator actions and playground commands.

use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Admin, ErrorCode, Failure, Op};
use serde::Deserialize;
use serde_json::json;
use tokio::time::sleep;

use super::crowded;
use crate::http::body::{no_body, nothing};
use crate::http::params::Params;
use crate::http::report::short_report;
use crate::http::{Answer, Head, Web, respond};
use crate::ui::PageUpdates;

/// How often to check whether all events have arrived.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the last failover or that of `?term=`, after collecting the events of all nodes.
pub(super) async fn replay(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = replay_of(&request, &web, body).await;
    respond(answer)
}

async fn replay_of(request: &HttpRequest, web: &Web, body: web::Payload) -> Answer {
    let term = Params::of(request.head(), &["term"])?.number("term")?;
    no_body(body.into_inner()).await?;
    let client = web.client(&Head::of(request)).await?;
    client.may(&Op::Status).await?;
    let mut feed = PageUpdates::open(&web.collector).ok_or_else(crowded)?;
    let node_status = &web.node_status;
    // Events arrive in small batches, so wait until no more come.
    let mut quiet = 0;
    for _ in 0..80 {
        sleep(POLL_INTERVAL).await;
        let news = feed.changes(node_status);
        let has_events = news.is_some_and(|news| news.get("events").is_some());
        quiet = if has_events { 0 } else { quiet + 1 };
        if quiet > 12 {
            break;
        }
    }
    let why = match term {
        Some(term) => format!("no node remembers an election in term {term}"),
        None => "no leader was elected since the nodes started".to_owned(),
    };
    let none = || Failure::new(ErrorCode::NotFound, why);
    short_report(&client, &feed.replay(node_status, term).ok_or_else(none)?)
}

/// An operator's action on the page.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Action {
    /// Hand leadership over to that node.
    Lead(u64),
    /// Give that node a vote.
    Promote(u64),
    /// Remove that node.
    Remove(u64),
    /// Make a checkpoint.
    Checkpoint,
}

impl From<Action> for Admin {
    fn from(action: Action) -> Self {
        match action {
            Action::Lead(to) => Admin::TransferLeadership { to: NodeId(to) },
            Action::Promote(id) => Admin::PromoteMember { id: NodeId(id), force: false },
            Action::Remove(id) => Admin::RemoveMember { id: NodeId(id), force: false },
            Action::Checkpoint => Admin::Snapshot,
        }
    }
}

/// Runs an operator's action, with the same effect as the matching command.
pub(super) async fn operate(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = run_action(&request, &web, body).await;
    respond(answer)
}

async fn run_action(request: &HttpRequest, web: &Web, body: web::Payload) -> Answer {
    let client = web.client(&Head::of(request)).await?;
    let action = web.body(&client, body.into_inner()).await?;
    let action: Action = serde_json::from_slice(&action)
        .map_err(|error| Failure::new(ErrorCode::BadRequest, error.to_string()))?;
    let act = format!("{action:?}").to_lowercase();
    client.admin(action.into()).await?;
    Ok(HttpResponse::Ok().json(json!({"done": act})))
}

/// Forwards a command to the playground, if this node is part of one.
pub(super) async fn act(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = forward_command(&request, &web, body).await;
    respond(answer)
}

async fn forward_command(request: &HttpRequest, web: &Web, body: web::Payload) -> Answer {
    let client = web.client(&Head::of(request)).await?;
    let words = web.body(&client, body.into_inner()).await?;
    client.may(&Op::Admin(Admin::TransferLeadership { to: NodeId(0) })).await?;
    let none = || Failure::new(ErrorCode::NotFound, "this node is not part of a playground");
    let playground = web.collector.playground().ok_or_else(none)?;
    let reply = playground.send(&String::from_utf8_lossy(&words)).await?;
    Ok(HttpResponse::Ok().json(reply))
}

/// Reports what the page's own token allows, so that the page offers only what will work.
pub(super) async fn rights(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = rights_of(&request, &web, body).await;
    respond(answer)
}

async fn rights_of(request: &HttpRequest, web: &Web, body: web::Payload) -> Answer {
    nothing(request, body).await?;
    let client = web.client(&Head::of(request)).await?;
    client.may(&Op::Status).await?;
    let caller = client.caller()?;
    let grant = caller.grant();
    // Lists of bytes, because a prefix need not be text.
    let prefixes: Vec<&[u8]> =
        grant.iter().flat_map(|grant| &grant.prefixes).map(AsRef::as_ref).collect();
    let role = grant.map(|grant| grant.role.as_str());
    Ok(HttpResponse::Ok().json(json!({"name": caller.name(), "role": role, "prefixes": prefixes})))
}

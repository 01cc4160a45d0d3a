//! What a page asks for now and then.

use std::time::Duration;

use actix_web::{HttpRequest, HttpResponse, web};
use quorate_core::types::{Index, NodeId};
use quorate_core::wire::client::rights::shown;
use quorate_core::wire::client::{Admin, ErrorCode, Failure, LeaseOp, Op};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::crowded;
use crate::http::params::nothing;
use crate::http::{Answer, Web, respond};
use crate::messages::{Command, Held, Operation, Query, Question};
use crate::ui::Scene;

/// Between two looks at whether all events have come.
const LOOK_AGAIN: Duration = Duration::from_millis(50);
/// So many keys of a lease are told.
const KEYS: usize = 20;

/// The last failover. Where nobody looks yet, the nodes are asked first.
pub(super) async fn film(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = film_of(&request, &web, body).await;
    respond(&request, answer)
}

async fn film_of(request: &HttpRequest, web: &Web, body: web::Payload) -> Answer {
    nothing(request, body).await?;
    let guest = web.guest(request).await?;
    guest.permit(&Op::Status)?;
    let mut scene = Scene::open(&web.gallery).ok_or_else(crowded)?;
    let view = &web.shared.view;
    // Until nothing new is told: events come in messages of a few.
    let mut quiet = 0;
    for _ in 0..80 {
        sleep(LOOK_AGAIN).await;
        let news = scene.changes(view);
        let has_events = news.is_some_and(|news| news.get("events").is_some());
        quiet = if has_events { 0 } else { quiet + 1 };
        if quiet > 12 {
            break;
        }
    }
    let none = || Failure::new(ErrorCode::NotFound, "no leader was elected since the nodes' start");
    Ok(HttpResponse::Ok().json(scene.film(view).ok_or_else(none)?))
}

/// Who holds what: sessions, leases and watches.
pub(super) async fn held(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = held_by(&request, &web, body).await;
    respond(&request, answer)
}

async fn held_by(request: &HttpRequest, web: &Web, body: web::Payload) -> Answer {
    nothing(request, body).await?;
    let guest = web.guest(request).await?;
    // Leases and watches tell of keys, whichever they are.
    let permit = guest.permit(&Op::Lease(LeaseOp::List(0)))?;
    let (reply, answer) = oneshot::channel();
    let question = (Index(0), Question::Held { reply });
    web.shared.state_machine.do_send(Query(vec![question]));
    let held = answer.await.map_err(|_| Failure::new(ErrorCode::Timeout, "the node stops"))?;
    permit.holds(web)?;
    Ok(HttpResponse::Ok().json(told(&held)))
}

fn told(held: &Held) -> Value {
    let sessions = held.sessions.iter().map(|holder| {
        // A number of 53 bits or more is another one in JavaScript.
        json!({
            "session": holder.session.to_string(), "token": holder.token,
            "left_ms": holder.left_ms, "ttl_ms": holder.ttl_ms,
        })
    });
    let leases = held.leases.iter().map(|lease| {
        let all = lease.keys.as_deref().unwrap_or_default();
        let keys: Vec<String> = all.iter().take(KEYS).map(|key| shown(key)).collect();
        json!({
            "lease": lease.lease.to_string(), "left_ms": lease.left_ms, "ttl_ms": lease.ttl_ms,
            "keys": keys, "more": all.len() - keys.len(),
        })
    });
    let watches = held.watches.iter().map(|(connection, keys)| json!([connection, keys]));
    json!({
        "sessions": sessions.collect::<Value>(),
        "leases": leases.collect::<Value>(),
        "watches": watches.collect::<Value>(),
    })
}

/// What an operator does on the page.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Wish {
    /// Hand leadership over to that node.
    Lead(u64),
    /// Give that node a vote.
    Promote(u64),
    /// Remove that node.
    Remove(u64),
    /// Make a checkpoint.
    Checkpoint,
}

impl From<Wish> for Admin {
    fn from(wish: Wish) -> Self {
        match wish {
            Wish::Lead(to) => Admin::TransferLeadership { to: NodeId(to) },
            Wish::Promote(id) => Admin::PromoteMember { id: NodeId(id), force: false },
            Wish::Remove(id) => Admin::RemoveMember { id: NodeId(id), force: false },
            Wish::Checkpoint => Admin::Snapshot,
        }
    }
}

/// Does what an operator could do with a command as well.
pub(super) async fn operate(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = operate_as_said(&request, &web, body).await;
    respond(&request, answer)
}

async fn operate_as_said(request: &HttpRequest, web: &Web, body: web::Payload) -> Answer {
    let guest = web.guest(request).await?;
    let wish = web.body(&guest, body).await?;
    let wish: Wish = serde_json::from_slice(&wish)
        .map_err(|error| Failure::new(ErrorCode::BadRequest, error.to_string()))?;
    let act = format!("{wish:?}").to_lowercase();
    let admin = Admin::from(wish);
    let permit = guest.permit(&Op::Admin(admin.clone()));
    guest.tell(&act, permit.as_ref().err());
    let what = Operation::from(admin);
    let command = |reply| web.shared.raft.do_send(Command { what, reply });
    web.ask(&permit?, command).await?.result?;
    Ok(HttpResponse::Ok().json(json!({"done": act})))
}

/// Hands a word over to the playground, where this node is a part of one.
pub(super) async fn act(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = act_as_said(&request, &web, body).await;
    respond(&request, answer)
}

async fn act_as_said(request: &HttpRequest, web: &Web, body: web::Payload) -> Answer {
    let guest = web.guest(request).await?;
    let words = web.body(&guest, body).await?;
    guest.permit(&Op::Admin(Admin::TransferLeadership { to: NodeId(0) }))?;
    let none = || Failure::new(ErrorCode::NotFound, "this node is no part of a playground");
    let stage = web.gallery.stage().ok_or_else(none)?;
    let said = stage.say(&String::from_utf8_lossy(&words)).await?;
    Ok(HttpResponse::Ok().json(json!({"said": said})))
}

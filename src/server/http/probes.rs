//! Health checks for supervisors and load balancers. They reveal no data, so they need no token.

use actix_web::http::header::RETRY_AFTER;
use actix_web::{HttpRequest, HttpResponse, web};
use quorate_actors::runtime::supervisor;

use super::body::nothing;
use super::{Web, respond};

pub(super) async fn healthz(request: HttpRequest, body: web::Payload) -> HttpResponse {
    let asked = nothing(&request, body).await;
    let answer = match supervisor::not_alive() {
        None => HttpResponse::Ok().body("ok\n"),
        Some(why) => HttpResponse::ServiceUnavailable().body(format!("not alive: {why}\n")),
    };
    respond(&request, asked.map(|()| answer))
}

pub(super) async fn readyz(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let asked = nothing(&request, body).await;
    respond(&request, asked.map(|()| ready_unless(web.gateway.view.not_ready())))
}

/// Succeeds only on the leader, so a load balancer that uses it avoids redirects.
pub(super) async fn leaderz(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let asked = nothing(&request, body).await;
    let view = &web.gateway.view;
    let follows = || (!view.leads()).then(|| "this node does not lead".to_owned());
    respond(&request, asked.map(|()| ready_unless(view.not_ready().or_else(follows))))
}

/// Succeeds only on a voter, so that a PodDisruptionBudget does not count learners.
pub(super) async fn voterz(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let asked = nothing(&request, body).await;
    let view = &web.gateway.view;
    let votes = view.membership().1.votes(view.node());
    let learns = || (!votes).then(|| "this node is not a voter".to_owned());
    respond(&request, asked.map(|()| ready_unless(view.not_ready().or_else(learns))))
}

fn ready_unless(obstacle: Option<String>) -> HttpResponse {
    match obstacle {
        None => HttpResponse::Ok().body("ready\n"),
        Some(why) => HttpResponse::ServiceUnavailable()
            .insert_header((RETRY_AFTER, "1"))
            .body(format!("not ready: {why}\n")),
    }
}

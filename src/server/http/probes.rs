//! Health checks for supervisors and load balancers. They reveal no data, so they need no token.

use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::Method;
use actix_web::http::header::{ALLOW, RETRY_AFTER};
use actix_web::middleware::Next;
use actix_web::{Error, HttpRequest, HttpResponse, web};
use quorate_actors::node_status::Check;

use super::body::nothing;
use super::{READ, Web, respond};

/// Middleware for every probe: OPTIONS succeeds only if GET does, because it is the method of
/// HAProxy's checks. A browser's preflight is answered before it gets here.
pub(crate) async fn options_like_get(
    mut request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse, Error> {
    if request.method() != Method::OPTIONS {
        return next.call(request).await;
    }
    request.head_mut().method = Method::GET;
    let answer = next.call(request).await?;
    if !answer.status().is_success() {
        return Ok(answer);
    }
    Ok(answer.into_response(HttpResponse::NoContent().insert_header((ALLOW, READ)).finish()))
}

pub(super) async fn healthz(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let asked = nothing(&request, body).await;
    let answer = match web.node_status.first_failure(&[Check::Alive]) {
        None => HttpResponse::Ok().body("ok\n"),
        Some(why) => HttpResponse::ServiceUnavailable().body(format!("not alive: {why}\n")),
    };
    respond(asked.map(|()| answer))
}

pub(super) async fn readyz(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    ready(&request, &web, body, &[]).await
}

/// Succeeds only on the leader, so a load balancer that uses it saves a hop.
pub(super) async fn leaderz(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    ready(&request, &web, body, &[Check::Leads]).await
}

/// Succeeds only on a voter, so that a PodDisruptionBudget does not count learners.
pub(super) async fn voterz(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    ready(&request, &web, body, &[Check::Votes]).await
}

/// Succeeds if the node is ready and passes `more` checks.
async fn ready(
    request: &HttpRequest,
    web: &Web,
    body: web::Payload,
    more: &[Check],
) -> HttpResponse {
    let asked = nothing(request, body).await;
    let answer = match web.node_status.first_failure(&[&Check::READY, more].concat()) {
        None => HttpResponse::Ok().body("ready\n"),
        Some(why) => HttpResponse::ServiceUnavailable()
            .insert_header((RETRY_AFTER, "1"))
            .body(format!("not ready: {why}\n")),
    };
    respond(asked.map(|()| answer))
}

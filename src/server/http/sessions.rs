//! Sessions for programs that speak HTTP.

use actix_web::{HttpRequest, HttpResponse, web};
use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::{ErrorCode, Failure};
use serde_json::json;

use super::body::nothing;
use super::etags::unconditional;
use super::params::bad_request;
use super::{Head, Web, respond};

pub(super) async fn open(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = async {
        nothing(&request, body).await?;
        unconditional(request.headers())?;
        let client = web.client(&Head::of(&request)).await?;
        let session = client.open_session().await.map_err(with_advice)?.get();
        let session_ttl_ms = web.gateway.limits.session_ttl_ms;
        Ok(HttpResponse::Ok().json(json!({"session": session, "session_ttl_ms": session_ttl_ms})))
    };
    respond(web.gateway.metrics.measure("hello", answer).await)
}

/// Closes a session. Closing a missing session succeeds, so the request can be repeated.
pub(super) async fn close(
    request: HttpRequest,
    web: web::Data<Web>,
    body: web::Payload,
) -> HttpResponse {
    let answer = async {
        nothing(&request, body).await?;
        unconditional(request.headers())?;
        let client = web.client(&Head::of(&request)).await?;
        let session = request.match_info().query("id").parse().ok().and_then(SessionId::new);
        let session =
            session.ok_or_else(|| bad_request("the path must end with a session's number"))?;
        client.close_session(session).await?;
        Ok(HttpResponse::Ok().json(json!({"session": session.get()})))
    };
    respond(web.gateway.metrics.measure("bye", answer).await)
}

fn with_advice(mut failure: Failure) -> Failure {
    if failure.code == ErrorCode::Overloaded {
        failure.message += ". Without a token, HTTP clients may use at most 90% of limits.sessions. \
                            Use one session for many writes, and end it with DELETE /v1/session/ID";
    }
    failure
}

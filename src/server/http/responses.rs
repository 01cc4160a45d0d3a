//! Converts results and failures to HTTP responses.

use actix_http::RequestHead;
use actix_web::http::header::{ALLOW, LOCATION, RETRY_AFTER, WWW_AUTHENTICATE};
use actix_web::http::uri::PathAndQuery;
use actix_web::http::{Method, StatusCode};
use actix_web::{HttpRequest, HttpResponse};
use quorate_protocol::wire::client::{ErrorCode, Failure};
use serde_json::json;

use super::Answer;
use crate::accept::{OnConnection, Scheme};
use crate::browsers::origin::is_cross_origin;

/// The response for a failure. A redirect keeps the request's path and query.
pub(super) fn failed(
    request: &RequestHead,
    scheme: Option<Scheme>,
    failure: &Failure,
) -> HttpResponse {
    // A foreign page cannot follow a redirect, because the leader would refuse it: see
    // `authentication.rs`.
    let can_follow = !is_cross_origin(&request.uri, request.headers());
    let status = match failure.code {
        ErrorCode::NotLeader if failure.leader.is_some() && can_follow => {
            StatusCode::TEMPORARY_REDIRECT
        }
        ErrorCode::NotLeader | ErrorCode::NoLeader | ErrorCode::Overloaded => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        ErrorCode::UnknownOutcome | ErrorCode::Timeout => StatusCode::GATEWAY_TIMEOUT,
        ErrorCode::SessionExpired => StatusCode::GONE,
        ErrorCode::StaleRequest => StatusCode::CONFLICT,
        ErrorCode::BadRequest | ErrorCode::Compacted => StatusCode::BAD_REQUEST,
        ErrorCode::TooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        ErrorCode::Unauthenticated => StatusCode::UNAUTHORIZED,
        ErrorCode::PermissionDenied => StatusCode::FORBIDDEN,
        ErrorCode::NotFound => StatusCode::NOT_FOUND,
        ErrorCode::Unsupported => StatusCode::NOT_IMPLEMENTED,
        ErrorCode::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    };
    let mut response = HttpResponse::build(status);
    if status == StatusCode::TEMPORARY_REDIRECT
        && let Some(leader) = &failure.leader
    {
        // Use only the path and query, because an absolute URI would name this node.
        let path = request.uri.path_and_query().map_or("/", PathAndQuery::as_str);
        let scheme = scheme.map_or("http", |scheme| scheme.0);
        response.insert_header((LOCATION, format!("{scheme}://{}{path}", leader.address)));
    }
    if status == StatusCode::UNAUTHORIZED {
        response.insert_header((WWW_AUTHENTICATE, "Bearer realm=\"quorate\""));
    }
    if status == StatusCode::SERVICE_UNAVAILABLE {
        response.insert_header((RETRY_AFTER, "1"));
    }
    let mut body = json!({"code": failure.code.as_str(), "message": failure.message});
    if let (Some(leader), Some(map)) = (&failure.leader, body.as_object_mut()) {
        map.insert("leader".into(), json!(leader));
    }
    response.json(body)
}

pub(crate) fn respond(request: &HttpRequest, answer: Answer) -> HttpResponse {
    answer.unwrap_or_else(|failure| failed(request.head(), request.of_connection(), &failure))
}

/// Answers OPTIONS, and refuses a method that the path does not support (RFC 9110 §15.5.6).
pub(super) fn no_method(request: &HttpRequest, allowed: &'static str) -> HttpResponse {
    if request.method() == Method::OPTIONS {
        return HttpResponse::NoContent().insert_header((ALLOW, allowed)).finish();
    }
    let text = format!("{} is not a method of this path: it allows {allowed}", request.method());
    HttpResponse::MethodNotAllowed()
        .insert_header((ALLOW, allowed))
        .json(json!({"code": "bad_request", "message": text}))
}

/// The response if the routes for keys are disabled.
pub(super) async fn no_keys(request: HttpRequest) -> HttpResponse {
    let message = "no such path: http.enabled is false";
    respond(&request, Err(Failure::new(ErrorCode::NotFound, message)))
}

/// The response for an unknown path. The parameters are those of [`signpost`].
pub(super) async fn no_path(keys: bool, page: bool) -> HttpResponse {
    let message = format!("no such path: {}", signpost(keys, page));
    HttpResponse::NotFound().json(json!({"code": "not_found", "message": message}))
}

/// Names the paths to begin with. `keys` is `http.enabled`, and `page` is `http.ui`.
pub(crate) fn signpost(keys: bool, page: bool) -> String {
    let keys = if keys { ", /v1/kv/KEY for a key" } else { "" };
    let page = if page { ", or /ui/ in a browser" } else { "" };
    format!("try /v1/status, /v1/session for a websocket{keys}{page}")
}

/// The response if too many connections are open. It closes the connection.
pub(crate) fn overloaded(why: &str) -> HttpResponse {
    let body = json!({"code": "overloaded", "message": why});
    let mut response = HttpResponse::ServiceUnavailable();
    response.insert_header((RETRY_AFTER, "1")).force_close().json(body)
}

//! Converts results and failures to HTTP responses.

use actix_web::http::header::{ALLOW, RETRY_AFTER, WWW_AUTHENTICATE};
use actix_web::http::{Method, StatusCode};
use actix_web::{HttpRequest, HttpResponse};
use quorate_protocol::wire::client::{ErrorCode, Failure, shortened};
use serde_json::json;

use super::Answer;

/// The response for a failure. It is never a redirect, which `curl -f` and many libraries would take
/// for a success.
pub(super) fn failed(failure: &Failure) -> HttpResponse {
    let status = match failure.code {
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
    if status == StatusCode::UNAUTHORIZED {
        response.insert_header((WWW_AUTHENTICATE, "Bearer realm=\"quorate\""));
    }
    if status == StatusCode::SERVICE_UNAVAILABLE {
        response.insert_header((RETRY_AFTER, "1"));
    }
    let mut body = json!({"code": failure.code.as_str(), "message": shortened(&failure.message)});
    if let (Some(leader), Some(map)) = (&failure.leader, body.as_object_mut()) {
        map.insert("leader".into(), json!(leader));
    }
    response.json(body)
}

pub(crate) fn respond(answer: Answer) -> HttpResponse {
    answer.unwrap_or_else(|failure| failed(&failure))
}

/// Answers OPTIONS, and refuses a method that the path does not support (RFC 9110 §15.5.6).
pub(super) fn no_method(request: &HttpRequest, allowed: &'static str) -> HttpResponse {
    if request.method() == Method::OPTIONS {
        return HttpResponse::NoContent().insert_header((ALLOW, allowed)).finish();
    }
    let text = format!("{} is not a method of this path: it allows {allowed}", request.method());
    HttpResponse::MethodNotAllowed()
        .insert_header((ALLOW, allowed))
        .json(json!({"code": "bad_request", "message": shortened(&text)}))
}

/// The response if the routes for keys are disabled.
pub(super) async fn no_keys() -> HttpResponse {
    let message = "no such path: http.enabled is false";
    failed(&Failure::new(ErrorCode::NotFound, message))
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

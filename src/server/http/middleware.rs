//! The HTTP rules that apply to every response of both listeners.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use actix_web::body::{BodySize, BoxBody, MessageBody};
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::header::{
    CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, ETAG, HeaderMap, HeaderValue, UPGRADE,
};
use actix_web::http::{ConnectionType, Method, StatusCode, Version};
use actix_web::middleware::Next;
use actix_web::{Error, HttpResponse};
use bytes::Bytes;
use serde_json::json;

use super::etags::Conditions;
use super::respond;
use crate::browsers::forbid_embedding;

/// Answers HEAD like GET without the body (RFC 9110 §9.3.2), evaluates the conditions of reads, and
/// forbids caching so that reads are current (RFC 9111 §4.2.2).
///
/// # Errors
/// Passes on the errors of the wrapped service.
pub(crate) async fn middleware(
    mut request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse, Error> {
    let is_head = request.method() == Method::HEAD;
    if is_head {
        request.head_mut().method = Method::GET;
        // A HEAD request cannot open a websocket, which needs a response body.
        request.headers_mut().remove(UPGRADE);
    }
    let is_old = request.version() < Version::HTTP_11;
    let reads = request.method() == Method::GET;
    let mut answer = match Conditions::of(request.headers()) {
        Err(failure) if reads => {
            let refused = respond(Err(failure));
            request.into_response(refused)
        }
        Ok(conditions) if reads => judged(&conditions, next.call(request).await?),
        _ => next.call(request).await?,
    };
    add_common_headers(answer.headers_mut());
    if is_head {
        return Ok(without_body(answer));
    }
    if is_old && answer.response().body().size() == BodySize::Stream {
        // HTTP/1.0 has no chunked encoding, so closing the connection ends the body.
        let head = answer.response_mut().head_mut();
        head.no_chunking(true);
        head.set_connection_type(ConnectionType::Close);
    }
    Ok(answer)
}

/// Adds the headers that every response has.
pub(super) fn add_common_headers(headers: &mut HeaderMap) {
    forbid_embedding(headers);
    if !headers.contains_key(CACHE_CONTROL) {
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    }
}

/// Replaces a read's response with 304 or 412 if its condition is false.
fn judged(conditions: &Conditions, answer: ServiceResponse) -> ServiceResponse {
    if !answer.status().is_success() {
        return answer;
    }
    let tag = answer.headers().get(ETAG).and_then(|tag| tag.to_str().ok());
    match conditions.evaluate(tag) {
        None => answer,
        Some(StatusCode::NOT_MODIFIED) => {
            let mut answer = answer.map_body(|_, _| BoxBody::new(()));
            *answer.response_mut().status_mut() = StatusCode::NOT_MODIFIED;
            answer.headers_mut().remove(CONTENT_TYPE);
            answer
        }
        Some(status) => {
            let text = "no tag in `If-Match` matches";
            let body = json!({"code": "condition_false", "message": text});
            answer.into_response(HttpResponse::build(status).json(body))
        }
    }
}

/// Removes the body and sets `Content-Length` by hand. The server assumes that each response
/// belongs to the latest request it has read, and would otherwise expect a body of that length.
fn without_body(mut answer: ServiceResponse) -> ServiceResponse {
    if let BodySize::Sized(length) = answer.response().body().size()
        && answer.status() != StatusCode::NOT_MODIFIED
    {
        answer.headers_mut().insert(CONTENT_LENGTH, HeaderValue::from(length));
    }
    answer.response_mut().head_mut().no_chunking(true);
    answer.map_body(|_, _| BoxBody::new(OmittedBody))
}

/// An empty body that declares no length.
struct OmittedBody;

impl MessageBody for OmittedBody {
    type Error = Infallible;

    fn size(&self) -> BodySize {
        BodySize::Stream
    }

    fn poll_next(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Infallible>>> {
        Poll::Ready(None)
    }
}

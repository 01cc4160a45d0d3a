//! Guards against what a foreign page can request without an `Origin`: scripts, images, frames,
//! windows and `no-cors` fetches.
//!
//! Browsers mark these with `Sec-Fetch-Site`, but only for HTTPS and loopback addresses. Marked
//! requests are refused. For the others, response headers make the browser withhold the answer.
//!
//! It also adds the CORS headers (Fetch standard, "HTTP CORS protocol") for the web UI of other members
//! and for `http.allowed_origins`. [`origin`] has already refused all other origins.

use actix_web::body::BoxBody;
use actix_web::dev::{ServiceRequest, ServiceResponse};
use actix_web::http::Method;
use actix_web::http::header::{
    ACCEPT_LANGUAGE, ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS,
    ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE,
    ACCESS_CONTROL_REQUEST_METHOD, CROSS_ORIGIN_RESOURCE_POLICY, HeaderMap, HeaderName,
    HeaderValue, ORIGIN, UPGRADE_INSECURE_REQUESTS, USER_AGENT, VARY, X_CONTENT_TYPE_OPTIONS,
    X_FRAME_OPTIONS,
};
use actix_web::middleware::Next;
use actix_web::{Error, HttpResponse};

pub(crate) mod hosts;
pub(crate) mod origin;
#[cfg(test)]
mod tests;

const SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const DESTINATION: HeaderName = HeaderName::from_static("sec-fetch-dest");

/// The paths that a link on any page may open, as in a wiki or in Prometheus's list of targets.
const LINKABLE: [&str; 8] =
    ["/", "/ui", "/ui/", "/healthz", "/readyz", "/leaderz", "/voterz", "/metrics"];

/// Whether the request looks like a browser's. Some other programs send `Accept-Language` or a
/// Mozilla `User-Agent`, so only both together count.
pub(crate) fn is_browser(headers: &HeaderMap) -> bool {
    let is_mozilla = |agent: &HeaderValue| agent.as_bytes().starts_with(b"Mozilla/");
    headers.contains_key(SITE)
        || (headers.contains_key(ACCEPT_LANGUAGE)
            && headers.get(USER_AGENT).is_some_and(is_mozilla))
}

/// Whether a browser opens the URL in a window or frame, without a `Sec-Fetch-Site` header.
pub(crate) fn is_unmarked_navigation(headers: &HeaderMap) -> bool {
    headers.contains_key(UPGRADE_INSECURE_REQUESTS) && !headers.contains_key(SITE)
}

/// The reason to refuse a request that a foreign page has made without an `Origin` header.
pub(crate) fn refusal(path: &str, headers: &HeaderMap) -> Option<&'static str> {
    let site = headers.get(SITE)?;
    let is_foreign = site != "same-origin" && site != "none" && !headers.contains_key(ORIGIN);
    let is_link = headers.get(DESTINATION).is_some_and(|destination| destination == "document");
    (is_foreign && !(is_link && LINKABLE.contains(&path))).then_some(
        "a page of another origin may not open or embed this URL: paste it into the address bar, \
         or add the page to http.allowed_origins and use fetch() or the crossorigin attribute",
    )
}

/// Forbids other origins to run, show or frame a response. Requests with CORS are not affected.
pub(crate) fn forbid_embedding(headers: &mut HeaderMap) {
    headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(CROSS_ORIGIN_RESOURCE_POLICY, HeaderValue::from_static("same-origin"));
    headers.insert(X_FRAME_OPTIONS, HeaderValue::from_static("DENY"));
}

/// The headers of an answer that a page may read.
const SHOWN: &str =
    "etag, retry-after, x-revision, x-index, x-mod-revision, x-create-revision, x-version";

/// Answers preflight requests, and adds the CORS headers to every response to a page.
pub(crate) async fn answered(
    request: ServiceRequest,
    next: Next<BoxBody>,
) -> Result<ServiceResponse, Error> {
    let Some(origin) = request.headers().get(ORIGIN).cloned() else {
        return next.call(request).await;
    };
    let asks = request.method() == Method::OPTIONS
        && request.headers().contains_key(ACCESS_CONTROL_REQUEST_METHOD);
    let mut answer =
        if asks { request.into_response(preflight()) } else { next.call(request).await? };
    let headers = answer.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static(SHOWN));
    headers.append(VARY, HeaderValue::from_static("origin"));
    Ok(answer)
}

fn preflight() -> HttpResponse {
    HttpResponse::NoContent()
        .insert_header((ACCESS_CONTROL_ALLOW_METHODS, "GET, HEAD, PUT, POST, DELETE"))
        .insert_header((
            ACCESS_CONTROL_ALLOW_HEADERS,
            "authorization, content-type, grpc-metadata-hasleader, idempotency-acked, \
             idempotency-key, if-match, if-none-match",
        ))
        .insert_header((ACCESS_CONTROL_MAX_AGE, "600"))
        .finish()
}

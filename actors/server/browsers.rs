//! Guards against what a foreign page can request without an `Origin`: scripts, images, frames,
//! windows and `no-cors` fetches.
//!
//! Browsers mark these with `Sec-Fetch-Site`, but only for HTTPS and loopback addresses. Marked
//! requests are refused. For the others, response headers make the browser withhold the answer.

use actix_web::http::header::{
    ACCEPT_LANGUAGE, CROSS_ORIGIN_RESOURCE_POLICY, HeaderMap, HeaderName, HeaderValue, ORIGIN,
    UPGRADE_INSECURE_REQUESTS, USER_AGENT, X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};

const SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
const DESTINATION: HeaderName = HeaderName::from_static("sec-fetch-dest");

/// The paths that a link on any page may open, as in a wiki or in Prometheus's list of targets.
const LINKABLE: [&str; 7] = ["/", "/ui", "/ui/", "/healthz", "/readyz", "/leaderz", "/metrics"];

/// Whether the request looks like a browser's. Some programs send one of the last two headers.
pub(crate) fn is_browser(headers: &HeaderMap) -> bool {
    let is_mozilla = |agent: &HeaderValue| agent.as_bytes().starts_with(b"Mozilla/");
    headers.contains_key(SITE)
        || (headers.contains_key(ACCEPT_LANGUAGE)
            && headers.get(USER_AGENT).is_some_and(is_mozilla))
}

/// Whether a browser opens the URL in a window or frame, without saying on whose behalf.
pub(crate) fn is_unmarked_navigation(headers: &HeaderMap) -> bool {
    headers.contains_key(UPGRADE_INSECURE_REQUESTS) && !headers.contains_key(SITE)
}

/// The reason to refuse a request that another origin has made without naming itself.
pub(super) fn refusal(path: &str, headers: &HeaderMap) -> Option<&'static str> {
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

//! The security headers of the web UI's files.

use actix_web::http::header::{
    CONTENT_SECURITY_POLICY, HOST, REFERRER_POLICY, STRICT_TRANSPORT_SECURITY,
};
use actix_web::http::uri::Authority;
use actix_web::{HttpRequest, HttpResponseBuilder};
use quorate_actors::node_status::NodeStatus;

use crate::accept::{OnConnection, Scheme};

pub(super) fn add_headers(
    response: &mut HttpResponseBuilder,
    request: &HttpRequest,
    node_status: &NodeStatus,
) {
    response.insert_header((CONTENT_SECURITY_POLICY, content_policy(request)));
    response.insert_header((REFERRER_POLICY, "no-referrer"));
    if node_status.tls.as_ref().is_some_and(|tls| !tls.also_clear) && is_default_port(request) {
        response.insert_header((STRICT_TRANSPORT_SECURITY, "max-age=86400"));
    }
}

/// Inline code and markup from strings are forbidden, so a key or value can never run as a script.
///
/// Connections are limited by scheme only. A list of members would be fixed when the page loads,
/// and the policy's grammar has no IPv6 addresses.
fn content_policy(request: &HttpRequest) -> String {
    let is_encrypted = matches!(request.of_connection(), Some(Scheme("https")));
    let schemes = if is_encrypted { "https: wss:" } else { "http: https: ws: wss:" };
    format!(
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; \
         connect-src {schemes}; base-uri 'none'; form-action 'none'; \
         frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"
    )
}

/// Browsers apply `Strict-Transport-Security` to all ports of a host. If a node on another port
/// than the default sent it, users would be locked out of the host's other, unencrypted services.
fn is_default_port(request: &HttpRequest) -> bool {
    let host =
        request.headers().get(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
    host.is_some_and(|host| host.port().is_none() && host.host() != "localhost")
}

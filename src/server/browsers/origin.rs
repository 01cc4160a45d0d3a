//! Refuses requests from foreign web pages, before any handler runs.
//!
//! Any page that a user visits can send requests here, but it cannot choose the `Host` and `Origin`
//! headers. To prevent DNS rebinding, the host must be a loopback name, an IP address, a member's
//! name or explicitly allowed. Websockets ignore the same-origin policy, so an origin must be the
//! host itself, explicitly allowed, or a member's client address (the web UI fails over between
//! members).

use std::net::IpAddr;

use actix_web::HttpResponse;
use actix_web::http::Uri;
use actix_web::http::header::{HOST, HeaderMap, HeaderValue, ORIGIN};
use quorate_actors::node_status::NodeStatus;
use quorate_actors::settings::Web;
use quorate_protocol::wire::client::shortened;

use crate::browsers;

/// Stands for an empty `Host`, which the web server would refuse. RFC 6761 §6.4 reserves the name.
pub(crate) const NO_HOST: &str = "invalid";

/// The reason to refuse a request, if any. `clients` returns the members' client addresses. With
/// `nameless`, a request without a host is accepted; browsers never send one.
#[must_use]
pub(crate) fn refusal(
    uri: &Uri,
    headers: &HeaderMap,
    web: &Web,
    nameless: bool,
    clients: impl Fn() -> Vec<String>,
) -> Option<String> {
    let host = host_of(uri, headers);
    if host.is_empty() && !nameless {
        return Some("the request names no Host".to_owned());
    }
    if !host.is_empty()
        && !host_allowed(&host, &web.allowed_hosts)
        && !clients().iter().any(|address| names(&host, address))
    {
        return Some(format!("Host \"{host}\" is not allowed: add it to http.allowed_hosts"));
    }
    if let Some(why) = browsers::refusal(uri.path(), headers) {
        return Some(why.to_owned());
    }
    let mut origins = headers.get_all(ORIGIN).map(|origin| origin.to_str().unwrap_or("?"));
    let strange = origins.find(|origin| {
        !origin_allowed(origin, &host, &web.allowed_origins)
            && !clients().iter().any(|address| is_member_at(origin, address))
    });
    strange
        .map(|origin| format!("Origin \"{origin}\" is not allowed: add it to http.allowed_origins"))
}

/// The request's host and port, or an empty string. An absolute URI overrides the `Host` header
/// (RFC 9112 §3.2.2).
pub(super) fn host_of(uri: &Uri, headers: &HeaderMap) -> String {
    if let Some(authority) = uri.authority() {
        let text = authority.as_str();
        return text.rsplit_once('@').map_or(text, |(_, host)| host).to_owned();
    }
    let named = headers.get(HOST).filter(|host| *host != NO_HOST).map(HeaderValue::as_bytes);
    String::from_utf8_lossy(named.unwrap_or_default()).into_owned()
}

/// The response to a refused request.
#[must_use]
pub(crate) fn forbidden(why: &str) -> HttpResponse {
    let why = shortened(why);
    HttpResponse::Forbidden().json(serde_json::json!({"code": "permission_denied", "message": why}))
}

fn host_allowed(host: &str, allowed: &[String]) -> bool {
    let name = without_port(host);
    let bare = name.trim_start_matches('[').trim_end_matches(']');
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    bare.parse::<IpAddr>().is_ok()
        || name == "localhost"
        || name.ends_with(".localhost")
        || allowed
            .iter()
            .any(|other| other.eq_ignore_ascii_case(&name) || other.eq_ignore_ascii_case(host))
}

/// Whether `host` and `address` have the same host name. Ports are ignored.
fn names(host: &str, address: &str) -> bool {
    let name = |text| without_port(text).trim_end_matches('.').to_ascii_lowercase();
    name(host) == name(address)
}

pub(super) fn without_port(host: &str) -> &str {
    match host.rsplit_once(':') {
        Some((name, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => {
            // An IPv6 address without brackets has no port.
            if name.contains(':') && !name.ends_with(']') { host } else { name }
        }
        _ => host,
    }
}

/// Whether the origin has this host and port. An origin leaves out its scheme's default port.
fn is_at(origin: &str, authority: &str) -> bool {
    let (of_page, default_port) = match origin.split_once("://") {
        Some(("http", rest)) => (rest, ":80"),
        Some(("https", rest)) => (rest, ":443"),
        _ => return false,
    };
    let short = authority.strip_suffix(default_port).unwrap_or(authority);
    of_page.eq_ignore_ascii_case(authority) || of_page.eq_ignore_ascii_case(short)
}

/// Whether the origin is that of the member with this client address. A member on loopback has all
/// names of its machine. One at another address has not: the browser's `localhost` may be elsewhere.
fn is_member_at(origin: &str, address: &str) -> bool {
    const THIS_MACHINE: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];
    let (name, port) = address.split_at(without_port(address).len());
    is_at(origin, address)
        || (THIS_MACHINE.contains(&name)
            && THIS_MACHINE.iter().any(|alias| is_at(origin, &format!("{alias}{port}"))))
}

fn origin_allowed(origin: &str, host: &str, allowed: &[String]) -> bool {
    is_at(origin, host) || allowed.iter().any(|other| other.eq_ignore_ascii_case(origin))
}

/// The client addresses of the current and recent members.
pub(crate) fn client_addresses(node_status: &NodeStatus) -> Vec<String> {
    let current = node_status.members().into_iter().map(|member| member.client);
    current.chain(node_status.leadership.former.recent(node_status.clock.now())).collect()
}

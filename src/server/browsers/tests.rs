//! The rules for hosts and origins as a naive model, against names that nearly follow them.

use std::net::Ipv4Addr;

use actix_web::http::Uri;
use actix_web::http::header::{HOST, HeaderMap, HeaderName, ORIGIN};
use quorate_actors::settings::Web;
use quorate_draw::{Draw, both_ways};

use super::{DESTINATION, SITE, hosts, origin};

/// The names and ports of the members' client addresses.
const MEMBERS: [(&str, &str); 3] =
    [("n2.db.internal", ":7101"), ("127.0.0.1", ":7102"), ("n3.db.internal", ":443")];
const THIS_MACHINE: [&str; 3] = ["localhost", "127.0.0.1", "[::1]"];

fn headers(all: &[(HeaderName, &str)]) -> HeaderMap {
    let mut headers = HeaderMap::new();
    all.iter().for_each(|(name, value)| headers.append(name.clone(), value.parse().unwrap()));
    headers
}

fn is_let_in(uri: &'static str, nameless: bool, all: &[(HeaderName, &str)]) -> bool {
    let web = Web {
        allowed_hosts: vec!["db.example".into(), "api.example:7101".into()],
        allowed_origins: vec!["https://ui.example".into()],
        ..Web::default()
    };
    let members = || MEMBERS.map(|(name, port)| [name, port].concat()).into();
    origin::refusal(&Uri::from_static(uri), &headers(all), &web, nameless, members).is_none()
}

/// A name and a port, near one of these.
fn near(draw: &mut Draw, addresses: &[(&str, &'static str)]) -> (String, &'static str) {
    let (name, port) = draw.pick(addresses);
    let other = draw.pick(&["", ":80", ":443", ":710", ":7101", ":7102", ":71010"]);
    (draw.near_host(&[name]), if draw.one_in(3) { other } else { port })
}

#[test]
fn a_host_must_be_an_address_or_the_name_of_loopback_of_a_member_or_in_the_list() {
    let others = ["localhost", "a.localhost", "10.0.0.5", "[::1]", "db.example", "api.example"];
    let known = [&MEMBERS[..], &others.map(|it| (it, ":7101"))].concat();
    both_ways(5_000, |draw| {
        let (name, port) = near(draw, &known);
        let host = format!("{name}{port}");
        let plain = name.trim_end_matches('.').to_lowercase();
        let expected = name.parse::<Ipv4Addr>().is_ok()
            || name == "[::1]"
            || plain.split('.').next_back() == Some("localhost")
            || plain == "db.example"
            || host.to_lowercase() == "api.example:7101"
            || MEMBERS.iter().any(|(member, _)| *member == plain);
        assert_eq!(is_let_in("/v1/kv/a", false, &[(HOST, host.as_str())]), expected, "{host}");
        expected
    });
}

#[test]
fn a_page_must_be_of_the_host_itself_of_a_member_or_in_the_list() {
    both_ways(10_000, |draw| {
        let host = draw.pick(&[("db.example", ":80"), ("db.example", ""), ("10.0.0.5", ":7101")]);
        let aliases = THIS_MACHINE.map(|it| (it, ":7102"));
        let trusted = [&MEMBERS[..], &aliases, &[host]].concat();
        let (name, port) =
            near(draw, &[&trusted[..], &[("ui.example", ""), (host.0, "")]].concat());
        let scheme = draw.near_host(&["http", "https"]);
        let page = format!("{scheme}://{name}{port}");
        let usual = [("http", ":80"), ("https", ":443")].into_iter().find(|it| it.0 == scheme);
        let is_at = |(own, own_port): &(&str, &str)| {
            usual.is_some_and(|(_, usual)| {
                port == *own_port || port.is_empty() && *own_port == usual
            }) && name.to_lowercase() == *own
        };
        let expected = page.to_lowercase() == "https://ui.example" || trusted.iter().any(is_at);
        let host = [host.0, host.1].concat();
        let mut all = vec![(HOST, &*host), (ORIGIN, &*page)];
        // A second origin that is allowed changes nothing.
        all.extend(draw.flag().then_some((ORIGIN, "https://ui.example")));
        all.rotate_left(draw.below(3));
        assert_eq!(is_let_in("/v1/kv/a", false, &all), expected, "{page} at {host}");
        expected
    });
}

#[test]
fn without_tls_only_the_listed_hosts_get_beyond_the_paths_of_commands() {
    both_ways(5_000, |draw| {
        let (name, port) = near(draw, &[("db.example", ":2379"), ("[::1]", ""), ("other", "")]);
        let paths = ["healthz", "v1/status", "v1/kv/a", "v1/%6bv/a", "v3/kv/range", "metrics"];
        let path = format!("/{}", draw.near_text(&paths));
        let Ok(uri) = path.parse::<Uri>() else { return false };
        let parts: Vec<_> = uri.path().split('/').collect();
        let is_for_commands = match parts[..] {
            ["", "healthz"] => true,
            ["", "v1", first, ..] => !first.starts_with("kv") && !uri.path().contains('%'),
            _ => false,
        };
        let expected = is_for_commands || ["db.example", "[::1]"].contains(&&*name.to_lowercase());
        let mut request = actix_http::Request::new();
        request.head_mut().uri = uri;
        request.head_mut().headers = headers(&[(HOST, format!("{name}{port}").as_str())]);
        let refusal = hosts::refusal(&request, &["db.example".into(), "::1".into()]);
        assert_eq!(refusal.is_none(), expected, "{name}{port} {path}");
        expected
    });
}

#[test]
fn a_foreign_page_may_only_link_to_the_ui_the_probes_and_the_metrics() {
    let open = ["/", "/ui", "/ui/", "/healthz", "/readyz", "/leaderz", "/voterz", "/metrics"];
    both_ways(2_000, |draw| {
        let path = draw.near_text(&[&open[..], &["/v1/kv/a"]].concat());
        let site = draw.near_text(&["same-origin", "none", "same-site", "cross-site"]);
        let destination = draw.near_text(&["document", "document", "iframe"]);
        let expected = ["same-origin", "none"].contains(&&*site)
            || destination == "document" && open.contains(&&*path);
        let found = super::refusal(
            &path,
            &headers(&[(SITE, site.as_str()), (DESTINATION, destination.as_str())]),
        );
        assert_eq!(found.is_none(), expected, "{path} {site} {destination}");
        expected
    });
}

#[test]
fn a_host_in_the_uri_counts_and_not_the_header() {
    assert!(is_let_in("http://localhost:7101/v1/kv/a", false, &[(HOST, "evil.example")]));
    assert!(!is_let_in("http://evil.example/v1/kv/a", false, &[(HOST, "localhost:7101")]));
    assert!(!is_let_in("http://localhost@evil.example/", false, &[(HOST, "localhost:7101")]));
}

#[test]
fn only_health_routes_accept_a_request_without_a_host_and_none_a_page_without_one() {
    assert!(is_let_in("/healthz", true, &[(HOST, "")]));
    assert!(!is_let_in("/healthz", true, &[(HOST, "evil.example")]));
    assert!(!is_let_in("/healthz", true, &[(HOST, ""), (ORIGIN, "http://evil.example")]));
    assert!(!is_let_in("/v1/kv/a", false, &[(HOST, "")]));
    assert!(!is_let_in("/v1/kv/a", false, &[(HOST, "localhost"), (ORIGIN, "null")]));
}

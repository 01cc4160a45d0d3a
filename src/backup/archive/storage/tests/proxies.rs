//! The choice of a proxy, and its errors. Only the mocks on loopback are contacted.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr};

use quorate_draw::{Draw, both_ways};

use super::super::Storage;
use super::super::aws_settings::Environment;
use super::super::bucket::Bucket;
use super::super::proxy::Proxy;
use super::{EMPTY_LIST, KEYS, Mock, error, home};

fn chosen(variables: &str, url: &str) -> io::Result<String> {
    let proxy = Proxy::for_url(&home(variables, "").1, &url.parse().unwrap())?;
    Ok(proxy.map(|it| it.server.host().to_owned()).unwrap_or_default())
}

#[test]
fn the_scheme_of_the_url_chooses_the_variable() {
    for (variables, for_http, for_https) in [
        ("HTTPS_PROXY=http://a:1", "", "a"),
        ("HTTP_PROXY=a:1", "a", ""),
        ("http_proxy=a HTTP_PROXY=b https_proxy=https://c/ HTTPS_PROXY=d", "a", "c"),
        ("ALL_PROXY=a https_proxy=b", "a", "b"),
        ("ALL_PROXY=socks5://a HTTP_PROXY=b HTTPS_PROXY=c", "b", "c"),
        ("all_proxy=a no_proxy=other.test NO_PROXY=*", "a", "a"),
    ] {
        assert_eq!(chosen(variables, "http://s3.test").unwrap(), for_http, "{variables}");
        assert_eq!(chosen(variables, "https://s3.test").unwrap(), for_https, "{variables}");
    }
}

/// Whether a server is reached without the proxy, if `item` is somewhere in `no_proxy`.
fn is_direct(draw: &mut Draw, item: &str, server: &str) -> bool {
    let (before, after) = draw.pick(&[("", ""), ("other.example,", ",,"), ("10.9.9.9, ", " b")]);
    let variables = [("https_proxy", "a".to_owned()), ("NO_PROXY", [before, item, after].concat())];
    let variables = variables.map(|(name, value)| (name.to_owned(), value)).into();
    let url = format!("https://{server}").parse().unwrap();
    Proxy::for_url(&Environment { variables, home: None }, &url).unwrap().is_none()
}

/// The port of an item and that of a server, and whether they agree.
fn ports(draw: &mut Draw) -> (&'static str, &'static str, bool) {
    let of_item = draw.pick(&["", "", "", ":443", ":43", ":9000", ":900"]);
    let of_server = draw.pick(&["", ":9000", ":9001", ":19000"]);
    let agree = ["", if of_server.is_empty() { ":443" } else { of_server }].contains(&of_item);
    (of_item, of_server, agree)
}

#[test]
fn a_domain_in_no_proxy_covers_itself_and_its_subdomains() {
    let labels = |name: &str| -> Vec<String> {
        name.trim_matches('.').split('.').map(str::to_lowercase).collect()
    };
    both_ways(5_000, |draw| {
        let domain =
            draw.near_host(&["corp.test", ".corp.test", "*.corp.test", "s3.corp.test", "*"]);
        let host = draw.near_host(&["corp.test", "s3.corp.test", "a.s3.corp.test"]);
        let (port, own_port, agree) = ports(draw);
        if host.trim_matches('.').is_empty() {
            return false;
        }
        let wanted = labels(domain.strip_prefix("*.").unwrap_or(&domain));
        let is_covered = agree && (domain == "*" || labels(&host).ends_with(&wanted));
        let (item, server) = (domain + port, host + own_port);
        assert_eq!(is_direct(draw, &item, &server), is_covered, "{item} {server}");
        is_covered
    });
}

#[test]
fn an_address_in_no_proxy_covers_itself_and_a_network_its_addresses() {
    let written = |bits: &[bool]| {
        let number = bits.iter().fold(0_u128, |number, bit| (number << 1) | u128::from(*bit));
        match u32::try_from(number).ok().filter(|_| bits.len() == 32) {
            Some(short) => Ipv4Addr::from_bits(short).to_string(),
            None => format!("[{}]", Ipv6Addr::from_bits(number)),
        }
    };
    both_ways(3_000, |draw| {
        let [width, own_width] = draw.pick(&[[32, 32], [32, 32], [128, 128], [128, 32], [32, 128]]);
        let network = draw.list(width..=width, Draw::flag);
        let length = draw.pick(&[0, 8, 17, width - 1, width, width + 1]);
        let mut own = network.clone();
        own.resize(own_width, false);
        if let Some(bit) = own.get_mut((length + draw.below(3)).saturating_sub(1)) {
            *bit = !*bit;
        }
        let (port, own_port, agree) = ports(draw);
        let bare = written(&network).replace(['[', ']'], "");
        let is_in = width == own_width && length <= width && own[..length] == network[..length];
        let (item, is_covered) = match draw.below(4) {
            0 => (written(&network) + port, agree && own == network),
            1 => (bare, own == network),
            _ => (format!("{bare}/{length}"), is_in),
        };
        let server = written(&own) + own_port;
        assert_eq!(is_direct(draw, &item, &server), is_covered, "{item} {server}");
        is_covered
    });
}

#[test]
fn an_address_is_not_a_domain_and_does_not_end_in_a_port() {
    assert_eq!(chosen("https_proxy=a no_proxy=0.0.1", "https://10.0.0.1").unwrap(), "a");
    assert_eq!(chosen("https_proxy=a no_proxy=::1", "https://[::1]:1").unwrap(), "");
}

#[test]
fn a_proxy_that_cannot_be_used_is_refused_without_its_password() {
    for proxy in ["socks5://me:hidden@a", "http://me:hidden/x@a", "http://me:hidden#@a", "http://"]
    {
        let said =
            chosen(&format!("ALL_PROXY={proxy}"), "https://s3.test").unwrap_err().to_string();
        assert!(said.contains("ALL_PROXY is not") && !said.contains("hidden"), "{said}");
    }
}

#[test]
fn a_proxy_sees_no_credential_in_a_url_and_is_named_in_errors() {
    let server = Mock::script(&[(200, EMPTY_LIST)]);
    let proxy = Mock::script(&[(200, EMPTY_LIST), (407, ""), (403, &error("AccessDenied"))]);
    let address = proxy.url.strip_prefix("http://").unwrap();
    let variables = format!("{KEYS} AWS_SESSION_TOKEN=session http_proxy=http://me:word@{address}");
    let (_home, bucket) = server.bucket(&variables, "");
    bucket.list("").unwrap();
    let head = &proxy.seen("x-amz-security-token: session")[0].head;
    assert!(head.starts_with(&format!("GET {}/bucket/?list-type=2 HTTP", server.url)), "{head}");
    let name = format!("the proxy {address} (http_proxy)");
    let said = |bucket: &Bucket| bucket.list("").unwrap_err().to_string();
    assert!(said(&bucket).starts_with(&format!("{name} answers 407")));
    assert!(said(&bucket).starts_with(&format!("S3, through {name}, answers 403 AccessDenied")));
    assert!(server.seen("").is_empty());
}

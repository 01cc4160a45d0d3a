//! The choice of a proxy, and its errors. Only the mocks on loopback are contacted.

use std::io;

use super::super::Storage;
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

#[test]
fn no_proxy_takes_domains_ports_and_networks() {
    for (exceptions, server, is_direct) in [
        ("*", "s3.corp.test", true),
        ("other.test,CORP.test", "s3.corp.test", true),
        (".corp.test", "corp.test", true),
        ("*.corp.test", "s3.corp.test.", true),
        ("corp.test,,", "s3.acorp.test", false),
        ("corp.test:443", "s3.corp.test", true),
        ("corp.test:9000", "s3.corp.test:9001", false),
        ("10.0.0.1:9000", "10.0.0.1:9000", true),
        ("0.0.1", "10.0.0.1", false),
        ("10.0.0.0/8", "10.1.2.3", true),
        ("10.0.0.0/16,10.1.2.3/33,::/0", "10.1.2.3", false),
        ("::1", "[::1]:1", true),
        ("[::1]:9000", "[::1]:9000", true),
        ("fd00::/8", "[fd12::1]", true),
    ] {
        let variables = format!("https_proxy=a NO_PROXY={exceptions}");
        let proxy = chosen(&variables, &format!("https://{server}")).unwrap();
        assert_eq!(proxy.is_empty(), is_direct, "{exceptions} {server}");
    }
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

//! Requests as Java, nginx, HAProxy and curl send them with their default settings.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use quorate_harness::{Setup, wait_until};

use super::raw_client::{ask, raw};
use super::*;

const OFFERS: [&str; 2] = [
    "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAEAAEAA\r\n",
    "Connection: upgrade\r\n",
];

/// Sends a request and returns the head of its response. The body is read and dropped.
fn exchange(connection: &mut BufReader<TcpStream>, request: &str) -> String {
    connection.get_mut().write_all(request.as_bytes()).unwrap();
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(connection.read_line(&mut head).unwrap() > 0, "closed before {request}");
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    connection.read_exact(&mut vec![0; length.parse().unwrap()]).unwrap();
    head
}

#[tokio::test]
async fn a_declined_upgrade_keeps_the_connection_or_announces_the_close() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("a", "1").await.unwrap();
    let address = cluster.endpoint(1);
    for offer in OFFERS {
        let mut connection = BufReader::new(TcpStream::connect(address).unwrap());
        connection.get_ref().set_read_timeout(Some(TIMEOUT)).unwrap();
        let mut send = |line: &str, rest: &str| {
            exchange(
                &mut connection,
                &format!("{line} HTTP/1.1\r\nHost: {address}\r\n{offer}{rest}"),
            )
        };
        for (line, rest, status) in [
            ("PUT /v1/kv/a", "Content-Length: 1\r\n\r\n2", 200),
            ("POST /v3/kv/put", "Content-Length: 14\r\n\r\n{\"key\":\"YQ==\"}", 200),
            ("GET /version", "\r\n", 200),
            ("GET /nothing", "\r\n", 404),
            ("PUT /v1/kv/a", "Transfer-Encoding: chunked\r\n\r\n1\r\n3\r\n0\r\n\r\n", 200),
        ] {
            let head = send(line, rest);
            assert!(head.starts_with(&format!("HTTP/1.1 {status}")), "{line}: {head}");
            assert!(!head.contains("connection:"), "{line}: {head}");
        }
        // After a body in chunks, the node no longer removes the offer.
        assert!(send("GET /v1/kv/a", "\r\n").contains("connection: close"));
    }
    let websocket = "Connection: Upgrade\r\nUpgrade: websocket";
    let declined =
        raw(address, &format!("GET /version HTTP/1.1\r\nHost: a\r\n{websocket}\r\n\r\n"));
    assert_eq!(declined.header("Connection"), "close");
}

#[tokio::test]
async fn curl_may_post_nothing_through_nginx_and_leave_its_url_as_typed() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("é<1>", "there").await.unwrap();
    let address = cluster.endpoint(1);
    let opened = raw(address, "POST /v1/session HTTP/1.0\r\nHost: localhost\r\n\r\n");
    assert!(opened.json()["session"].is_u64(), "{opened:?}");
    assert_eq!(ask(address, "GET", "/v1/kv/é<1>", &[], "").body, "there");
    assert_eq!(
        ask(address, "GET", "/v1/kv?prefix=é<", &[], "").json()["entries"][0]["key"],
        "é<1>"
    );
}

#[test]
fn options_succeeds_only_while_the_probe_does() {
    let mut cluster = Setup::new(quorate(), 2).prepare();
    cluster.start_node(1);
    let address = cluster.endpoint(1).to_owned();
    wait_until("the node", || TcpStream::connect(&address).is_ok());
    let status = |method, path| raw(&address, &format!("{method} {path} HTTP/1.0\r\n\r\n")).status;
    let probes = ["/readyz", "/voterz", "/health", "/readyz?verbose"];
    for path in probes.into_iter().chain(["/leaderz"]) {
        assert_eq!(["OPTIONS", "POST"].map(|method| status(method, path)), [503, 405], "{path}");
    }
    // A browser must get past its preflight, to read why the probe fails.
    let origin = format!("http://{address}");
    let preflight = [("Origin", &origin[..]), ("Access-Control-Request-Method", "GET")];
    assert_eq!(ask(&address, "OPTIONS", "/readyz", &preflight, "").status, 204);
    cluster.start_node(2);
    for path in probes {
        wait_until(path, || status("OPTIONS", path) == 204);
    }
}

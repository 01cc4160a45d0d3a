//! Requests as Java, nginx, HAProxy and curl send them with their default settings.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use quorate_harness::{Setup, wait_until};
use quorate_raft::Random;

use super::raw_client::{ask, raw};
use super::*;

const OFFERS: [&str; 3] = [
    "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AAEAAEAA\r\n",
    "Connection: upgrade\r\n",
    "Connection: Upgrade\r\nUpgrade: websocket\r\n",
];

fn connect(address: &str) -> BufReader<TcpStream> {
    let socket = TcpStream::connect(address).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.set_write_timeout(Some(TIMEOUT)).unwrap();
    socket.set_nodelay(true).unwrap();
    BufReader::new(socket)
}

/// Sends a request and returns the head of its response. The body is read and dropped.
fn exchange(connection: &mut BufReader<TcpStream>, request: &str) -> String {
    connection.get_mut().write_all(request.as_bytes()).unwrap();
    response(connection).0
}

/// The head and the body of the next response.
fn response(connection: &mut BufReader<TcpStream>) -> (String, String) {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        assert!(connection.read_line(&mut head).unwrap() > 0, "closed without a response");
    }
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")).unwrap();
    let mut body = vec![0; length.parse().unwrap()];
    connection.read_exact(&mut body).unwrap();
    (head, String::from_utf8(body).unwrap())
}

#[tokio::test]
async fn a_declined_upgrade_keeps_the_connection_or_announces_the_close() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("a", "1").await.unwrap();
    let address = cluster.endpoint(1);
    for offer in OFFERS {
        let mut connection = connect(address);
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
            ("GET /v1/kv/a", "\r\n", 200),
        ] {
            let head = send(line, rest);
            assert!(head.starts_with(&format!("HTTP/1.1 {status}")), "{line}: {head}");
            assert!(!head.contains("connection:"), "{line}: {head}");
        }
    }
    let websocket = "Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Key: a";
    let declined =
        raw(address, &format!("GET /version HTTP/1.1\r\nHost: a\r\n{websocket}\r\n\r\n"));
    assert_eq!(declined.header("Connection"), "close");
}

/// The header and the body for `value` in chunks, in any spelling that the node accepts.
fn in_chunks(mut value: &str, random: &mut Random) -> String {
    let mut parts = vec!["Transfer-Encoding: chunked\r\n\r\n".to_owned()];
    while !value.is_empty() {
        let chunk;
        (chunk, value) = value.split_at(pick(random, &[1, 10, 171, 4_096]).min(value.len()));
        let size = pick(random, &[format!("{:x}", chunk.len()), format!("{:04X}", chunk.len())]);
        let extension = pick(random, &["", "", " ", ";a=1", "\t;0=\"f\""]);
        parts.push(format!("{size}{extension}\r\n{chunk}\r\n"));
    }
    let end = pick(random, &["0", "00;a", "0\r\nA: 1\r\nB: 2"]);
    parts.concat() + end + "\r\n\r\n"
}

fn pick<T: Clone>(random: &mut Random, choices: &[T]) -> T {
    choices[usize::try_from(random.below(choices.len() as u64)).unwrap()].clone()
}

#[tokio::test]
async fn no_body_is_taken_for_a_head_and_no_offer_after_it_changes_a_response() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("a", "1").await.unwrap();
    let mut connection = connect(cluster.endpoint(1));
    let head = |method, offer| format!("{method} /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n{offer}");
    let like_a_head = head("GET", OFFERS[0]) + "\r\n";
    let offers = ["", OFFERS[0], OFFERS[1], OFFERS[2]];
    for seed in 0..100 {
        let random = &mut Random::new(seed);
        let parts = [like_a_head.as_str(), "0\r\n\r\n", "\r\n", "\r", "f"];
        let value: String = (0..pick(random, &[0, 3, 200])).map(|_| pick(random, &parts)).collect();
        let with_length = format!("Content-Length: {}\r\n\r\n{value}", value.len());
        let body = if seed % 4 == 0 { with_length } else { in_chunks(&value, random) };
        let [put, get] = ["PUT", "GET"].map(|method| head(method, pick(random, &offers)));
        let both = format!("{put}{body}{get}\r\n");
        for piece in both.as_bytes().chunks(pick(random, &[7, 100, 100_000])) {
            connection.get_mut().write_all(piece).unwrap();
        }
        let [(put, _), (get, stored)] = [(); 2].map(|()| response(&mut connection));
        for head in [put, get] {
            let is_plain = head.starts_with("HTTP/1.1 200") && !head.contains("connection:");
            assert!(is_plain, "seed {seed}: {head}");
        }
        assert_eq!(stored, value, "seed {seed}");
    }
}

#[tokio::test]
async fn a_refused_body_keeps_the_connection_or_announces_the_close() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("a", "1").await.unwrap();
    cluster.quorate(&["auth", "init"]).success();
    let put = "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer wrong\r\n\
               Transfer-Encoding: chunked\r\n\r\n";
    let chunk = format!("2000\r\n{}\r\n", "a".repeat(0x2000));
    for chunks in [1, 48, 64, 96, 128, 256].repeat(3) {
        let mut connection = connect(cluster.endpoint(1));
        let head = exchange(&mut connection, &format!("{put}{}0\r\n\r\n", chunk.repeat(chunks)));
        assert!(head.starts_with("HTTP/1.1 401"), "{head}");
        if !head.contains("connection: close") {
            exchange(&mut connection, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n");
        }
    }
    let mut stalled = connect(cluster.endpoint(1));
    let head = exchange(&mut stalled, &format!("{put}{chunk}"));
    assert!(head.starts_with("HTTP/1.1 401") && head.contains("connection: close"), "{head}");
    assert_eq!(stalled.read(&mut [0]).unwrap(), 0);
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

/// A proxy may end the body at the bare line feeds, and take the rest for another request.
#[tokio::test]
async fn a_trailer_with_a_bare_line_feed_writes_nothing_and_ends_the_connection() {
    let cluster = Cluster::start(quorate(), 1, "");
    let client = cluster.client().await;
    client.put("a", "old").await.unwrap();
    let put = "PUT /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n";
    let chunks = "Transfer-Encoding: chunked\r\n\r\n3\r\nnew\r\n0\r\nA: \n\n1\r\n\r\n";
    let both = format!("{put}{chunks}{put}Content-Length: 4\r\n\r\nnext");
    let mut connection = connect(cluster.endpoint(1));
    connection.get_mut().write_all(both.as_bytes()).unwrap();
    let mut responses = String::new();
    connection.read_to_string(&mut responses).unwrap();
    assert!(!responses.contains("HTTP/1.1 200"), "{responses}");
    assert_eq!(ask(cluster.endpoint(1), "GET", "/v1/kv/a", &[], "").body, "old");
}

#[tokio::test]
async fn scripts_and_health_checks_may_repeat_a_type_or_send_an_odd_host() {
    let cluster = Cluster::start(quorate(), 1, "");
    cluster.client().await.put("key", "there").await.unwrap();
    let get = |path, headers| {
        let head = format!("GET {path} HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\r\n");
        raw(cluster.endpoint(1), &head).status
    };
    let twice = "Host: localhost\r\nContent-Type: text/plain\r\ncontent-type: text/plain";
    assert_eq!(get("/v1/kv/key", twice), 200);
    for host in ["Host:", "Host: /run/proxy.sock", "Host: evil.example/@localhost"] {
        assert_eq!([get("/healthz", host), get("/v1/kv/key", host)], [200, 403], "{host}");
    }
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

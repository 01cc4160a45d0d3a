//! Ordinary requests for a key bypass the router. A client must not be able to see that.

use std::collections::BTreeSet;

use super::raw_client::{Answer, ask, raw};
use super::*;

/// Only the router recognizes this spelling of `/v1/kv/`.
const ROUTED: &str = "/v1/%6bv/";
const DIRECT: &str = "/v1/kv/";

/// The status, headers and body, without the numbers that change from one write to the next.
fn shape(answer: &Answer) -> (u16, BTreeSet<String>) {
    let lines = answer.head.lines().chain([&answer.body[..]]);
    let lines = lines.filter(|line| !line.starts_with("date:"));
    let lines = lines.map(|line| line.replace(ROUTED, DIRECT).replace(char::is_numeric, ""));
    (answer.status, lines.collect())
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn the_shortcut_answers_like_the_router_on_every_node() {
    let cluster = steady::start("");
    let leader = cluster.leader().await;
    cluster.settled().await;
    let cases = [
        ("PUT", "a", None, "one", 200),
        ("PUT", "a/b%0A%ff?ttl_ms=60000", None, "", 200),
        ("PUT", "a", Some(("X-Unknown", "ignored")), "one", 200),
        ("PUT", "a", Some(("If-None-Match", "*")), "two", 412),
        ("PUT", "a", Some(("Content-Encoding", "gzip")), "two", 415),
        ("PUT", "a", Some(("Idempotency-Key", "x")), "two", 400),
        ("PUT", "a", Some(("Origin", "http://other.example")), "", 403),
        ("PUT", "a?leese=1", None, "two", 400),
        ("PUT", "", None, "two", 400),
        ("POST", "a?op=append", None, "two", 200),
        ("GET", "a", None, "", 200),
        ("GET", "a", Some(("If-None-Match", "*")), "", 304),
        ("GET", "a", Some(("If-Match", "\"x\"")), "", 412),
        ("GET", "a", Some(("Sec-Fetch-Site", "cross-site")), "", 403),
        ("GET", "missing", None, "", 404),
        ("HEAD", "a", None, "", 200),
        ("DELETE", "missing", None, "{}", 200),
        ("DELETE", "a", None, "two", 400),
        ("PATCH", "a", None, "", 405),
    ];
    for (method, key, header, body, status) in cases {
        for (id, address) in &cluster.addresses {
            let send =
                |path| ask(address, method, &format!("{path}{key}"), header.as_slice(), body);
            let direct = send(DIRECT);
            assert_eq!(shape(&direct), shape(&send(ROUTED)), "{method} {key} {header:?}");
            assert!(*id != leader || direct.status == status, "{method} {key}: {direct:?}");
        }
    }
}

#[tokio::test]
async fn the_limit_of_a_value_counts_all_chunks_of_the_body() {
    let cluster = Cluster::start(quorate(), 1, "[limits]\nvalue_bytes = 1024");
    let address = cluster.endpoint(cluster.leader().await);
    let first = "a".repeat(1_023);
    for (last, status) in [("b", 200), ("cc", 413)] {
        let request = format!(
            "PUT /v1/kv/a HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
             Transfer-Encoding: chunked\r\n\r\n3ff\r\n{first}\r\n{}\r\n{last}\r\n0\r\n\r\n",
            last.len()
        );
        assert_eq!(raw(address, &request).status, status);
    }
    assert_eq!(ask(address, "GET", "/v1/kv/a", &[], "").body, first + "b");
}

#[tokio::test]
async fn concurrent_writes_are_executed_once_and_get_their_own_answers() {
    let cluster = Cluster::start(quorate(), 1, "");
    let address = cluster.endpoint(cluster.leader().await);
    std::thread::scope(|scope| {
        for size in 1..=48 {
            scope.spawn(move || {
                let path = format!("/v1/kv/{size}?op=append");
                for count in 1..=10 {
                    let answer = ask(address, "POST", &path, &[], &"x".repeat(size));
                    assert_eq!(answer.json()["length"], count * size, "{answer:?}");
                }
            });
        }
    });
}

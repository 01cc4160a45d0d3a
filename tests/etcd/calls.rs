//! The calls on keys and leases, and the ways by which they reach a node.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use quorate_harness::TIMEOUT;
use serde_json::{Value, json};

use crate::etcd::{Gateway, b64, start, steady};

fn entry(key: &str, value: &str) -> Value {
    json!({"key": b64(key), "value": b64(value)})
}

#[test]
fn every_node_serves_keys_and_leases_and_shows_its_own_writes_at_once() {
    let cluster = steady::start("[http]\nenabled = false\nui = false\n");
    let read = json!({"key": b64("a"), "serializable": true});
    for address in cluster.endpoints() {
        let node = Gateway::at(&address);
        for round in 0..10 {
            let put = node.ok("/kv/put", &entry("a", &round.to_string()));
            let found = node.ok("/kv/range", &read);
            assert_eq!(found["kvs"][0]["mod_revision"], put["header"]["revision"]);
        }
        let lease = json!({"ID": node.ok("/lease/grant", &json!({"TTL": 60}))["ID"]});
        node.ok("/kv/put", &json!({"key": b64("a"), "lease": lease["ID"]}));
        assert_eq!(node.ok("/kv/lease/timetolive", &lease)["grantedTTL"], "60");
        assert_eq!(node.ok("/lease/leases", &json!({}))["leases"], json!([lease]));
        let revoked = node.ok("/lease/revoke", &lease);
        let (_, found) = node.send("POST", "/v3beta/kv/range", &read.to_string()).unwrap();
        assert_eq!(found["header"]["revision"], revoked["header"]["revision"]);
        assert_eq!(found["kvs"], Value::Null);
    }
}

#[tokio::test]
async fn the_api_is_absent_from_the_peer_address_and_when_it_is_turned_off() {
    let on = start(1, "");
    let off =
        quorate_harness::Cluster::start(crate::etcd::quorate(), 1, "[etcd]\nenabled = false\n");
    off.leader().await;
    let peer = &on.addresses_of(1).0;
    for node in [Gateway::at(peer), Gateway::at(off.endpoint(1))] {
        assert_eq!(node.post("/kv/put", &entry("a", "1")).0, 404);
        assert_eq!(node.get("/health").0, 404);
        assert_eq!(node.get("/version").0, 404);
    }
}

#[test]
fn programs_may_use_any_host_name_and_foreign_pages_are_refused() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let by_name = node.with("Host", "etcd.example:2379");
    by_name.ok("/kv/put", &entry("a", "1"));
    assert_eq!(by_name.get("/version").0, 200);
    assert_eq!(by_name.get("/health").0, 200);
    assert_eq!(by_name.get("/v3/kv/range").0, 405);
    assert_eq!(by_name.get("/v1/kv/a").0, 403);
    for page in [&by_name, &node].map(|to| to.with("Origin", "http://etcd.example:2379")) {
        assert_eq!(page.post("/kv/put", &entry("a", "2")).0, 403);
        assert_eq!(page.get("/health").0, 403);
    }
    let own_page = node.with("Origin", &format!("http://{}", cluster.endpoint(1)));
    assert_eq!(own_page.ok("/kv/range", &entry("a", ""))["kvs"][0]["value"], b64("1"));
}

#[tokio::test]
async fn a_write_with_an_idempotency_key_runs_once_on_whichever_nodes_it_arrives() {
    let cluster = steady::start("");
    let leader = Gateway::at(cluster.endpoint(cluster.leader().await));
    let session = leader.send("POST", "/v1/session", "").unwrap().1["session"].take();
    let keyed = |node: &Gateway, id: u64| node.with("Idempotency-Key", &format!("{session}/{id}"));
    let lease = keyed(&leader, 2).ok("/lease/grant", &json!({"TTL": 60}));
    for node in cluster.endpoints().iter().map(|address| Gateway::at(address)) {
        assert_eq!(keyed(&node, 1).ok("/kv/put", &entry("a", "1"))["header"]["revision"], "2");
        assert_eq!(keyed(&node, 2).ok("/lease/grant", &json!({"TTL": 60}))["ID"], lease["ID"]);
    }
    for wrong in [keyed(&leader, 2), leader.with("Idempotency-Key", "once")] {
        let (status, refusal) = wrong.post("/kv/put", &entry("a", "2"));
        assert!(status == 400 && refusal.to_string().contains("Idempotency-Key"), "{refusal}");
    }
    assert_eq!(leader.ok("/kv/range", &entry("a", ""))["kvs"][0]["version"], "1");
}

#[test]
fn leases_are_listed_by_expiry_and_then_in_the_order_of_their_grants() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    for (id, ttl) in [(1, 900), (5, 600), (4, 600), (3, 600), (2, 600)] {
        node.ok("/lease/grant", &json!({"ID": id, "TTL": ttl}));
    }
    let expected = ["5", "4", "3", "2", "1"].map(|id| json!({"ID": id}));
    assert_eq!(node.ok("/lease/leases", &json!({}))["leases"], json!(expected));
}

#[test]
fn calls_and_their_errors_are_counted() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    node.ok("/kv/put", &entry("a", "1"));
    assert_eq!(node.post("/kv/put", &json!({"key": b64("a"), "lease": 7})).0, 404);
    let (_, metrics) = node.get("/metrics");
    for line in ["requests_total{operation=\"put\"} 2\n", "errors_total{code=\"not_found\"} 1\n"] {
        assert!(metrics.as_str().unwrap().contains(line), "{line}: {metrics}");
    }
}

/// Renews a lease. Returns the response's head, and its body up to the last chunk or the end.
fn renew_raw(socket: &mut BufReader<TcpStream>, version: &str, lease: u64) -> (String, String) {
    let body = json!({"ID": lease}).to_string();
    let head = format!("POST /v3/lease/keepalive HTTP/{version}\r\nhost: etcd");
    let request = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    socket.get_mut().write_all(request.as_bytes()).unwrap();
    let mut text = String::new();
    while !text.ends_with("\r\n0\r\n\r\n") && socket.read_line(&mut text).unwrap() > 0 {}
    let (head, body) = text.split_once("\r\n\r\n").unwrap();
    (head.to_owned(), body.to_owned())
}

#[test]
fn streams_have_one_response_in_each_chunk_and_keep_their_connection() {
    let cluster = start(1, "");
    let socket = TcpStream::connect(cluster.endpoint(1)).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut socket = BufReader::new(socket);
    for lease in [1, 1_000] {
        let (head, body) = renew_raw(&mut socket, "1.1", lease);
        assert_eq!(head.matches("transfer-encoding: chunked").count(), 1, "{head}");
        assert!(head.contains("content-type: application/json"), "{head}");
        let line = body.split("\r\n").nth(1).unwrap();
        assert_eq!(body, format!("{:x}\r\n{line}\r\n0\r\n\r\n", line.len()));
    }
    let (head, body) = renew_raw(&mut socket, "1.0", 7);
    assert!(!head.contains("transfer-encoding"), "{head}");
    assert_eq!(serde_json::from_str::<Value>(&body).unwrap()["result"]["ID"], "7");
}

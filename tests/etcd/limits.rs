//! The limits on bodies, waiting calls, connections and unread responses.

use std::io::{Read, Write};
use std::net::TcpStream;

use quorate_harness::{Cluster, wait_until};
use serde_json::{Value, json};

use crate::etcd::{Gateway, b64, start};

/// The lowest effective value of this limit: a node raises it to four times `limits.request_bytes`.
const ARRIVING: &str = "[limits]\narriving_bytes = 8_388_608\n";

/// Sends a call whose body lacks its last `missing` bytes, and reads nothing.
fn begin(cluster: &Cluster, path: &str, body: &str, missing: usize) -> TcpStream {
    let mut socket = TcpStream::connect(cluster.endpoint(1)).unwrap();
    let length = body.len() + missing;
    let head = format!("POST /v3{path} HTTP/1.1\r\nhost: etcd\r\ncontent-length: {length}\r\n\r\n");
    socket.write_all((head + body).as_bytes()).unwrap();
    socket
}

fn entry(key: &str, bytes: usize) -> Value {
    json!({"key": b64(key), "value": b64(vec![7; bytes])})
}

#[test]
fn a_body_over_the_limit_is_refused_with_the_limit() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    for (path, limit) in [("/v3/kv/put", 4 << 20), ("/v3/auth/authenticate", 64 << 10)] {
        let (status, refusal) = node.send("POST", path, &" ".repeat(2 * limit)).unwrap();
        assert!(status == 400 && refusal.to_string().contains(&limit.to_string()), "{refusal}");
    }
    let large = entry("a", 1_500_000);
    node.ok("/kv/put", &large);
    assert!(node.ok("/kv/range", &entry("a", 0))["kvs"][0]["value"] == large["value"]);
}

#[test]
fn waiting_calls_share_the_limit_of_http_requests() {
    let cluster = start(1, "[limits]\nhttp_requests = 2\n");
    let node = Gateway::at(cluster.endpoint(1));
    let mut waiting = Vec::new();
    wait_until("a refusal by both protocols", || {
        waiting.extend([(); 2].map(|()| begin(&cluster, "/kv/put", "{", 1)));
        std::thread::scope(|scope| {
            let get = scope.spawn(|| node.get("/v1/kv/a").0);
            (node.post("/kv/put", &entry("a", 1)).0, get.join().unwrap()) == (429, 503)
        })
    });
    assert!(cluster.last_lines(1, 20).contains("too many are waiting (limits.http_requests)"));
    assert_eq!(node.get("/health").0, 200);
    drop(waiting);
    wait_until("a free slot", || node.post("/kv/put", &entry("a", 1)).0 == 200);
}

#[test]
fn unfinished_bodies_hold_back_only_the_largest_requests() {
    let cluster = start(1, ARRIVING);
    let node = Gateway::at(cluster.endpoint(1));
    let large = entry("a", 1_500_000);
    let mut unfinished = Vec::new();
    wait_until("a refusal", || {
        unfinished.push(begin(&cluster, "/kv/put", &" ".repeat(4_000_000), 1));
        node.post("/kv/put", &large).0 == 429
    });
    node.ok("/kv/put", &entry("a", 600_000));
    drop(unfinished);
    wait_until("free memory", || node.post("/kv/put", &large).0 == 200);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn unread_responses_of_transactions_hold_back_no_other_call() {
    let cluster = start(1, ARRIVING);
    let node = Gateway::at(cluster.endpoint(1));
    for key in 0..10 {
        node.ok("/kv/put", &entry(&key.to_string(), 1 << 20));
    }
    for key in 0..20 {
        node.ok("/kv/put", &entry(&format!("small/{key}"), 100_000));
    }
    let all = json!({"success": [{"request_range": {"key": b64("\0"), "range_end": b64("\0")}}]});
    let mut unread = [(); 3].map(|()| begin(&cluster, "/kv/txn", &all.to_string(), 0));
    unread.iter_mut().for_each(|socket| socket.read_exact(&mut [0]).unwrap());
    assert_eq!(node.ok("/kv/txn", &all)["responses"][0]["response_range"]["count"], "30");
    node.ok("/kv/range", &json!({"key": b64("small/"), "range_end": b64("small0")}));
    let deleted = node
        .ok("/kv/deleterange", &json!({"key": b64("0"), "range_end": b64("2"), "prev_kv": true}));
    assert_eq!(deleted["deleted"], "2", "a write that was executed is never refused");
}

#[test]
fn a_connection_over_the_limit_gets_the_probes_but_no_calls() {
    let cluster = start(1, "[limits]\nconnections = 4\nconnections_per_address = 4\n");
    let node = Gateway::at(cluster.endpoint(1));
    let _open: Vec<_> = (0..6).map(|_| begin(&cluster, "/kv/put", "{", 1)).collect();
    let (_, refusal) = node.post("/kv/put", &entry("a", 1));
    assert!(
        refusal["code"] == 14 && refusal.to_string().contains("limits.connections"),
        "{refusal}"
    );
    assert_eq!(node.get("/health").0, 200);
}

/// Writes 10,240 keys, and returns their range.
fn many_keys(node: &Gateway) -> Value {
    for batch in 0..80 {
        let put = |key| json!({"request_put": entry(&format!("k/{batch}/{key}"), 1)});
        node.ok("/kv/txn", &json!({"success": (0..128).map(put).collect::<Vec<_>>()}));
    }
    json!({"key": b64("k/"), "range_end": b64("k0")})
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_delete_of_more_than_10_000_keys_is_one_revision_and_survives_a_restart() {
    let mut cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    assert_eq!(node.ok("/kv/deleterange", &many_keys(&node))["deleted"], "10240");
    let mut all = many_keys(&node);
    let txn = node.ok("/kv/txn", &json!({"success": [{"request_delete_range": all}]}));
    assert_eq!(txn["responses"][0]["response_delete_range"]["deleted"], "10240");
    assert_eq!(txn["header"]["revision"], "163");
    cluster.restart_all();
    node.wait_until_healthy();
    assert_eq!(node.ok("/kv/range", &all)["count"], Value::Null);
    all["revision"] = json!(162);
    assert_eq!(node.ok("/kv/range", &all)["count"], "10240");
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn a_write_whose_ranges_would_stall_the_nodes_is_refused() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let mut exists = many_keys(&node);
    let mut count = json!({"request_range": exists});
    count["request_range"]["count_only"] = json!(true);
    exists["result"] = json!("GREATER");
    let txn = |ranges| {
        let put = json!({"request_put": entry("a", 1)});
        let nested = json!({"request_txn": {"success": vec![&count; ranges]}});
        json!({"compare": vec![&exists; ranges], "success": [put, nested]})
    };
    let (status, refusal) = node.post("/kv/txn", &txn(60));
    assert!(status == 400 && refusal.to_string().contains("fewer ranges"), "{status}");
    assert_eq!(node.ok("/kv/txn", &txn(3))["header"]["revision"], "82");
}

//! Writes that have many operations, long keys, or more entries to return than the log has room for.

use quorate_harness::Cluster;
use serde_json::{Value, json};

use crate::etcd::{Gateway, b64, start};

const KEYS: usize = 50;

fn put(key: &str, bytes: usize) -> Value {
    json!({"key": b64(key), "value": b64(vec![7; bytes])})
}

fn range(mut options: Value) -> Value {
    options["key"] = json!(b64("k/"));
    options["range_end"] = json!(b64("k0"));
    options
}

/// Writes 5 MB under `k/`, with `k/49` as the oldest key. Returns a client of a follower.
async fn filled(more: &str) -> (Cluster, Gateway) {
    let cluster = start(3, more);
    let node = Gateway::at(cluster.endpoint(cluster.leader().await % 3 + 1));
    for number in (0..KEYS).rev() {
        node.ok("/kv/put", &put(&format!("k/{number:02}"), 100_000));
    }
    (cluster, node)
}

fn length(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn each_range_of_a_large_answer_sees_the_writes_before_it_and_no_others() {
    let (_cluster, node) = filled("").await;
    let all = json!({"request_range": range(json!({}))});
    let oldest = range(json!({"sort_target": "CREATE", "sort_order": "ASCEND", "limit": 1}));
    let mut overwrite = put("k/00", 1);
    overwrite["prev_kv"] = json!(true);
    let nested = json!({"success": [all, {"request_range": oldest}], "failure": [all]});
    let ops = json!([
        all,
        {"request_put": overwrite},
        {"request_range": range(json!({"count_only": true}))},
        {"request_put": put("k/new", 1)},
        {"request_txn": nested},
    ]);
    let answer = node.ok("/kv/txn", &json!({"success": ops}));
    let [before, overwritten, between, _, nested] =
        answer["responses"].as_array().unwrap().as_slice()
    else {
        panic!("five responses");
    };
    let before = &before["response_range"];
    assert_eq!((length(&before["kvs"]), &before["kvs"][0]["version"]), (KEYS, &json!("1")));
    assert!(overwritten["response_put"]["prev_kv"] == before["kvs"][0]);
    assert_eq!(between["response_range"]["count"], "50");
    let after = &nested["response_txn"]["responses"][0]["response_range"];
    assert_eq!((length(&after["kvs"]), &after["kvs"][0]["version"]), (KEYS + 1, &json!("2")));
    let oldest = &nested["response_txn"]["responses"][1]["response_range"];
    assert_eq!((length(&oldest["kvs"]), &oldest["kvs"][0]["key"]), (1, &json!(b64("k/49"))));
    assert_eq!((&oldest["count"], &oldest["more"]), (&json!("51"), &json!(true)));
    assert_eq!(answer["header"]["revision"], "52", "the transaction is executed once");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_conflict_returns_its_large_keys_and_a_delete_its_previous_values() {
    let (_cluster, node) = filled("").await;
    let get = |number| json!({"request_range": {"key": b64(format!("k/{number:02}"))}});
    let never = json!({"key": b64("none"), "target": "VERSION", "version": 1});
    let gets: Vec<_> = (0..KEYS).map(get).collect();
    let txn =
        json!({"compare": [never], "success": [{"request_put": put("x", 1)}], "failure": gets});
    let conflict = node.ok("/kv/txn", &txn);
    let deleted = node.ok("/kv/deleterange", &range(json!({"prev_kv": true})));
    assert_eq!(
        (length(&deleted["prev_kvs"]), &deleted["header"]["revision"]),
        (KEYS, &json!("52"))
    );
    for number in 0..KEYS {
        let read = &conflict["responses"][number]["response_range"]["kvs"][0];
        assert!(read["value"] == put("", 100_000)["value"] && *read == deleted["prev_kvs"][number]);
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn without_a_history_by_age_a_large_answer_is_refused_before_the_write() {
    let (_cluster, node) = filled("history_bytes = 65_536\n").await;
    let (status, refusal) = node.post("/kv/deleterange", &range(json!({"prev_kv": true})));
    assert!(status == 400 && refusal.to_string().contains("ask for less"), "{refusal}");
    assert_eq!(node.ok("/kv/range", &range(json!({"count_only": true})))["count"], "50");
}

#[test]
fn what_a_transaction_reads_of_its_own_puts_counts_before_it_is_executed() {
    let cluster = start(1, "[runtime]\nmemory_bytes = 536_870_912\n");
    let node = Gateway::at(cluster.endpoint(1));
    let mut ops = vec![json!({"request_range": {"key": b64("new")}}); 100];
    ops[0] = json!({"request_put": put("new", 1_000_000)});
    let (status, refusal) = node.post("/kv/txn", &json!({"success": ops}));
    assert!(status == 400 && refusal["message"].to_string().contains("ask for less"), "{status}");
    assert_eq!(node.ok("/kv/range", &json!({"key": b64("new")})).get("count"), None);
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn the_longest_transaction_and_the_longest_key_survive_a_restart() {
    let limits = "[limits]\ntxn_ops = 65_536\nkey_bytes = 65_536\nrequest_bytes = 8_388_608\n";
    let mut cluster = start(1, limits);
    let node = Gateway::at(cluster.endpoint(1));
    let op = |number| json!({"request_put": put(&format!("k/{number}"), 1)});
    let txn = |count| json!({"success": (0..count).map(op).collect::<Vec<_>>()});
    assert_eq!(node.post("/kv/txn", &txn(65_537)).0, 400);
    node.ok("/kv/txn", &txn(65_536));
    node.ok("/kv/put", &put(&format!("k/{}", "x".repeat(65_534)), 1));
    cluster.restart_all();
    node.wait_until_healthy();
    assert_eq!(node.ok("/kv/range", &range(json!({"count_only": true})))["count"], "65537");
}

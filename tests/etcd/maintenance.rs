//! Status, alarms, hashes and the other calls for operators.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_harness::raw::http;
use quorate_harness::{Setup, wait_until};
use serde_json::{Value, json};

use crate::etcd::members::{assert_refused, member};
use crate::etcd::rights::{as_root, require_tokens};
use crate::etcd::{Gateway, b64, quorate, start, steady};

const ALARM: &str = "/maintenance/alarm";

fn ask(node: &Gateway, call: &str) -> Value {
    node.ok(&format!("/maintenance/{call}"), &json!({}))
}

fn store_key_and_lease(node: &Gateway) {
    node.ok("/kv/put", &json!({"key": b64("a")}));
    node.ok("/lease/grant", &json!({"ID": 7, "TTL": 600}));
}

/// Checks that member `id` has the alarm, and that data can be read and removed, but not added.
fn assert_out_of_space(node: &Gateway, id: &Value) {
    let key = json!({"key": b64("a")});
    let nested = json!({"success": [{"request_txn": {"success": [{"request_put": key}]}}]});
    for (path, request) in [("/kv/put", &key), ("/kv/txn", &nested), ("/lease/grant", &json!({}))] {
        assert_refused(node, path, request, "mvcc: database space exceeded");
    }
    assert_eq!(ask(node, "alarm")["alarms"], json!([{"memberID": id, "alarm": "NOSPACE"}]));
    assert_eq!(node.ok(ALARM, &json!({"alarm": "CORRUPT"}))["alarms"], Value::Null);
    assert_eq!(node.post("/kv/put", &key).0, 429);
    assert_eq!(node.get("/health"), (503, json!({"health": "false", "reason": "ALARM NOSPACE"})));
    assert_eq!(node.get("/health?exclude=NOSPACE").0, 200);
    assert_eq!(node.ok("/kv/range", &key)["count"], "1");
    assert_eq!(node.ok("/kv/deleterange", &key)["deleted"], "1");
    node.ok("/lease/revoke", &json!({"ID": 7}));
    node.ok("/kv/compaction", &json!({"revision": 3}));
}

#[test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
fn the_alarm_of_a_leader_that_is_short_of_space_cannot_be_cleared_and_ends_by_itself() {
    let setup = Setup::new(quorate(), 3).more(steady::RAFT).more("step_aside = false\n");
    let mut cluster = steady::start_from(setup);
    let node = Gateway::at(cluster.endpoint(2));
    store_key_and_lease(&node);
    let id = member(&node, 1)["ID"].clone();
    let config = std::fs::read_to_string(&cluster.config).unwrap();
    let mut lead_with_reserve = |bytes: u64| {
        cluster.kill(1);
        // The alarm of a leader ends with its leadership.
        node.wait_until_healthy();
        let text = config.replace("min_free_bytes = 0", &format!("min_free_bytes = {bytes}"));
        std::fs::write(&cluster.config, text).unwrap();
        cluster.start_node(1);
        let restarted = Gateway::at(cluster.endpoint(1));
        let health = || restarted.send("GET", "/health?exclude=NOSPACE", "");
        wait_until("a node that serves", || matches!(health(), Ok((200, _))));
        let target = json!({"targetID": id});
        wait_until("a transfer", || {
            node.post("/maintenance/transfer-leadership", &target).0 == 200
        });
        // If node 2 has not dialled the leader yet, its first acknowledgement is lost. The leader
        // then waits for an election timeout, which here is as long as a call may take.
        let health = || node.send("GET", "/health?exclude=NOSPACE", "");
        wait_until("a follower that serves", || matches!(health(), Ok((200, _))));
        restarted
    };
    let leader = lead_with_reserve(1 << 60);
    let clear = json!({"action": "DEACTIVATE", "memberID": id, "alarm": "NOSPACE"});
    assert_eq!(leader.ok(ALARM, &clear)["alarms"], Value::Null);
    // For its first election timeout, a leader asks for retries, because another may take over.
    wait_until("a final refusal", || {
        let (status, body) = node.post("/kv/put", &json!({"key": b64("a")}));
        assert!([429, 503].contains(&status), "{body}");
        body.to_string().contains("database space exceeded")
    });
    assert_out_of_space(&node, &id);
    let error = format!("memberID:{} alarm:NOSPACE ", id.as_str().unwrap());
    assert_eq!(ask(&leader, "status")["errors"], json!([error]));
    lead_with_reserve(0);
    assert_eq!(ask(&node, "alarm")["alarms"], Value::Null);
    store_key_and_lease(&node);
}

#[test]
fn a_raised_alarm_holds_until_it_is_cleared() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    store_key_and_lease(&node);
    let id = member(&node, 1)["ID"].clone();
    let request = |action, alarm| json!({"action": action, "memberID": id, "alarm": alarm});
    assert_refused(&node, ALARM, &request("ACTIVATE", "CORRUPT"), "only NOSPACE");
    let raised = node.ok(ALARM, &request("ACTIVATE", "NOSPACE"));
    assert_out_of_space(&node, &id);
    assert_eq!(node.ok(ALARM, &request("DEACTIVATE", "NOSPACE"))["alarms"], raised["alarms"]);
    let of_nobody = |action| node.ok(ALARM, &json!({"action": action, "alarm": "NOSPACE"}));
    for action in ["ACTIVATE", "GET", "DEACTIVATE"] {
        assert_eq!(of_nobody(action)["alarms"], json!([{"alarm": "NOSPACE"}]));
    }
    store_key_and_lease(&node);
}

#[test]
fn hashes_follow_the_keys_and_a_node_without_a_leader_still_reports() {
    let mut cluster = start(3, "");
    let node = Gateway::at(cluster.endpoint(1));
    let empty = ask(&node, "hash")["hash"].as_u64().unwrap();
    node.ok("/kv/put", &json!({"key": b64("a")}));
    let hash = ask(&node, "hash")["hash"].as_u64().unwrap();
    assert_ne!(hash, empty);
    for other in cluster.endpoints().iter().map(|address| Gateway::at(address)) {
        // A grant moves the log on, but not the revision.
        other.ok("/lease/grant", &json!({"TTL": 600}));
        assert_eq!(ask(&other, "hash")["hash"], hash);
    }
    cluster.kill(2);
    cluster.kill(3);
    wait_until("no leader", || ask(&node, "status")["leader"].is_null());
    let status = ask(&node, "status");
    assert_eq!(status["errors"], json!(["etcdserver: no leader"]));
    assert_eq!(status["header"]["revision"], "2");
    assert_eq!(status["version"], node.get("/version").1["etcdserver"]);
    assert_eq!(member(&node, 3)["name"], "n3");
    assert_eq!(ask(&node, "defragment"), json!({}));
}

#[test]
fn a_snapshot_is_a_backup_that_can_be_restored() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let put = json!({"key": b64("a"), "value": b64(vec![7; 1_500_000])});
    node.ok("/kv/put", &put);
    let mut bytes = Vec::new();
    for line in ask(&node, "snapshot").as_str().unwrap().lines() {
        let response: Value = serde_json::from_str(line).unwrap();
        bytes.extend(STANDARD.decode(response["result"]["blob"].as_str().unwrap()).unwrap());
    }
    let file = cluster.dir.path().join("saved.backup");
    std::fs::write(&file, bytes).unwrap();
    let mut restored = Setup::new(quorate(), 1).prepare();
    restored.quorate(&["restore", file.to_str().unwrap()]).success();
    restored.start_node(1);
    let node = Gateway::at(restored.endpoint(1));
    node.wait_until_healthy();
    assert!(node.ok("/kv/range", &json!({"key": b64("a")}))["kvs"][0]["value"] == put["value"]);
}

#[test]
fn any_token_may_look_and_only_an_operator_may_act() {
    let cluster = start(1, "");
    let nobody = Gateway::at(cluster.endpoint(1));
    let own = member(&nobody, 1);
    require_tokens(&cluster);
    let with_role = |role| {
        nobody.with("Authorization", &as_root(&cluster, &["token", "create", role, "--role", role]))
    };
    let writer = with_role("writer");
    let operator = with_role("operator");
    for path in ["/cluster/member/list", "/maintenance/status"] {
        nobody.ok(path, &json!({}));
    }
    assert_refused(&nobody, ALARM, &json!({}), "user name is empty");
    writer.ok(ALARM, &json!({}));
    for (path, request) in [
        ("/cluster/member/add", &own),
        ("/cluster/member/remove", &own),
        ("/cluster/member/update", &own),
        ("/cluster/member/promote", &own),
        ("/maintenance/transfer-leadership", &json!({"targetID": own["ID"]})),
        ("/maintenance/snapshot", &json!({})),
        ("/maintenance/hash", &json!({})),
        ("/maintenance/defragment", &json!({})),
        (ALARM, &json!({"action": "ACTIVATE", "alarm": "NOSPACE"})),
        (ALARM, &json!({"action": "DEACTIVATE", "alarm": "NOSPACE"})),
    ] {
        assert_refused(&writer, path, request, "permission denied");
        assert_ne!(operator.post(path, request).0, 403, "{path}");
    }
}

#[test]
fn defragment_repacks_the_memory_of_a_node_that_has_no_need() {
    let cluster = start(1, "");
    let node = Gateway::at(cluster.endpoint(1));
    let value = b64("v".repeat(1_000));
    node.ok("/kv/put", &json!({"key": b64("a"), "value": value}));
    let count = |name: &str| {
        let (_, text) = http(cluster.endpoint(1), "GET /metrics", b"").unwrap();
        text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse::<u64>().ok()).unwrap()
    };
    for passes in 1..=4 {
        ask(&node, "defragment");
        wait_until("a pass", || count("quorate_repacks_total") >= passes);
    }
    assert!(count("quorate_repacked_bytes_total") >= 1_000);
    assert_eq!(node.ok("/kv/range", &json!({"key": b64("a")}))["kvs"][0]["value"], value);
}

//! The reported sizes add up, a full store can be cleaned up, and a prefix can have its own quota.

use std::assert_matches;

use quorate_client::Error;
use quorate_harness::greedy::is_no_space;
use quorate_harness::raw::{Socket, http};
use quorate_harness::{Cluster, TIMEOUT, split, wait_for};
use quorate_protocol::wire::client::{Append, Delete, ErrorCode, Op};
use serde_json::{Value, json};

use crate::etcd::quota::{fill, fill_under};
use crate::etcd::{Gateway, Grpc, b64, open_session, start, steady};

fn printed(cluster: &Cluster, words: &[&str]) -> Value {
    serde_json::from_str(&cluster.quorate(&[words, &["--json"]].concat()).success()).unwrap()
}

/// An update as Kubernetes sends it.
fn guarded_put(key: &str, bytes: usize) -> Value {
    json!({
        "compare": [{"key": b64(key), "target": "VERSION", "result": "GREATER", "version": 0}],
        "success": [{"request_put": {"key": b64(key), "value": b64("v".repeat(bytes))}}],
        "failure": [{"request_range": {"key": b64(key)}}],
    })
}

async fn part(cluster: &Cluster, name: &str) -> u64 {
    let parts = wait_for("a status", TIMEOUT, async || cluster.status(1).await).await.size_parts;
    parts.into_iter().find(|(part, _)| part == name).unwrap().1
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_full_store_takes_small_overwrites_deletes_and_tokens_but_no_more_data() {
    let cluster = steady::start("quota_bytes = 2_000_000\n");
    let follower = cluster.endpoint(cluster.leader().await % 3 + 1);
    let (node, gateway) = (Grpc::at(follower).await, Gateway::at(follower));
    let client = cluster.client().await;
    fill(&node).await;
    node.put("k/0", 100_000).await.unwrap();
    assert_eq!(gateway.ok("/kv/txn", &guarded_put("k/1", 100_200))["succeeded"], true);
    client.put("k/2", vec![b'v'; 100_200]).await.unwrap();
    let revision = gateway.ok("/kv/txn", &guarded_put("k/1", 100_201))["header"]["revision"].take();
    gateway.ok("/kv/compaction", &json!({"revision": revision}));
    assert!(is_no_space(&node.put("k/3", 110_000).await.unwrap_err()));
    assert!(is_no_space(&node.put("new", 1).await.unwrap_err()));

    // Small overwrites also use up the reserve in the end.
    let mut size = 100_000;
    while node.put("k/4", size + 4_000).await.is_ok() {
        size += 4_000;
        assert!(size <= 100_000 + 2_000_000 / 16);
    }
    node.put("k/4", 100_000).await.unwrap();

    let (refused, deleted) = tokio::join!(client.put("new", "v"), client.delete("absent"));
    let Err(Error::NotExecuted { message, .. }) = refused else { panic!("{refused:?}") };
    assert!(message.contains("delete keys, which take"), "{message}");
    deleted.unwrap();
    let (mut socket, _) =
        Socket::in_session(cluster.endpoint(cluster.leader().await), Some(0)).await;
    let append = Op::Append(Append { key: "new".into(), value: "v".into() });
    assert_eq!(socket.ask(1, append).await.unwrap_err().code, ErrorCode::TooLarge);
    let delete = Op::Delete(Delete { key: "absent".into(), ..Delete::default() });
    socket.ask(2, delete).await.unwrap();
    let root = cluster.dir.path().join("root");
    cluster.quorate(&["auth", "init", "--out", root.to_str().unwrap()]).success();
}

#[tokio::test]
async fn a_value_at_its_limit_can_get_the_time_of_its_deletion() {
    let cluster = start(1, "[limits]\nvalue_bytes = 100_000\n");
    let gateway = Gateway::at(cluster.endpoint(1));
    Grpc::at(cluster.endpoint(1)).await.put("pod", 99_990).await.unwrap();
    assert_eq!(gateway.post("/kv/txn", &guarded_put("pod", 110_000)).0, 400);
    assert_eq!(gateway.ok("/kv/txn", &guarded_put("pod", 100_090))["succeeded"], true);
    assert_eq!(gateway.ok("/kv/deleterange", &json!({"key": b64("pod")}))["deleted"], "1");
}

#[tokio::test]
async fn replies_are_acknowledged_by_every_protocol() {
    let cluster = start(1, "");
    let address = cluster.endpoint(1);
    let session = open_session(&Gateway::at(address));
    let key = |id: u64| format!("{session}/{id}");
    let keyed = |id: u64| {
        let acked = (id - 1).to_string();
        Gateway::at(address).with("Idempotency-Key", &key(id)).with("Idempotency-Acked", &acked)
    };
    let put = json!({"key": b64("k")});
    for first in [1, 4] {
        assert_eq!(keyed(first).send("PUT", "/v1/kv/k", "v").unwrap().0, 200);
        keyed(first + 1).ok("/kv/put", &put);
        assert_eq!(keyed(first).send("PUT", "/v1/kv/k", "v").unwrap().0, 409);
        let grpc = Grpc::at(address).await.with("idempotency-key", &key(first + 2));
        grpc.with("idempotency-acked", &(first + 1).to_string()).put("k", 1).await.unwrap();
        assert!(keyed(first + 1).post("/kv/put", &put).1.to_string().contains("stale_request"));
    }
    let entry = cluster.client().await.get("k").await.unwrap().entry.unwrap();
    assert_eq!(entry.version, 6);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_client_that_acknowledges_nothing_cannot_fill_the_store_and_no_write_is_doubled() {
    let cluster = start(1, "quota_bytes = 4_000_000\n");
    let address = cluster.endpoint(1);
    let session = open_session(&Gateway::at(address));
    let swap = json!({"key": b64("k"), "value": b64("v".repeat(100_000)), "prev_kv": true});
    let keyed = |id: u64| Gateway::at(address).with("Idempotency-Key", &format!("{session}/{id}"));
    let is_limited = async || (part(&cluster, "replies").await <= 1 << 20).then_some(());
    for id in 1..=60 {
        keyed(id).ok("/kv/put", &swap);
        wait_for("the limit of replies", TIMEOUT, is_limited).await;
    }
    assert!(keyed(2).post("/kv/put", &swap).1.to_string().contains("stale_request"));
    assert_eq!(keyed(60).ok("/kv/put", &swap)["prev_kv"]["version"], "59");
    assert_eq!(cluster.client().await.get("k").await.unwrap().entry.unwrap().version, 60);
}

#[tokio::test]
async fn no_report_shows_a_token_what_another_tenant_has() {
    let cluster = start(1, "");
    let file = |name| cluster.dir.path().join(name).to_str().unwrap().to_owned();
    let run = |token, line: &str| {
        cluster.quorate(&[vec!["--token-file", &file(token)], split(line)].concat()).success()
    };
    cluster.quorate(&["auth", "init", "--out", &file("root")]).success();
    for name in ["shop", "payroll"] {
        let rights = format!("--role writer --prefix {name}/ --queue {name}");
        run("root", &format!("token create {name} {rights} --out {}", file(name)));
        run("root", &format!("quota set {name}/ 1MB"));
        run(name, &format!("put {name}/key value --ttl 1h"));
        run(name, &format!("queue put {name} job"));
    }
    let shown = |token, report: &str| {
        let token = format!("Bearer {}", std::fs::read_to_string(file(token)).unwrap().trim());
        let node = Gateway::at(cluster.endpoint(1)).with("authorization", &token);
        node.get(&format!("/v1/{report}")).1.to_string()
    };
    for report in ["usage", "usage?depth=2", "usage?prefix=pay", "quotas", "queues", "kv"] {
        assert!(shown("root", report).contains("payroll"), "{report}");
        let seen = shown("shop", report);
        assert!(!seen.contains("payroll"), "{report}: {seen}");
    }
}

#[tokio::test]
async fn du_adds_up_to_the_size_and_an_owners_leases_can_be_revoked() {
    let cluster = start(1, "");
    let file = |name| cluster.dir.path().join(name).to_str().unwrap().to_owned();
    let (root, app) = (file("root"), file("app"));
    cluster.quorate(&["auth", "init", "--out", &root]).success();
    let as_root = |words: &[&str]| printed(&cluster, &[&["--token-file", &root], words].concat());
    let create = ["token", "create", "app", "--role", "writer", "--out", &app];
    cluster.quorate(&[&["--token-file", &root][..], &create].concat()).success();
    let token = format!("Bearer {}", std::fs::read_to_string(&app).unwrap().trim());
    let gateway = Gateway::at(cluster.endpoint(1)).with("authorization", &token);
    for lease in 1..=5 {
        gateway.ok("/lease/grant", &json!({"ID": lease, "TTL": 600}));
        gateway.ok("/kv/put", &json!({"key": b64(format!("a/{lease}")), "lease": lease}));
    }
    open_session(&gateway);

    let usage = as_root(&["du"]);
    let rows = ["rows", "others"].iter().flat_map(|name| usage[name].as_array().unwrap());
    let sum: u64 = rows.map(|row| row["size_bytes"].as_u64().unwrap()).sum();
    let size = gateway.ok("/maintenance/status", &json!({}))["dbSize"].clone();
    assert_eq!((&usage["total"]["size_bytes"], size), (&json!(sum), json!(sum.to_string())));
    let text = cluster.quorate(&["--token-file", &root, "du"]).success();
    assert!(text.contains("(leases of app: 5)") && text.contains("(sessions of app"), "{text}");

    let revoked = as_root(&["lease", "revoke", "--owner", "app", "--yes"]);
    assert_eq!(revoked, json!({"revoked": 5, "deleted": 5}));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn only_the_full_prefix_is_refused_by_every_protocol_also_after_a_restore() {
    let mut cluster = steady::start("");
    cluster.quorate(&["quota", "set", "k/", "1MB"]).success();
    let follower = cluster.endpoint(cluster.leader().await % 3 + 1).to_owned();
    assert_eq!(fill(&Grpc::at(&follower).await).await, 9);
    let value = "v".repeat(100_000);
    let gateway = Gateway::at(&follower);
    let by_json = gateway.post("/kv/put", &json!({"key": b64("k/a"), "value": b64(&value)})).1;
    assert_eq!(by_json["code"], 8, "{by_json}");
    let (status, by_http) = gateway.send("PUT", "/v1/kv/k/a", &value).unwrap();
    assert!(status == 503 && by_http.to_string().contains("quorate quota set"), "{by_http}");
    let client = cluster.client().await;
    assert_matches!(client.put("k/a", value.clone()).await, Err(Error::NotExecuted { .. }));
    client.put("other", value).await.unwrap();
    let (_, metrics) = http(&follower, "GET /metrics", b"").unwrap();
    assert!(metrics.contains("quorate_prefix_quota_bytes{prefix=\"k/\"} 1000000"), "{metrics}");
    assert!(cluster.quorate(&["status"]).text().contains("80 % of its quota"));

    let quotas = printed(&cluster, &["quota", "list"])["quotas"].clone();
    let backup = cluster.dir.path().join("backup").to_str().unwrap().to_owned();
    cluster.quorate(&["backup", "save", &backup]).success();
    for id in cluster.ids() {
        cluster.kill(id);
        std::fs::remove_dir_all(cluster.data_dir(id)).unwrap();
        cluster.quorate(&["restore", &backup, "--id", &id.to_string()]).success();
    }
    steady::start_nodes(&mut cluster);
    let node = Grpc::at(cluster.endpoint(cluster.leader().await)).await;
    assert_eq!(printed(&cluster, &["quota", "list"])["quotas"], quotas);
    assert_eq!(fill_under("k/more/", &node).await, 0);
    cluster.quorate(&["quota", "remove", "k/"]).success();
    node.put("k/a", 100_000).await.unwrap();
}

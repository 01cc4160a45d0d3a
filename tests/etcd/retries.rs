//! A retry gets the original reply, even if a new write would be refused for lack of space.

use quorate_harness::greedy::is_no_space;
use quorate_harness::raw::Socket;
use quorate_harness::{Cluster, TIMEOUT, wait_for};
use quorate_protocol::wire::client::{Append, ErrorCode, Op};
use serde_json::{Value, json};

use crate::etcd::quota::fill;
use crate::etcd::{Gateway, Grpc, b64, start, steady};

fn open_session(node: &Gateway) -> u64 {
    node.send("POST", "/v1/session", "").unwrap().1["session"].as_u64().unwrap()
}

fn keyed(address: &str, session: u64, id: u64) -> Gateway {
    Gateway::at(address).with("Idempotency-Key", &format!("{session}/{id}"))
}

fn append() -> Op {
    Op::Append(Append { key: "native".into(), value: "v".into() })
}

/// Sends the same writes by each protocol, and returns their replies.
async fn write_by_all(cluster: &Cluster, node: u64, session: u64) -> Vec<String> {
    let leader = cluster.leader().await;
    let address = cluster.endpoint(node);
    let (mut socket, _) = Socket::in_session(cluster.endpoint(leader), Some(session)).await;
    let native = socket.ask(1, append()).await.unwrap();
    let http = |id, path| {
        let relayed = keyed(address, session, id);
        let (status, reply) = relayed.send("PUT", path, "v").unwrap();
        assert_eq!(status, 200, "{reply}");
        reply.to_string()
    };
    let json = keyed(address, session, 4).ok("/kv/put", &json!({"key": b64("json")}));
    let lease = keyed(address, session, 5).ok("/lease/grant", &json!({"TTL": 600}));
    let grpc = Grpc::at(address).await.with("idempotency-key", &format!("{session}/6"));
    vec![
        format!("{native:?}"),
        http(2, "/v1/kv/http"),
        http(3, "/v1/kv/brief?ttl_ms=600000"),
        json["header"]["revision"].to_string(),
        lease["ID"].to_string(),
        grpc.put("grpc", 1).await.unwrap().header.unwrap().revision.to_string(),
    ]
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn at_the_quota_a_retry_gets_its_first_reply_by_every_protocol_at_every_node() {
    let mut cluster = steady::start("quota_bytes = 1_000_000\n");
    let leader = cluster.leader().await;
    let session = open_session(&Gateway::at(cluster.endpoint(leader)));
    let first = write_by_all(&cluster, leader, session).await;
    fill(&Grpc::at(cluster.endpoint(leader)).await).await;
    for node in cluster.ids() {
        assert_eq!(write_by_all(&cluster, node, session).await, first);
    }
    steady::restart_all(&mut cluster);
    let leader = cluster.leader().await;
    assert_eq!(write_by_all(&cluster, leader, session).await, first);

    let address = cluster.endpoint(leader);
    let new = Grpc::at(address).await.with("idempotency-key", &format!("{session}/7"));
    assert!(is_no_space(&new.put("new", 1).await.unwrap_err()));
    let (status, refusal) =
        keyed(address, session, 8).send("PUT", "/v1/kv/new?ttl_ms=9000", "v").unwrap();
    assert!(status == 503 && refusal.to_string().contains("out of space"), "{refusal}");
    let (mut socket, _) = Socket::in_session(address, Some(session)).await;
    assert_eq!(socket.ask(9, append()).await.unwrap_err().code, ErrorCode::Overloaded);
    Gateway::at(address).ok("/kv/deleterange", &json!({"key": b64("k/"), "range_end": b64("k0")}));
    new.put("new", 1).await.unwrap();
}

#[tokio::test]
async fn a_retry_gets_its_first_reply_under_an_operators_alarm() {
    let cluster = start(3, "");
    let leader = cluster.leader().await;
    let session = open_session(&Gateway::at(cluster.endpoint(leader)));
    let address = cluster.endpoint(1).to_owned();
    let node = Gateway::at(&address);
    let update = json!({"key": b64("a"), "ignore_value": true});
    let attempt = |id| -> Value { keyed(&address, session, id).post("/kv/put", &update).1 };
    node.ok("/kv/put", &json!({"key": b64("a")}));
    let is_done = async || Some(attempt(1)["header"]["revision"].take()).filter(Value::is_string);
    let first = wait_for("a first reply", TIMEOUT, is_done).await;

    node.ok("/maintenance/alarm", &json!({"action": "ACTIVATE", "alarm": "NOSPACE"}));
    assert_eq!(attempt(1)["header"]["revision"], first);
    assert_eq!(attempt(2)["code"], 8);
}

//! Streaming calls, and what ends them.

use prost::Message;
use quorate_etcd::messages::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, LockRequest, WatchResponse,
};
use rustix::process::Signal;
use serde_json::json;

use super::client::{Grpc, code, framed, until};
use crate::etcd::grpc::from_json::FromJson;
use crate::etcd::memory::start_counted;
use crate::etcd::start;

const CHECK: &str = "/grpc.health.v1.Health/Check";
const WATCH_HEALTH: &str = "/grpc.health.v1.Health/Watch";

#[tokio::test]
async fn a_waiter_leaves_the_queue_when_it_cancels_or_its_deadline_passes() {
    let cluster = start(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    for lease in 1..=3 {
        node.post("/lease/grant", &json!({"ID": lease, "TTL": 600})).await;
    }
    let lock = |node: &Grpc, lease| {
        node.start("/v3lockpb.Lock/Lock", &LockRequest { name: "lock".into(), lease })
    };
    let contenders = async || node.everything().await.unwrap().count;
    lock(&node, 1).only::<()>().await.unwrap();
    let waiter = lock(&node, 2);
    until("a waiter", async || contenders().await == 2).await;
    drop(waiter);
    assert_eq!(lock(&node.with("grpc-timeout", "200m"), 3).status().await.0, 4);
    until("an empty queue", async || contenders().await == 1).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn slow_watchers_cost_little_memory_and_miss_nothing() {
    let cluster = start_counted(1, "[limits]\nwatch_lag_bytes = 65_536\n");
    let node = Grpc::at(cluster.endpoint(1)).await;
    let mut slow = Vec::new();
    for _ in 0..50 {
        slow.push(node.watch("a").await.unwrap());
    }
    let mut fast = node.watch("a").await.unwrap();
    let before = cluster.heap(1);
    for _ in 0..100 {
        node.put("a", 50_000).await.unwrap();
        assert_eq!(fast.next::<WatchResponse>().await.unwrap().events.len(), 1);
    }
    // The unread events are 250 MB.
    cluster.assert_heap_grew_less(1, before, 96);
    let mut versions = Vec::new();
    while versions.len() < 100 {
        let events = slow[0].next::<WatchResponse>().await.unwrap().events;
        versions.extend(events.into_iter().map(|event| event.kv.unwrap().version));
    }
    assert_eq!(versions, (1..=100).collect::<Vec<_>>());
}

#[tokio::test]
async fn thousands_of_renewals_may_arrive_at_once() {
    let cluster = start(1, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    node.post("/lease/grant", &json!({"ID": 1, "TTL": 600})).await;
    let mut call = node.open("/etcdserverpb.Lease/LeaseKeepAlive");
    for left in (0..8_000).rev() {
        call = call.sending(framed(&LeaseKeepAliveRequest { id: 1 }.encode_to_vec()), left == 0);
    }
    for _ in 0..8_000 {
        assert_eq!(call.next::<LeaseKeepAliveResponse>().await.unwrap().ttl, 600);
    }
    assert_eq!(call.status().await.0, 0);
}

/// A health request is encoded like a single string, and its response like a single number.
#[tokio::test]
async fn a_node_without_a_leader_is_not_serving_and_ends_the_calls_that_require_one() {
    let mut cluster = start(2, "");
    let node = Grpc::at(cluster.endpoint(1)).await;
    assert_eq!(node.start(CHECK, &"other".to_owned()).status().await.0, 5);
    assert_eq!(node.start(WATCH_HEALTH, &"other".to_owned()).next().await, Ok(3_i32));
    assert_eq!(node.start(CHECK, &()).only().await, Ok(1_i32));
    let mut health = node.start(WATCH_HEALTH, &());
    assert_eq!(health.next().await, Ok(1_i32));
    let demanding = node.with("hasleader", "true");
    let watch = demanding.watch("a").await.unwrap();
    cluster.kill(2);
    assert_eq!(watch.status().await, (14, "etcdserver: no leader".to_owned()));
    assert_eq!(health.next().await, Ok(2_i32));
    assert_eq!(node.start(CHECK, &()).only().await, Ok(2_i32));
    assert_eq!(code(demanding.with("grpc-timeout", "2S").put("a", 1).await), 14);
    assert_eq!(code(node.with("grpc-timeout", "50m").put("a", 1).await), 4);
}

#[tokio::test]
async fn a_stop_ends_streams_with_a_code_that_clients_retry() {
    let cluster = start(1, "");
    let watch = Grpc::at(cluster.endpoint(1)).await.watch("a").await.unwrap();
    cluster.signal(1, Signal::TERM);
    assert_eq!(watch.status().await.0, 14);
}

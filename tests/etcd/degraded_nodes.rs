//! Writes succeed even if all disks are slow, and a node that cannot serve makes its clients move
//! to another node.

use std::time::{Duration, Instant};

use quorate_harness::disk::Shim;
use quorate_harness::json::b64;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for, wait_until};
use quorate_protocol::wire::client::Status;
use serde_json::{Value, json};

use crate::etcd::chunks::Chunks;
use crate::etcd::{gateway, quorate};

const HAS_LEADER: &str = "Grpc-Metadata-Hasleader: true\r\n";

/// Three healthy nodes with the default settings, whose disks and links can be made to fail.
pub(crate) fn faulty_cluster() -> Cluster {
    let cluster = Setup::new(quorate(), 3).proxies(1).disk_faults(Shim::compile().unwrap()).start();
    for id in cluster.ids() {
        gateway(&cluster, id).wait_until_healthy();
        gateway(&cluster, id).ok("/kv/put", &put());
    }
    cluster
}

/// A follower, and the two other nodes.
pub(crate) async fn follower_and_others(cluster: &Cluster) -> (u64, Vec<u64>) {
    let follower = cluster.leader().await % 3 + 1;
    (follower, cluster.others(follower))
}

fn put() -> Value {
    json!({"key": b64("k"), "value": b64("v")})
}

/// Waits until the node refuses a write without having sent it to the leader.
pub(crate) fn wait_for_refusal(cluster: &Cluster, node: u64) {
    let node = gateway(cluster, node);
    wait_until("a refusal", || {
        node.post("/kv/put", &put()).1["message"] == "etcdserver: no leader"
    });
}

/// Writes once at each node, side by side.
fn write_at(cluster: &Cluster, nodes: &[u64]) {
    std::thread::scope(|scope| {
        for node in nodes.iter().map(|id| gateway(cluster, *id)) {
            scope.spawn(move || node.ok("/kv/put", &put()));
        }
    });
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn writes_go_on_when_every_sync_takes_a_second_and_after_the_leader_is_lost() {
    let mut cluster = faulty_cluster();
    let mut watch = Chunks::open(cluster.endpoint(1), "/watch", HAS_LEADER);
    watch.create("k", json!({}));
    cluster.ids().into_iter().for_each(|id| cluster.disk(id).delay_us(1_000_000));
    (0..3).for_each(|_| write_at(&cluster, &[1, 2, 3]));
    assert!(watch.result()["events"].is_array());
    for id in cluster.ids() {
        assert!(!cluster.last_lines(id, 1_000).contains("stepped down: own disk"));
    }
    let leader = cluster.leader().await;
    cluster.kill(leader);
    let others: Vec<u64> = cluster.others(leader);
    cluster.leader_of(&others).await;
    write_at(&cluster, &others);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_write_outlasts_the_usual_deadline_when_every_sync_takes_three_seconds() {
    let cluster = Setup::new(quorate(), 3).disk_faults(Shim::compile().unwrap()).start();
    cluster.ids().into_iter().for_each(|id| gateway(&cluster, id).wait_until_healthy());
    // Wait until all nodes have synced every entry. A node that is still syncing an entry which the
    // others have would rightly be judged slow.
    let client = cluster.client().await;
    client.put("first", "").await.unwrap();
    let is_synced = |it: &Status| {
        it.role == "leader" && it.peers.iter().all(|peer| peer.match_index == it.last_index)
    };
    wait_for("an idle log", TIMEOUT, async || cluster.statuses().await.into_iter().find(is_synced))
        .await;
    cluster.ids().into_iter().for_each(|id| cluster.disk(id).delay_us(3_000_000));
    // Each node opens its session first, so a write waits for two syncs at least.
    write_at(&cluster, &[1, 2, 3]);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_node_whose_disk_hangs_refuses_calls_and_ends_watches_until_the_disk_is_back() {
    let cluster = faulty_cluster();
    let (hung, others) = follower_and_others(&cluster).await;
    let node = gateway(&cluster, hung);
    let mut watch = Chunks::open(cluster.endpoint(hung), "/watch", "");
    watch.create("other", json!({}));
    gateway(&cluster, others[0]).ok("/lease/grant", &json!({"ID": 7, "TTL": 600}));
    node.ok("/kv/range", &json!({"key": b64("k")}));
    cluster.disk(hung).stall(true);
    wait_for_refusal(&cluster, hung);
    let (status, error) = node.post("/kv/range", &json!({"key": b64("k")}));
    assert_eq!((status, &error["message"]), (503, &json!("etcdserver: no leader")));
    assert_eq!(watch.error()["message"], "quorate: this node cannot keep up with its leader");
    wait_until("an alarm", || cluster.last_lines(hung, 1_000).contains("alarm: disk_hangs"));
    // Calls that need no up-to-date state still work.
    node.ok("/kv/range", &json!({"key": b64("k"), "serializable": true}));
    node.ok("/maintenance/status", &json!({}));
    assert_eq!(node.ok("/lease/keepalive", &json!({"ID": 7}))["result"]["TTL"], "600");
    cluster.disk(hung).heal();
    node.wait_until_healthy();
    node.ok("/kv/put", &put());
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_watch_at_a_node_that_is_cut_off_lasts_as_on_etcd_and_ends_with_an_error_to_retry() {
    let cluster = faulty_cluster();
    let (alone, others) = follower_and_others(&cluster).await;
    let mut watch = Chunks::open(cluster.endpoint(alone), "/watch", HAS_LEADER);
    watch.create("other", json!({}));
    let began = Instant::now();
    cluster.net().split(&[alone], &others);
    let error = watch.error();
    assert!(began.elapsed() >= Duration::from_secs(4), "{:?}", began.elapsed());
    assert_eq!(error["grpc_code"], 14);
    assert_eq!(error["message"], "quorate: this node is cut off: use another node");
    cluster.net().heal();
    gateway(&cluster, alone).wait_until_healthy();
    gateway(&cluster, alone).ok("/kv/put", &put());
}

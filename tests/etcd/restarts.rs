//! A member never answers from an older state than one that it has served.

use quorate_harness::json::{Gateway, b64};
use quorate_harness::proxy::{Rules, Way};
use quorate_harness::raw::Socket;
use quorate_harness::{Cluster, TIMEOUT, wait_for, wait_until};
use quorate_protocol::wire::client::{Consistency, Get, Op, Success};
use serde_json::{Value, json};

use crate::etcd::chunks::Chunks;
use crate::etcd::watches::{event_revisions, put};
use crate::etcd::{start, steady};

const MEMBER: u64 = 2;

/// Stops all nodes after writes through one of them, and starts that one alone. Returns a client of
/// it and the newest revision.
fn alone_after_writes(cluster: &mut Cluster, stop: impl Fn(&mut Cluster, u64)) -> (Gateway, u64) {
    let member = Gateway::at(cluster.endpoint(MEMBER));
    let served = (0..50).map(|n| put(&member, "key", &n.to_string())).max().unwrap();
    [MEMBER, 1, 3].into_iter().for_each(|id| stop(cluster, id));
    cluster.start_node(MEMBER);
    wait_until("the member listens", || member.send("GET", "/metrics", "").is_ok());
    (member, served)
}

/// The revision in every kind of local answer; `None` for a refusal.
async fn local_revisions(cluster: &Cluster, member: &Gateway) -> Vec<Option<u64>> {
    let of_etcd = |path, request: Value| {
        member.post(path, &request).1["header"]["revision"].as_str()?.parse().ok()
    };
    let get = Get { key: "key".into(), consistency: Consistency::Stale, ..Get::default() };
    let native = async {
        let mut bare = Socket::connect(cluster.endpoint(MEMBER)).await.ok()?;
        bare.hello(Some(0)).await.ok()?;
        bare.ask(1, Op::Get(get)).await.ok().as_ref().and_then(Success::place)
    };
    vec![
        of_etcd("/kv/range", json!({"key": b64("key"), "serializable": true})),
        of_etcd("/maintenance/status", json!({})),
        member.get("/v1/status").1["revision"].as_u64(),
        member.get("/v1/kv/missing?consistency=stale").1["revision"].as_u64(),
        native.await.map(|(revision, _)| revision),
    ]
}

async fn serves_everything_again_without_a_quorum(stop: fn(&mut Cluster, u64)) {
    let mut cluster = start(3, "");
    let (member, served) = alone_after_writes(&mut cluster, stop);
    let mut watch = Chunks::open(cluster.endpoint(MEMBER), "/watch", "");
    assert_eq!(watch.create("key", json!({}))["header"]["revision"], served.to_string());
    assert_eq!(local_revisions(&cluster, &member).await, [Some(served); 5]);
    cluster.start_node(1);
    member.wait_until_healthy();
    let next = put(&member, "key", "new");
    assert_eq!(event_revisions(&watch.result()), [next], "a watch from now gets no old event");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_stopped_member_serves_everything_again_without_a_quorum() {
    serves_everything_again_without_a_quorum(|cluster, id| assert_eq!(cluster.stop(id), Some(0)))
        .await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_killed_member_serves_everything_again_without_a_quorum() {
    serves_everything_again_without_a_quorum(Cluster::kill).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_member_that_does_not_know_what_it_has_served_waits_for_a_leader() {
    let mut cluster = start(3, "");
    let (member, served) = alone_after_writes(&mut cluster, |cluster, id| {
        cluster.kill(id);
        std::fs::write(cluster.data_dir(id).join("applied"), "damaged").unwrap();
    });
    let mut watch = Chunks::open(cluster.endpoint(MEMBER), "/watch", "");
    watch.send(json!({"create_request": {"key": b64("key")}}));
    assert_eq!(local_revisions(&cluster, &member).await, [None; 5]);
    let (_, refusal) = member.get("/v1/status");
    assert!(refusal["message"].as_str().unwrap().contains("has not caught up"), "{refusal}");
    cluster.start_node(1);
    assert_eq!(watch.result()["header"]["revision"], served.to_string());
    assert_eq!(local_revisions(&cluster, &member).await, [Some(served); 5]);
}

#[tokio::test]
async fn a_member_that_receives_no_entries_acknowledges_no_write() {
    let cluster = steady::with_proxies();
    let leader = cluster.leader().await;
    let member = leader % 3 + 1;
    let gateway = Gateway::at(cluster.endpoint(member));
    put(&gateway, "key", "old");
    let hold = |rules: &mut Rules| rules.hold = ["AppendEntries".to_owned()].into();
    cluster.net().change(Way::nodes(leader, member), hold);
    let (_, answer) = gateway.post("/kv/put", &json!({"key": b64("key"), "value": b64("new")}));
    assert_eq!(answer["message"], "etcdserver: request timed out");
    cluster.net().heal();
    let stale = json!({"key": b64("key"), "serializable": true});
    let has_it =
        async || (gateway.ok("/kv/range", &stale)["kvs"][0]["version"] == "2").then_some(());
    wait_for("the write, executed once", TIMEOUT, has_it).await;
}

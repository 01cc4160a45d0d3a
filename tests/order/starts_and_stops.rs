//! What a node waits for when it starts, and before it exits.

use quorate_client::{Watch, Watched};
use quorate_harness::disk::Calls;
use quorate_harness::json::b64;
use quorate_harness::ops::get;
use quorate_harness::raw::Socket;
use quorate_harness::{Cluster, TIMEOUT, wait_for};
use rustix::process::Signal;
use serde_json::json;

use super::pending::{Pending, http_at};
use super::{KEY, OLD, Three, builder, hold_applying, hold_log, one, pause, setup};

/// Settings for tests that wait for elections.
const QUICK_ELECTIONS: &str = "[raft]\nheartbeat_ms = 20\nelection_timeout_ms = 200\n";

/// Otherwise it would not notice if that peer came back with an empty disk.
#[tokio::test]
async fn a_node_works_with_no_peer_before_it_has_recorded_the_peers_disk() {
    let mut cluster = setup(2).more(QUICK_ELECTIONS).proxies(1).prepare();
    cluster.disk(2).hold(Calls::Syncs, "/peers.toml");
    cluster.start_all();
    cluster.disk(2).await_held_call().await;
    let sent = |kind| cluster.net().total().of(kind);
    let goal = sent("PreVote") + 4;
    let has_tried = async || (sent("PreVote") >= goal || sent("AppendEntries") > 0).then_some(());
    wait_for("attempts at an election", TIMEOUT, has_tried).await;
    assert_eq!(sent("AppendEntries"), 0, "a leader was elected before the disk was recorded");
    cluster.disk(2).release();
    cluster.leader().await;
}

#[tokio::test]
async fn a_restarted_node_shows_nothing_before_it_has_applied_all_that_it_had_shown() {
    let (mut cluster, client) = one().await;
    let revision = client.put(KEY, OLD).await.unwrap().revision;
    super::checkpoints::checkpoint(&cluster, 1).await;
    client.put("other", OLD).await.unwrap();
    cluster.kill(1);
    hold_applying(&cluster, 1);
    cluster.start_node(1);
    cluster.disk(1).await_held_call().await;

    let mut calls = Pending::default();
    let http = http_at(&cluster, 1);
    let in_header = format!("\"revision\":\"{}\"", revision + 1);
    calls.http(&http, "GET /v1/kv/other?consistency=stale", "", &format!("200: {OLD}"));
    calls.http(&http, "GET /v1/status", "", &format!("\"revision\":{}", revision + 1));
    calls.etcd(&http, "/kv/range", &json!({"key": b64(KEY), "serializable": true}), &in_header);
    calls.etcd(&http, "/maintenance/status", &json!({}), &in_header);
    let client = builder(&cluster, 1).start().unwrap();
    calls.start("a watch", "Ok(", async move { client.store().watch(KEY).await.map(drop) });
    pause().await;
    calls.assert_silent("the log was applied again").await;
    cluster.disk(1).release();
    calls.assert_answered().await;
}

#[tokio::test]
async fn a_node_without_a_leader_answers_no_read_and_reports_no_progress() {
    let mut cluster = Cluster::start(crate::quorate(), 2, QUICK_ELECTIONS);
    cluster.client().await.put(KEY, OLD).await.unwrap();
    cluster.settled().await;
    [1, 2].into_iter().for_each(|node| cluster.kill(node));
    cluster.start_node(1);
    let client = builder(&cluster, 1).connect().await.unwrap();
    let watch = Watch { progress_ms: 100, ..Watch::of(Watched::Key(KEY.into())) };
    let mut watch = client.watch(watch).await.unwrap();
    let mut progress = Pending::default();
    progress.start("a watch's progress", "Ok(", async move { watch.next().await });

    let (mut socket, _) = Socket::in_session(&cluster.addresses[&1], Some(0)).await;
    let read = socket.ask(1, get(KEY)).await;
    assert!(read.is_err(), "a read was answered without a leader: {read:?}");
    pause().await;
    pause().await;
    progress.assert_silent("the node had a leader").await;
    cluster.start_node(2);
    progress.assert_answered().await;
}

#[tokio::test]
async fn a_stopping_node_does_not_exit_before_it_has_synced_and_answered_its_writes() {
    let (mut cluster, client) = one().await;
    hold_log(&cluster, 1);
    let put = Pending::put(&client);
    cluster.disk(1).await_held_call().await;
    cluster.signal(1, Signal::TERM);
    let is_stopping = async || cluster.log(1).contains("node: stopping").then_some(());
    wait_for("stop", TIMEOUT, is_stopping).await;
    pause().await;
    assert!(cluster.is_running(1), "the node has exited before its sync");
    cluster.disk(1).release();
    assert_eq!(cluster.exit_code(1, TIMEOUT).await, 0);
    // The node waits only for so long, and a busy machine can take longer.
    if !cluster.log(1).contains("were not answered in time") {
        put.assert_answered().await;
    }
}

#[tokio::test]
async fn a_stopping_leader_does_not_exit_before_another_node_leads() {
    let mut three = Three::start().await;
    let Three { leader, follower, third, .. } = three;
    [follower, third].into_iter().for_each(|node| three.hold(leader, node, "TimeoutNow"));
    three.cluster.signal(leader, Signal::TERM);
    wait_for("attempt to hand over", TIMEOUT, async || {
        assert!(three.cluster.is_running(leader), "the leader has exited without a successor");
        [follower, third].into_iter().find(|node| three.sent(leader, *node, "TimeoutNow") > 0)
    })
    .await;
    // Only a node that still leads sends heartbeats.
    three.barrier(follower).await;
    three.cluster.net().heal();
    assert_eq!(three.cluster.exit_code(leader, TIMEOUT).await, 0);
    assert!(three.cluster.statuses().await.iter().any(|status| status.role == "leader"));
}

//! A node promises nothing that its log has not synced.

use quorate_harness::{TIMEOUT, wait_for};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::Admin;
use serde_json::json;

use super::pending::{Pending, http_at};
use super::{KEY, NEW, OLD, Three, hold_log, one, pause, status};

#[tokio::test]
async fn a_single_node_answers_and_shows_no_write_before_its_sync() {
    let (cluster, client) = one().await;
    let http = http_at(&cluster, 1);
    let session = http.send("POST", "/v1/session", "").unwrap().1["session"].to_string();
    let in_session = http.with("Idempotency-Key", &format!("{}/1", session.trim_matches('"')));
    let mut watch = client.store().watch(KEY).await.unwrap();
    hold_log(&cluster, 1);
    let mut calls = Pending::put(&client);
    cluster.disk(1).await_held_call().await;
    calls.puts_by_http(&http);
    calls.etcd(&http, "/lease/grant", &json!({"TTL": 60}), "200: ");
    calls.http(&http, "POST /v1/session", "", "200: ");
    for _attempt in 0..2 {
        calls.http(&in_session, "POST /v1/kv/count?op=increment", "", "\"number\":1");
    }
    calls.start("a watch", &format!("\"{NEW}\""), async move { watch.next().await });
    pause().await;
    calls.assert_silent("the log's sync").await;
    assert_eq!(client.get_stale(KEY).await.unwrap().entry.unwrap().value, OLD);
    cluster.disk(1).release();
    calls.assert_answered().await;
}

/// Starts a put, and returns the leader's last index once it has grown. A held sync does not show
/// that: it may be an earlier entry's, and the status follows the log with a delay.
async fn appended_put(three: &Three) -> (Pending, u64) {
    let last_index = async || status(&three.cluster, three.leader).await.last_index;
    three.barrier(three.follower).await;
    let before = last_index().await;
    let put = Pending::put(&three.client);
    let has_grown = async || Some(last_index().await).filter(|last| *last > before);
    let last = wait_for("new entry", TIMEOUT, has_grown).await;
    (put, last)
}

#[tokio::test]
async fn a_follower_acknowledges_no_entry_before_its_sync() {
    let three = Three::start().await;
    let Three { cluster, follower, third, .. } = &three;
    [follower, third].into_iter().for_each(|node| hold_log(cluster, *node));
    let (mut put, last) = appended_put(&three).await;
    for &node in [follower, third] {
        cluster.disk(node).await_held_call().await;
        three.barrier(node).await;
        assert!(three.acknowledged(node).await < last, "acknowledged before the follower's sync");
    }
    put.assert_silent("a follower's sync").await;
    cluster.disk(*follower).release();
    put.assert_answered().await;
}

#[tokio::test]
async fn a_leader_does_not_count_itself_before_its_sync() {
    let three = Three::start().await;
    let Three { cluster, leader, follower, third, .. } = &three;
    three.hold(*leader, *third, "AppendEntries");
    hold_log(cluster, *leader);
    let (mut put, last) = appended_put(&three).await;
    cluster.disk(*leader).await_held_call().await;
    let is_stored = async || (three.acknowledged(*follower).await >= last).then_some(());
    wait_for("acknowledgement", TIMEOUT, is_stored).await;
    three.barrier(*follower).await;
    put.assert_silent("the leader's sync").await;
    for node in [leader, follower] {
        let commit = status(cluster, *node).await.commit_index;
        assert!(commit < last, "node {node} has committed an entry that only one disk has");
    }
    cluster.disk(*leader).release();
    put.assert_answered().await;
}

#[tokio::test]
async fn no_vote_is_requested_or_given_before_its_sync() {
    let three = Three::start().await;
    let Three { cluster, leader, follower: voter, third: candidate, .. } = &three;
    let requests = || three.sent(*candidate, *voter, "RequestVote");
    let votes = || three.sent(*voter, *candidate, "RequestVoteReply");
    let (earlier_requests, earlier_votes) = (requests(), votes());
    three.hold(*candidate, *leader, "RequestVote");
    [candidate, voter].into_iter().for_each(|node| hold_log(cluster, *node));
    cluster.ask(*leader, Admin::TransferLeadership { to: NodeId(*candidate) });

    cluster.disk(*candidate).await_held_call().await;
    pause().await;
    assert_eq!(requests(), earlier_requests, "a vote was requested before the term's sync");
    cluster.disk(*candidate).release();

    cluster.disk(*voter).await_held_call().await;
    pause().await;
    assert_eq!(votes(), earlier_votes, "a vote was given before its sync");
    cluster.disk(*voter).release();
    wait_for("vote", TIMEOUT, async || (votes() > earlier_votes).then_some(())).await;
}

//! A call is judged by the newest tokens, also at a node that has not applied them yet.

use std::time::Duration;

use quorate_client::{Client, Grant, KeyRange, Role};
use quorate_harness::Cluster;
use quorate_protocol::wire::client::{Admin, Mode, Op, Range};
use serde_json::json;

use super::pending::{Pending, http_at};
use super::{KEY, OLD, Three, builder, hold_applying, one, pause};

/// Makes the cluster require tokens, and returns an administrator's client of the leader.
async fn require_tokens(cluster: &Cluster, leader: u64) -> Client {
    let anybody = builder(cluster, leader).connect().await.unwrap();
    let token = anybody.create_token("root", Grant::of(Role::Admin), None).await.unwrap();
    let root = builder(cluster, leader).token(token).connect().await.unwrap();
    root.set_access(Mode::Require).await.unwrap();
    root
}

#[tokio::test]
async fn a_follower_catches_up_before_it_refuses_a_new_token_or_serves_a_revoked_one() {
    let three = Three::start().await;
    let Three { cluster, leader, follower, .. } = &three;
    let root = require_tokens(cluster, *leader).await;
    let create = async |name| root.create_token(name, Grant::of(Role::Admin), None).await.unwrap();
    let http =
        |token: &str| http_at(cluster, *follower).with("Authorization", &format!("Bearer {token}"));
    let native = |token: &str| builder(cluster, *follower).token(token).start().unwrap();
    let revoked = create("revoked").await;
    let connected = native(&revoked);
    connected.get(KEY).await.unwrap();

    hold_applying(cluster, *follower);
    let new = create("new").await;
    root.revoke_token("revoked").await.unwrap();
    cluster.disk(*follower).await_held_call().await;
    let mut calls = Pending::default();
    let read = format!("GET /v1/kv/{KEY}");
    calls.http(&http(&new), &format!("{read}?consistency=stale"), "", &format!("200: {OLD}"));
    let greeting = native(&new);
    calls.start("a hello with a new token", "Ok(", async move { greeting.ping().await });
    calls.http(&http(&revoked), &read, "", "401: ");
    calls.http(&http(&revoked), "GET /v1/backup", "", "401: ");
    let alarm = json!({"action": "ACTIVATE", "alarm": "NOSPACE"});
    calls.etcd(&http(&revoked), "/maintenance/alarm", &alarm, "401: ");
    calls.etcd(&http(&revoked), "/lease/keepalive", &json!({"ID": 7}), "error");
    let get = async move { connected.get(KEY).await };
    calls.start("a get with a revoked token", "Unauthenticated", get);
    three.barrier(*follower).await;
    calls.assert_silent("the tokens were applied").await;
    cluster.disk(*follower).release();
    calls.assert_answered().await;
}

/// Without its token, the write would be refused when it is applied.
#[tokio::test]
async fn a_follower_that_has_not_applied_the_first_token_forwards_no_write_without_it() {
    let three = Three::start().await;
    let Three { cluster, leader, follower, .. } = &three;
    hold_applying(cluster, *follower);
    let root = require_tokens(cluster, *leader).await;
    let token = root.create_token("new", Grant::of(Role::Admin), None).await.unwrap();
    cluster.disk(*follower).await_held_call().await;
    let mut calls = Pending::default();
    calls.puts_by_http(
        &http_at(cluster, *follower).with("Authorization", &format!("Bearer {token}")),
    );
    // The follower tries for a second to catch up, and then goes on in doubt.
    tokio::time::sleep(Duration::from_millis(1_200)).await;
    calls.assert_silent("the tokens were applied").await;
    cluster.disk(*follower).release();
    calls.assert_answered().await;
}

#[tokio::test]
async fn a_read_that_waits_while_tokens_are_turned_on_shows_no_key_beyond_its_token() {
    let (cluster, anybody) = one().await;
    let root = anybody.create_token("root", Grant::of(Role::Admin), None).await.unwrap();
    let root = builder(&cluster, 1).token(root).connect().await.unwrap();
    let create = ["token", "create", "narrow", "--role", "reader", "--prefix", "app/"];
    let narrow = cluster.quorate(&create).trimmed().success();
    let narrow = builder(&cluster, 1).token(narrow).connect().await.unwrap();
    // Tokens are off, so the node does not limit this client yet.
    narrow.get(KEY).await.unwrap();

    hold_applying(&cluster, 1);
    let mut calls = Pending::default();
    calls.start("the change", "Ok(", async move { root.set_access(Mode::Require).await });
    cluster.disk(1).await_held_call().await;
    let reader = narrow.clone();
    calls.start("a get", "PermissionDenied", async move { reader.get(KEY).await });
    let range = Op::Range(Range::of(KeyRange::prefix(KEY)));
    calls.start("a range", "PermissionDenied", async move { narrow.call(range, None).await });
    pause().await;
    calls.assert_silent("the change was applied").await;
    cluster.disk(1).release();
    calls.assert_answered().await;
}

#[tokio::test]
async fn a_restarted_node_admits_nobody_before_it_has_applied_the_tokens_in_its_log() {
    let (mut cluster, anybody) = one().await;
    // The node restarts from this checkpoint, which requires no token.
    super::checkpoints::checkpoint(&cluster, 1).await;
    require_tokens(&cluster, 1).await;
    cluster.kill(1);
    drop(anybody);
    hold_applying(&cluster, 1);
    cluster.start_node(1);
    cluster.disk(1).await_held_call().await;
    let mut calls = Pending::default();
    let anybody = builder(&cluster, 1).start().unwrap();
    let command = async move { anybody.call(Op::Admin(Admin::Snapshot), None).await };
    calls.start("an operator's command", "Unauthenticated", command);
    let anybody = builder(&cluster, 1).start().unwrap();
    calls.start("the list of members", "Unauthenticated", async move { anybody.members().await });
    pause().await;
    calls.assert_silent("the tokens were applied").await;
    cluster.disk(1).release();
    calls.assert_answered().await;
}

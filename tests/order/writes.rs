//! A write is answered once it is committed, and applied by the node that answers.

use quorate_client::Client;
use quorate_harness::{TIMEOUT, free_addresses};
use serde_json::json;

use super::pending::{Pending, http_at};
use super::{KEY, NEW, OLD, Three, hold_applying, one, pause};

#[tokio::test]
async fn no_write_renewal_or_change_of_members_is_answered_before_its_commit() {
    let three = Three::start().await;
    let Three { cluster, leader, follower, third, client } = &three;
    let http = http_at(cluster, *leader);
    http.ok("/lease/grant", &json!({"ID": 7, "TTL": 600}));
    for node in [follower, third] {
        three.hold(*leader, *node, "AppendEntries");
    }
    let mut calls = Pending::put(client);
    calls.puts_by_http(&http);
    calls.puts_by_http(&http_at(cluster, *follower));
    calls.etcd(&http, "/lease/keepalive", &json!({"ID": 7}), "\"TTL\":\"600\"");
    let peer = format!("http://{}", free_addresses(1)[0]);
    let learner = json!({"peerURLs": [peer], "isLearner": true});
    calls.etcd(&http, "/cluster/member/add", &learner, "200: ");
    three.barrier(*follower).await;
    calls.assert_silent("the commit").await;
    cluster.net().heal();
    calls.assert_answered().await;
}

/// Otherwise a restarted node could show an older state than it has shown.
#[tokio::test]
async fn a_write_is_neither_answered_nor_shown_before_it_is_recorded_as_applied() {
    let (cluster, client) = one().await;
    let mut watch = client.store().watch(KEY).await.unwrap();
    hold_applying(&cluster, 1);
    let mut calls = Pending::put(&client);
    calls.start("a watch", &format!("\"{NEW}\""), async move { watch.next().await });
    cluster.disk(1).await_held_call().await;
    calls.puts_by_http(&http_at(&cluster, 1));
    pause().await;
    calls.assert_silent("the record in `applied`").await;
    assert_eq!(client.get_stale(KEY).await.unwrap().entry.unwrap().value, OLD);
    cluster.disk(1).release();
    calls.assert_answered().await;
}

/// Otherwise the client's next stale read or watch at that follower could miss its own write.
#[tokio::test]
async fn a_follower_answers_a_relayed_write_only_after_applying_it() {
    let three = Three::start().await;
    let Three { cluster, follower, .. } = &three;
    let builder = Client::builder().endpoint(cluster.endpoint(*follower)).relay(true);
    let relayed = builder.deadline(TIMEOUT).silence(TIMEOUT).connect().await.unwrap();
    let http = http_at(cluster, *follower);
    // The sessions are opened first, so that the held calls need only one entry each.
    let mut first = Pending::put(&relayed);
    first.puts_by_http(&http);
    first.assert_answered().await;
    assert_eq!(relayed.connection().await.unwrap().node.map(|node| node.0), Some(*follower));

    hold_applying(cluster, *follower);
    let mut calls = Pending::put(&relayed);
    calls.puts_by_http(&http);
    cluster.disk(*follower).await_held_call().await;
    three.barrier(*follower).await;
    calls.assert_silent("the follower has applied it").await;
    cluster.disk(*follower).release();
    calls.assert_answered().await;
}

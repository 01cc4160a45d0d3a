//! A linearizable read waits for a read index, and then until that index is applied.

use super::pending::{Pending, http_at};
use super::{KEY, NEW, OLD, Three, hold_applying, one, pause};

#[tokio::test]
async fn no_read_is_answered_before_a_quorum_has_confirmed_the_leader() {
    let three = Three::start().await;
    let Three { cluster, leader, follower, third, .. } = &three;
    [follower, third].into_iter().for_each(|node| three.clog(*node, *leader));
    let mut reads = Pending::reads(cluster, *leader, OLD).await;
    three.barrier(*follower).await;
    reads.assert_silent("a quorum's heartbeats").await;
    cluster.net().heal();
    reads.assert_answered().await;
}

#[tokio::test]
async fn a_leader_answers_no_read_before_it_has_applied_the_read_index() {
    let (cluster, client) = one().await;
    hold_applying(&cluster, 1);
    let put = Pending::put(&client);
    cluster.disk(1).await_held_call().await;
    let mut reads = Pending::reads(&cluster, 1, NEW).await;
    pause().await;
    reads.assert_silent("the committed entries were applied").await;
    cluster.disk(1).release();
    reads.assert_answered().await;
    put.assert_answered().await;
}

#[tokio::test]
async fn a_follower_answers_no_read_before_it_has_a_read_index() {
    let three = Three::start().await;
    let Three { cluster, leader, follower, client, .. } = &three;
    three.clog(*leader, *follower);
    client.put(KEY, NEW).await.unwrap();
    let mut reads = Pending::reads(cluster, *follower, NEW).await;
    three.barrier(three.third).await;
    reads.assert_silent("the leader's read index").await;
    cluster.net().heal();
    reads.assert_answered().await;
}

#[tokio::test]
async fn a_follower_answers_no_read_before_it_has_applied_the_read_index() {
    let three = Three::start().await;
    let Three { cluster, follower, client, .. } = &three;
    hold_applying(cluster, *follower);
    client.put(KEY, NEW).await.unwrap();
    cluster.disk(*follower).await_held_call().await;
    let mut reads = Pending::reads(cluster, *follower, NEW).await;
    three.barrier(*follower).await;
    reads.assert_silent("the read index was applied").await;
    cluster.disk(*follower).release();
    reads.assert_answered().await;
}

#[tokio::test]
async fn a_read_does_not_use_the_read_index_of_an_earlier_read() {
    let three = Three::start().await;
    let Three { cluster, leader, follower, client, .. } = &three;
    three.clog(*leader, *follower);
    // Connections take turns among the client threads, so several reads reach each of them.
    let mut earlier = Pending::default();
    for _ in 0..4 {
        earlier.http(&http_at(cluster, *follower), &format!("GET /v1/kv/{KEY}"), "", "200: ");
    }
    three.barrier(three.third).await;

    hold_applying(cluster, *follower);
    client.put(KEY, NEW).await.unwrap();
    let mut later = Pending::reads(cluster, *follower, NEW).await;
    three.barrier(three.third).await;
    cluster.net().heal();
    three.barrier(*follower).await;
    later.assert_silent("its own read index was applied").await;
    cluster.disk(*follower).release();
    later.assert_answered().await;
    earlier.assert_answered().await;
}

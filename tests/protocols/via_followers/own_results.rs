//! Large results of writes, which a follower computes itself.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use quorate_harness::json::b64;
use quorate_harness::ops::put_bytes;
use quorate_protocol::wire::client::{CompareAndSwap, Expect, decode_success};
use serde_json::json;

use super::*;

const KEY: &str = "large";
const VALUE_BYTES: usize = 500_000;
/// Copies of their results would take 95 MiB.
const SWAPS: u64 = 200;

/// A relayed connection, and its session.
async fn relayed(cluster: &Cluster, node: u64, session: Option<u64>) -> (Socket, u64) {
    wait_for("a welcome", TIMEOUT, async || {
        // A node that knows no leader would accept a connection without a session as a direct one.
        cluster.status(node).await?.leader?;
        let mut socket = Socket::connect(cluster.endpoint(node)).await.ok()?;
        let welcome = socket.ask(0, hello(session, Relay::Always)).await;
        let Ok(Success::Hello(welcome)) = welcome else { return None };
        Some((socket, welcome.session))
    })
    .await
}

async fn put_large_value(cluster: &Cluster) {
    cluster.client().await.put(KEY, vec![b'v'; VALUE_BYTES]).await.unwrap();
    cluster.settled().await;
}

fn failing_swap() -> Op {
    Op::CompareAndSwap(CompareAndSwap { key: KEY.into(), expect: Expect::Absent, value: None })
}

fn assert_large(result: &Success) {
    let Success::CompareAndSwap { swapped: false, entry: Some(entry), .. } = result else {
        panic!("the swap did not fail with the entry");
    };
    assert!(entry.value == vec![b'v'; VALUE_BYTES]);
}

/// Sends many compare-and-swaps that fail with the large value.
async fn send_swaps(socket: &mut Socket) {
    socket.send(&Vec::from_iter((1..=SWAPS).map(|id| (id, failing_swap())))).await;
}

/// Sends those swaps through a follower, and checks their answers. Measure a heap only without a
/// session: hashing its replies may take long enough to start a checkpoint.
async fn swap_through(cluster: &Cluster, follower: u64, session: Option<u64>) {
    let (mut socket, _) = relayed(cluster, follower, session).await;
    send_swaps(&mut socket).await;
    for _ in 0..SWAPS {
        let reply = socket.any_reply().await.result.unwrap();
        assert_large(&decode_success(&failing_swap(), &reply).unwrap());
    }
}

/// Checks a large result that comes through the forwarder.
fn create_or_get(cluster: &Cluster, node: u64) {
    let key = b64(KEY);
    let txn = json!({
        "compare": [{"key": key, "target": "CREATE", "create_revision": 0}],
        "success": [{"request_put": {"key": key}}],
        "failure": [{"request_range": {"key": key}}],
    });
    let response = Gateway::at(cluster.endpoint(node)).ok("/kv/txn", &txn);
    let value = &response["responses"][0]["response_range"]["kvs"][0]["value"];
    assert!(*value == b64(vec![b'v'; VALUE_BYTES]));
}

#[tokio::test]
async fn a_leader_keeps_no_copies_of_large_results_for_a_follower() {
    let cluster = Setup::new(quorate(), 3).more(STEADY).count_heap().start();
    let leader = cluster.leader().await;
    let follower = leader % 3 + 1;
    put_large_value(&cluster).await;
    let before = [leader, follower].map(|id| cluster.heap(id));
    swap_through(&cluster, follower, Some(0)).await;
    cluster.assert_heap_grew_less(leader, before[0], 30);
    cluster.assert_heap_grew_less(follower, before[1], 60);
    swap_through(&cluster, follower, None).await;
    create_or_get(&cluster, follower);
}

#[tokio::test]
async fn equal_writes_without_a_session_get_their_own_results_at_both_followers() {
    let three = Three::start().await;
    let Op::Put(put) = put_bytes(KEY, 2_000) else { unreachable!() };
    let put = Op::Put(Put { return_previous: true, ..put });
    let mut sockets = Vec::new();
    for node in [three.follower, three.third].repeat(4) {
        sockets.push(relayed(&three.cluster, node, Some(0)).await.0);
    }
    sockets[0].ask(1, put.clone()).await.unwrap();
    let mut versions = BTreeSet::new();
    for id in 2..7 {
        for result in join_all(sockets.iter_mut().map(|it| it.ask(id, put.clone()))).await {
            let Ok(Success::Put { previous: Some(Some(previous)), .. }) = result else {
                panic!("{result:?}");
            };
            versions.insert(previous.version);
        }
    }
    assert_eq!(versions, (1..=40).collect());
}

#[tokio::test]
async fn a_retry_and_resolve_at_another_follower_get_the_first_large_result() {
    let three = Three::start().await;
    put_large_value(&three.cluster).await;
    let (mut first, session) = relayed(&three.cluster, three.third, None).await;
    let result = first.ask(1, failing_swap()).await.unwrap();
    assert_large(&result);
    first.ask(2, put_bytes(KEY, 1)).await.unwrap();

    let (mut second, _) = relayed(&three.cluster, three.follower, Some(session)).await;
    assert!(second.ask(1, failing_swap()).await.unwrap() == result);
    let resolved = second.ask(3, Op::Resolve { session, id: 1 }).await.unwrap();
    assert!(resolved == Success::Resolved(Box::new(Resolved::Executed(Ok(result)))));
}

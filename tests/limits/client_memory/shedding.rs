//! Near its limit, a node closes the connections that hold most. It measures its memory only on Linux.

#![cfg(target_os = "linux")]

use quorate_client::{Txn, Watch, Watched};
use quorate_harness::memory_hogs::websocket;
use quorate_harness::raw::allow_open_files;
use quorate_protocol::wire::client::{KeyRange, Op, Range};

use super::*;

/// Writes as a modest client until the event log says that connections were closed, and returns
/// that record. None of its writes may fail.
async fn write_until_closed(cluster: &Cluster, event_bytes: usize) -> String {
    let client = cluster.client().await;
    let round = async || {
        for _ in 0..5 {
            client.put(WATCHED, vec![0; event_bytes]).await.unwrap();
            client.append("modest", "1").await.unwrap();
        }
        let events = cluster.quorate(&["events"]).success();
        events.lines().find(|line| line.contains("closed the connection of")).map(str::to_owned)
    };
    let record = wait_for("a closed connection", 2 * TIMEOUT, round).await;
    client.put("after", vec![0; 10_000]).await.unwrap();
    record
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn stalled_watchers_are_closed_and_named_and_a_modest_watcher_misses_nothing() {
    allow_open_files(4_000).unwrap();
    let (cluster, node) = started(setup(256)).await;
    fill(&node, 60).await;
    let modest = cluster.client().await;
    let mut watch = modest.watch(Watch::of(Watched::Key("modest".into()))).await.unwrap();
    let _hoard = Hog::StalledJson.hoard(cluster.endpoint(1), "", 800).await;
    let record = write_until_closed(&cluster, 50_000).await;
    assert!(record.contains("of 256 MiB") && record.contains("127.0.0.1:"), "{record}");
    let complains =
        async || cluster.quorate(&["doctor"]).text().contains("closed connections").then_some(());
    wait_for("the doctor's complaint", TIMEOUT, complains).await;
    let appended = modest.get("modest").await.unwrap().entry.unwrap().value.len();
    let mut lengths = Vec::new();
    while lengths.len() < appended {
        let changes = watch.next().await.unwrap();
        lengths.extend(changes.events.iter().map(|event| event.entry.value.len()));
    }
    assert_eq!(lengths, Vec::from_iter(1..=appended));
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn requests_that_no_stream_reads_do_not_make_the_store_full() {
    let (cluster, node) = started(setup(256)).await;
    fill(&node, 60).await;
    let mut hoard = Vec::new();
    for round in 0..60 {
        hoard.extend(Hog::UnreadRequests.hoard(cluster.endpoint(1), "", 2).await);
        node.put(&format!("new/{round}"), 100).await.unwrap();
    }
    write_until_closed(&cluster, 100).await;
}

/// The pool counts a frame of one byte as the ten bytes that were received, but `h2` keeps hundreds.
#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn memory_that_the_pool_does_not_count_is_freed_too() {
    let (cluster, node) = started(setup(256)).await;
    fill(&node, 60).await;
    let (mut hoard, mut most) = (Vec::new(), 0);
    for _ in 0..80 {
        let (deaf, pause) = Grpc::pausable(cluster.endpoint(1), 0).await.unwrap();
        let call = deaf.open(WATCH).offering(creation(WATCHED).into());
        let mut call = (0..10_000).fold(call, |call, _| call.offering(vec![0].into()));
        drop((&mut call.head).await);
        hoard.push((call, pause));
        most = most.max(cluster.anonymous_memory_mib(1));
    }
    let events = cluster.quorate(&["events"]).success();
    // The frames take 250 MiB in all. No cgroup stops this node, so a late closing may exceed its limit.
    assert!(events.contains("closed the connection of") && most < 280, "{most} MiB: {events}");
}

#[tokio::test]
async fn long_answers_for_many_unread_websockets_share_their_value() {
    leave_unread(&Op::Range(Range::of(KeyRange::all()))).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn long_answers_of_transactions_share_their_value() {
    leave_unread(&Op::Transaction(Txn::new().get("large").into())).await;
}

/// Many websockets send `read`, whose answer has a megabyte, and read nothing.
async fn leave_unread(read: &Op) {
    let (cluster, node) = started(setup(256).count_heap()).await;
    node.put("large", 1_000_000).await.unwrap();
    let before = cluster.heap(1);
    let ask = |_| websocket(cluster.endpoint(1), "", read, 20);
    let _unread = join_all((0..250).map(ask)).await;
    let are_full = async || (bytes(&account(&cluster), "sockets") > 40 * MIB).then_some(());
    wait_for("full sockets", 2 * TIMEOUT, are_full).await;
    // One copy for each connection would be 238 MiB.
    cluster.assert_heap_grew_less(1, before, 100);
    let read = cluster.client().await.get("large").await.unwrap();
    assert_eq!(read.entry.unwrap().value.len(), 1_000_000);
}

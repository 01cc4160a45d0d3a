//! A reader that stalls costs little, and gets every event once it reads again.

use std::assert_matches;

use quorate_etcd::messages::WatchResponse;
use quorate_harness::memory_hogs::unread_get;
use quorate_harness::raw::{Socket, http};
use quorate_protocol::wire::client::{
    KeyRange, Op, Put, Range, Success, Transaction, decode_success,
};

use super::*;

/// Reads until the stream has had these revisions, each once and in order.
async fn expect_events(stream: &mut Call, revisions: &[i64]) {
    let mut seen = Vec::new();
    while seen.len() < revisions.len() {
        let events = stream.next::<WatchResponse>().await.unwrap().events;
        seen.extend(events.into_iter().map(|event| event.kv.unwrap().mod_revision));
    }
    assert_eq!(seen, revisions);
}

/// Writes the watched key. Returns once a watcher that reads has all events, with their revisions.
async fn publish(node: &Grpc, count: usize, bytes: usize) -> Vec<i64> {
    let mut reader = node.watch(WATCHED).await.unwrap();
    let mut revisions = Vec::new();
    for _ in 0..count {
        revisions.push(node.put(WATCHED, bytes).await.unwrap().header.unwrap().revision);
        expect_events(&mut reader, &revisions[revisions.len() - 1..]).await;
    }
    revisions
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_paused_client_costs_the_same_however_many_streams_it_has() {
    // The first window fills the socket, and the second ends before that.
    for window in [4 << 20, 20 << 10] {
        let (cluster, node) = started(setup(4 << 10).count_heap()).await;
        let (paused, pause) = Grpc::pausable(cluster.endpoint(1), window).await.unwrap();
        let mut all = streams(&paused, 1_500).await;
        pause.set(true);
        let before = cluster.heap(1);
        let revisions = publish(&node, 6, 15_000).await;
        // One event for each stream would be 21 MiB.
        cluster.assert_heap_grew_less(1, before, 10);
        pause.set(false);
        join_all(all.iter_mut().map(|stream| expect_events(stream, &revisions))).await;
    }
}

#[tokio::test]
async fn streams_that_nobody_reads_do_not_hold_up_the_others_of_their_connection() {
    let (_cluster, node) = started(setup(4 << 10)).await;
    let mut unread = streams(&node, 40).await;
    let revisions = publish(&node, 12, 15_000).await;
    join_all(unread.iter_mut().map(|stream| expect_events(stream, &revisions))).await;
}

#[tokio::test]
#[cfg(target_os = "linux")]
async fn little_waits_in_the_kernel_for_watchers_that_do_not_read() {
    let (cluster, node) = started(setup(4 << 10)).await;
    let address = cluster.endpoint(1);
    let hogs = [Hog::StalledJson, Hog::StalledWebsockets, Hog::PausedStreams];
    let _hoards = join_all(hogs.map(|hog| hog.hoard(address, "", 1))).await;
    publish(&node, 50, 100_000).await;
    let are_full = async || (bytes(&account(&cluster), "sockets") > 500 << 10).then_some(());
    wait_for("three full sockets", TIMEOUT, are_full).await;
    let port: u16 = address.rsplit_once(':').unwrap().1.parse().unwrap();
    let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
    let rows = table.lines().map(|line| line.split_whitespace().collect::<Vec<_>>());
    let own = rows.filter(|row| row[1].ends_with(&format!(":{port:04X}")));
    let most = own.map(|row| u64::from_str_radix(&row[4][..8], 16).unwrap()).max().unwrap();
    assert!((1..256 << 10).contains(&most), "{most} bytes wait in one socket");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn streams_that_lag_by_many_small_events_take_a_few_kib_more() {
    let (cluster, node) = started(setup(256).count_heap()).await;
    let (paused, pause) = Grpc::pausable(cluster.endpoint(1), 1 << 10).await.unwrap();
    let _lagging = streams(&paused, 2_000).await;
    pause.set(true);
    let before = cluster.heap(1).live;
    publish(&node, 40, 100).await;
    let each = cluster.heap(1).live.saturating_sub(before) / 2_000;
    assert!(each < 8 << 10, "{each} bytes");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn stalled_watchers_of_a_large_value_hold_up_no_other_watcher_and_no_large_read() {
    let (cluster, node) = started(setup(256)).await;
    let mut stalled = Vec::new();
    for _ in 0..40 {
        let other = Grpc::at(cluster.endpoint(1)).await;
        stalled.push((streams(&other, 5).await, other));
    }
    publish(&node.unhindered(), 12, 1_200_000).await;
    assert_eq!(node.unhindered().everything().await.unwrap().kvs.len(), 1);
    let row = account(&cluster);
    assert!(bytes(&row, "replies") < 20 * MIB, "{row}");
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn unread_values_and_pages_by_http_are_not_copied_for_each_connection() {
    for path in ["/v1/kv/k/large", "/v1/kv?prefix=k/"] {
        let (cluster, node) = started(setup(256).count_heap()).await;
        node.put("k/large", 1_000_000).await.unwrap();
        let get = || http(cluster.endpoint(1), &format!("GET {path}"), b"").unwrap();
        let (status, body) = get();
        assert!(status == 200 && body.len() >= 1_000_000, "{path}: {status}");
        let before = cluster.heap(1);
        let mut unread = Vec::new();
        for _ in 0..200 {
            unread.extend(unread_get(cluster.endpoint(1), "", path).await);
        }
        // Each gets the start of its answer, or a refusal.
        join_all(unread.iter().map(tokio::net::TcpStream::readable)).await;
        // A copy for each connection would be 190 MiB.
        cluster.assert_heap_grew_less(1, before, 120);
        drop(unread);
        wait_for("an answer", TIMEOUT, async || (get().0 == 200).then_some(())).await;
    }
}

#[tokio::test]
async fn writes_with_long_lists_wait_for_room_and_keep_their_order() {
    let (cluster, node) = started(setup(256)).await;
    let key = |number| format!("{:.<4000}", format!("k/{number}"));
    join_all((0..250).map(async |it| node.put(&key(it), 1).await.unwrap())).await;
    let put = Op::Put(Put { key: "count".into(), ..Put::default() });
    let success = vec![put, Op::Range(Range::of(KeyRange::prefix("k/")))];
    let write = Op::Transaction(Transaction { success, ..Transaction::default() });
    let (mut socket, _) = Socket::in_session(cluster.endpoint(1), Some(0)).await;
    // Each answer lists a megabyte of keys, and the connection has room for about thirty.
    socket.send(&Vec::from_iter((1..=200).map(|id| (id, write.clone())))).await;
    for id in 1..=200 {
        let answer = decode_success(&write, &socket.reply(id).await.unwrap()).unwrap();
        let Success::Transaction { revision, results, .. } = answer else {
            panic!("no transaction")
        };
        assert_matches!(&results[1], Success::Range { entries, .. } if entries.len() == 250);
        assert_eq!(revision, 251 + id);
    }
}

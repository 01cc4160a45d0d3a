//! A connection's writes keep their order while they wait for room for their answers. These tests
//! show that a real node makes them wait, and goes on. `src/core/connection/tests.rs` has the rules.

use std::assert_matches;
use std::ops::RangeInclusive;

use futures_util::future::join_all;
use quorate_client::Client;
use quorate_harness::Cluster;
use quorate_harness::raw::Socket;
use quorate_protocol::wire::client::{
    KeyRange, Op, Put, Range, Success, Transaction, decode_success,
};

use super::{builder, hold_log, setup};

/// Far more lists of a megabyte than fit. The room must end before the limit on a connection's work.
const LISTS: u64 = 40;

/// A node of 128 MiB with a megabyte of keys in `long/`, and a client of it.
async fn small_node() -> (Cluster, Client) {
    let cluster = setup(1).more("[runtime]\nmemory_bytes = 134_217_728\n").start();
    cluster.leader().await;
    let client = builder(&cluster, 1).connect().await.unwrap();
    fill(&client, "long/").await;
    (cluster, client)
}

async fn fill(client: &Client, prefix: &str) {
    let key = |number| format!("{:.<4000}", format!("{prefix}{number}"));
    join_all((0..250).map(async |it| client.put(key(it), "").await.unwrap())).await;
}

/// A write whose answer lists the keys of a prefix.
fn listing(prefix: &'static str) -> Op {
    let put = Op::Put(Put { key: "written".into(), ..Put::default() });
    let success = vec![put, Op::Range(Range::of(KeyRange::prefix(prefix)))];
    Op::Transaction(Transaction { success, ..Transaction::default() })
}

async fn send_listings(socket: &mut Socket, ids: RangeInclusive<u64>, prefix: &'static str) {
    socket.send(&Vec::from_iter(ids.map(|id| (id, listing(prefix))))).await;
}

/// Returns once the node has read all earlier requests. This one waits for no write.
async fn barrier(socket: &mut Socket, id: u64) {
    socket.ask(id, Op::Members).await.unwrap();
}

async fn assert_executed_in_order(socket: &mut Socket, ids: RangeInclusive<u64>) {
    let mut revisions = Vec::new();
    for id in ids {
        let answer = decode_success(&listing(""), &socket.reply(id).await.unwrap()).unwrap();
        let Success::Transaction { revision, .. } = answer else { panic!("no transaction") };
        revisions.push(revision);
    }
    assert!(revisions.is_sorted_by(|earlier, later| earlier < later), "{revisions:?}");
}

#[tokio::test]
async fn a_short_write_waits_behind_long_ones_and_a_resent_one_goes_before_higher_ids() {
    let (cluster, _client) = small_node().await;
    let (mut socket, _) = Socket::in_session(cluster.endpoint(1), Some(0)).await;
    hold_log(&cluster, 1);
    send_listings(&mut socket, 1..=LISTS, "long/").await;
    send_listings(&mut socket, LISTS + 2..=LISTS + 3, "none/").await;
    send_listings(&mut socket, LISTS + 1..=LISTS + 1, "none/").await;
    barrier(&mut socket, LISTS + 4).await;
    cluster.disk(1).release();
    assert_executed_in_order(&mut socket, 1..=LISTS + 3).await;
}

#[tokio::test]
async fn a_read_that_waits_for_room_is_answered_in_the_end() {
    let (cluster, _client) = small_node().await;
    let (mut socket, _) = Socket::in_session(cluster.endpoint(1), Some(0)).await;
    hold_log(&cluster, 1);
    send_listings(&mut socket, 1..=LISTS, "long/").await;
    let read = Op::Range(Range::of(KeyRange::prefix("long/")));
    let reads = LISTS + 1..=2 * LISTS;
    socket.send(&Vec::from_iter(reads.clone().map(|id| (id, read.clone())))).await;
    barrier(&mut socket, 2 * LISTS + 1).await;
    cluster.disk(1).release();
    assert_executed_in_order(&mut socket, 1..=LISTS).await;
    for id in reads {
        let page = decode_success(&read, &socket.reply(id).await.unwrap()).unwrap();
        assert_matches!(page, Success::Range { entries, .. } if !entries.is_empty());
    }
}

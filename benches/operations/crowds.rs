//! Measures how long a client waits beside a crowd of others, and for a refusal. The tests in
//! `tests/limits/overload.rs` and `tests/limits/many_clients.rs` check such situations without
//! timing them.

use std::time::{Duration, Instant};

use futures_util::future::join_all;
use quorate_harness::bare::{Deaf, Socket, allow_open_files, encoded};
use quorate_harness::{Cluster, PATIENCE, heavy};
use quorate_protocol::wire::client::{ErrorCode, Get, Hello, KeyRange, Op, Range};

use crate::load::{client, fill, put};
use crate::{percentile, quorate};

const LIMITS: &str =
    "[limits]\nconnections_per_address = 4_000\nrange_page_entries = 20_000\nwatches = 10_000\n";

pub(crate) async fn run() {
    allow_open_files(4_096).expect("this benchmark needs more open files");
    println!("| wait | median | longest |\n|---|---|---|");
    beside_crowds().await;
    refusals().await;
    failover().await;
}

async fn beside_crowds() {
    let cluster = Cluster::start(quorate(), 1, LIMITS);
    let address = cluster.endpoint(cluster.leader().await);
    let writer = cluster.client().await;
    let time_puts = async |what| {
        let puts = async |_| drop(writer.put("k/small", "v").await.expect("a put"));
        print_row(what, time_each(200, puts).await);
    };
    fill(&cluster.endpoints(), 20_000, 16).await;
    time_puts("a put alone").await;

    let deaf = never_reads(address, 500, &Op::Range(Range::of(KeyRange::all())));
    time_puts("a put beside 500 unread ranges of 20,000 keys").await;
    drop(deaf);

    writer.put("large", vec![b'v'; 256 << 10]).await.expect("a put");
    let deaf = never_reads(address, 4_000, &Op::Get(Get { key: "large".into(), ..Get::default() }));
    time_puts("a put beside 4,000 unread gets of 256 KiB").await;
    drop(deaf);

    let mut idle = Vec::new();
    for _ in 0..20 {
        idle.extend(join_all((0..100).map(|_| Socket::in_session(address, None))).await);
    }
    time_puts("a put beside 2,000 idle sessions").await;
    drop(idle);

    let _watches = heavy::watch_prefix(address, 50, 100).await;
    time_puts("a put to 5,000 unread watches").await;
}

/// Opens a connection that sends a request `times` times, and never reads an answer.
fn never_reads(address: &str, times: u64, op: &Op) -> Deaf {
    let mut deaf = Deaf::connect(address).expect("a connection");
    let hello = Hello { session: Some(0), ..Hello::default() };
    deaf.send(&encoded(&[(0, Op::Hello(hello))]), PATIENCE);
    for first in (1..=times).step_by(100) {
        let hundred: Vec<_> = (first..first + 100).map(|id| (id, op.clone())).collect();
        deaf.send(&encoded(&hundred), PATIENCE);
    }
    deaf
}

async fn refusals() {
    // The leader must not step down during the measurement.
    let raft = "[raft]\nelection_timeout_ms = 5_000\nuncommitted_bytes = 1_048_576\n";
    let cluster = Cluster::start(quorate(), 3, raft);
    let leader = cluster.leader().await;
    let (mut socket, _) = Socket::in_session(cluster.endpoint(leader), None).await;
    (1..=3).filter(|id| *id != leader).for_each(|id| cluster.pause(id));
    // These fill the log's room for uncommitted entries.
    for id in 1..=64 {
        socket.send(&[(id, put(id, 16 << 10, id))]).await;
    }
    let refused = async |number| {
        let id = 65 + number;
        let failure = socket.ask(id, put(id, 16 << 10, id)).await.expect_err("a refusal");
        assert_eq!(failure.code, ErrorCode::Overloaded, "{failure}");
    };
    print_row("a refusal by a full leader without a quorum", time_each(100, refused).await);
}

async fn failover() {
    let mut cluster = Cluster::start(quorate(), 3, LIMITS);
    cluster.leader().await;
    let endpoints = cluster.endpoints();
    let mut clients = Vec::new();
    for _ in 0..10 {
        clients.extend(join_all((0..100).map(|_| client(&endpoints))).await);
    }
    let leader = cluster.leader().await;
    cluster.kill(leader);
    let killed = Instant::now();
    let waits = clients.iter().map(async |client| {
        client.increment("all", 1).await.expect("an increment");
        killed.elapsed()
    });
    print_row("a write of each of 1,000 sessions that lost their leader", join_all(waits).await);
}

async fn time_each(count: u64, mut call: impl AsyncFnMut(u64)) -> Vec<Duration> {
    let mut waits = Vec::new();
    for number in 0..count {
        let started = Instant::now();
        call(number).await;
        waits.push(started.elapsed());
    }
    waits
}

fn print_row(what: &str, mut waits: Vec<Duration>) {
    waits.sort();
    println!("| {what} | {:.1?} | {:.1?} |", percentile(&waits, 50), percentile(&waits, 100));
}

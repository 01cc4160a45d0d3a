//! Measures how much memory and disk a node needs for its data, and whether greedy clients can make
//! it exceed its memory.

use std::cell::Cell;
use std::time::{Duration, Instant};

use quorate_harness::greedy::{Tally, beset};
use quorate_harness::grpc::Grpc;
use quorate_harness::{Cluster, heavy, wait_for};

use crate::quorate;

const PATIENCE: Duration = Duration::from_secs(300);

pub(crate) async fn await_ready(cluster: &Cluster, id: u64) {
    let is_ready = async || cluster.status(id).await.filter(|status| status.not_ready.is_none());
    wait_for("a ready node", PATIENCE, is_ready).await;
}

/// Overwrites values of 4 to 20 KB on one node, and prints its needs as multiples of their size.
pub(crate) async fn footprint(megabytes: u64, rounds: u64) {
    let data = megabytes * 1_000_000;
    let times = |bytes: u64| format!("{:.2}", bytes as f64 / data as f64);
    let mut cluster = Cluster::start(quorate(), 1, "");
    await_ready(&cluster, 1).await;
    let node = Grpc::at(cluster.endpoint(1)).await;
    println!("| round | MB/s | longest put | peak memory | peak disk |\n|---|---|---|---|---|");
    for round in 0..=rounds {
        let disk = Cell::new(0);
        let started = Instant::now();
        let (written, longest) = tokio::select! {
            done = heavy::overwrite(&node, data, |rounds| rounds > 0) => done,
            never = follow_disk(&cluster, &disk) => never,
        };
        let speed = written as f64 / 1e6 / started.elapsed().as_secs_f64();
        let memory = times(cluster.peak_memory_mib(1) << 20);
        println!("| {round} | {speed:.0} | {longest:.0?} | {memory} | {} |", times(disk.get()));
    }
    cluster.kill(1);
    let started = Instant::now();
    cluster.start_node(1);
    await_ready(&cluster, 1).await;
    let read = times(cluster.read_bytes(1));
    let memory = times(cluster.peak_memory_mib(1) << 20);
    println!("a restart takes {:.1?}, reads {read} and peaks at {memory}", started.elapsed());
}

async fn follow_disk<T>(cluster: &Cluster, peak: &Cell<u64>) -> T {
    let mut turns = tokio::time::interval(Duration::from_millis(200));
    loop {
        turns.tick().await;
        peak.set(peak.get().max(cluster.disk_bytes(1)));
    }
}

/// Fills three nodes to their quota while other greedy clients run, makes one node receive a
/// snapshot, restarts all, and deletes everything. Prints the highest memory of a node after each
/// step.
pub(crate) async fn greedy(mebibytes: u64, value_bytes: u64) {
    let more = format!(
        "[raft]\ncatch_up_bytes = 67_108_864\n[runtime]\nmemory_bytes = {}\n",
        mebibytes << 20
    );
    let mut cluster = Cluster::start(quorate(), 3, &more);
    let tally = Tally::default();
    let step = Duration::from_secs(12);
    let report = |cluster: &Cluster, what: &str| {
        let peaks = cluster.ids().into_iter().map(|id| cluster.peak_memory_mib(id));
        let written = tally.written.get() >> 20;
        println!("| {what} | {written} MiB | {:?} of {mebibytes} MiB |", peaks.collect::<Vec<_>>());
    };
    println!("| step | written | peak memory |\n|---|---|---|");
    cluster.leader().await;
    while tally.refused.get() == 0 {
        beset(&cluster.endpoints(), value_bytes, step, &tally).await;
    }
    report(&cluster, "filled to the quota");
    cluster.kill(3);
    cluster.lose_checkpoint(3);
    cluster.start_node(3);
    let others = &cluster.endpoints()[..2];
    tokio::join!(beset(others, value_bytes, step, &tally), await_ready(&cluster, 3));
    report(&cluster, "a snapshot");
    cluster.restart_all();
    for id in cluster.ids() {
        await_ready(&cluster, id).await;
    }
    beset(&cluster.endpoints(), value_bytes, step, &tally).await;
    report(&cluster, "a restart");
    let node = Grpc::at(cluster.endpoint(cluster.leader().await)).await;
    heavy::delete_all(&node).await;
    beset(&cluster.endpoints(), value_bytes, step, &tally).await;
    report(&cluster, "a delete of everything, and more writes");
}

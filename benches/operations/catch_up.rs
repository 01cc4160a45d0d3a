//! Measures how much writers slow down while a follower or a new node catches up.

use std::time::{Duration, Instant};

use quorate_harness::Cluster;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{Admin, Op};

use crate::load::{Shape, Writers, client, fill};
use crate::quorate;

/// An unthrottled load with `outstanding` writes in flight.
fn load(outstanding: u64) -> Shape {
    let keys = 100_000;
    let value_bytes = 256;
    let pause = Duration::ZERO;
    Shape { clients: 4, outstanding: outstanding / 4, keys, value_bytes, pause }
}

fn endpoints(cluster: &Cluster) -> Vec<String> {
    [1, 2, 3].map(|id| cluster.endpoint(id).to_owned()).to_vec()
}

/// Under full load, catches up a follower that missed `writes` writes, and then a new node.
pub(crate) async fn run(writes: u64) {
    let mut cluster = Cluster::start_one_of(quorate(), 4, "");
    for id in [2, 3] {
        cluster.join(id).await;
        cluster.await_vote(id).await;
    }
    let leader = cluster.leader_of(&[1, 2, 3]).await;
    let writers = Writers::start(&endpoints(&cluster), load(64)).await;
    let all = writers.rate(Duration::from_secs(10)).await;
    let follower = (1..=3).find(|id| *id != leader).expect("there are others");
    cluster.kill(follower);
    let before = writers.done();
    let started = Instant::now();
    while writers.done() < before + writes {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let two = crate::load::as_float(writes) / started.elapsed().as_secs_f64();
    println!("writes/s with three nodes {all:.0}, with two {two:.0}");
    cluster.start_node(follower);
    watch(&cluster, &writers, follower, &format!("a follower away for {writes} writes")).await;
    let again = writers.rate(Duration::from_secs(10)).await;
    println!("writes/s with three nodes again {again:.0}");
    cluster.join(4).await;
    watch(&cluster, &writers, 4, "a new node").await;
    println!("writes/s with four nodes {:.0}", writers.rate(Duration::from_secs(10)).await);
    println!("{} writes failed; {:?}", writers.finish().await.len(), cluster.settled().await);
}

/// Repeatedly takes one follower away for 200,000 writes, all under full load.
pub(crate) async fn absences(count: u64, outstanding: u64) {
    let mut cluster = Cluster::start(quorate(), 3, "");
    let leader = cluster.leader_of(&[1, 2, 3]).await;
    let follower = (1..=3).find(|id| *id != leader).expect("there are others");
    let writers = Writers::start(&endpoints(&cluster), load(outstanding)).await;
    writers.rate(Duration::from_secs(8)).await;
    let mut before = steady(&writers).await;
    let mut dents = vec![];
    for _ in 0..count {
        cluster.kill(follower);
        let done = writers.done();
        while writers.done() < done + 200_000 {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        cluster.start_node(follower);
        let counted = writers.count();
        watch(&cluster, &writers, follower, "a follower").await;
        let meanwhile = counted.rate();
        let after = steady(&writers).await;
        dents.push(dent(before, meanwhile, after));
        before = after;
    }
    println!("median dent {:.0} %", median(dents));
    println!("{} writes failed; {:?}", writers.finish().await.len(), cluster.settled().await);
}

/// Adds empty nodes one at a time under full load, removing each before the next.
pub(crate) async fn newcomers(count: u64, outstanding: u64) {
    let mut cluster = Cluster::start_one_of(quorate(), 3 + count, "");
    for id in [2, 3] {
        cluster.join(id).await;
        cluster.await_vote(id).await;
    }
    let writers = Writers::start(&endpoints(&cluster), load(outstanding)).await;
    writers.rate(Duration::from_secs(10)).await;
    let mut dents = vec![];
    let mut joining = vec![];
    let mut fourth = vec![];
    for id in 4..4 + count {
        let three = steady(&writers).await;
        cluster.join(id).await;
        let counted = writers.count();
        watch(&cluster, &writers, id, "a new node").await;
        let meanwhile = counted.rate();
        cluster.await_vote(id).await;
        let four = steady(&writers).await;
        leave(&mut cluster, id).await;
        let again = steady(&writers).await;
        dents.push(dent(three, meanwhile, again));
        joining.push(dent(three, meanwhile, four));
        fourth.push(dent(three, four, again));
    }
    println!(
        "median dent {:.0} % of what three nodes do, {:.0} % of the mean of before and afterwards; \
         with four nodes {:.0} % less",
        median(dents),
        median(joining),
        median(fourth)
    );
    println!("{} writes failed", writers.finish().await.len());
}

/// Repeatedly replaces a follower with an empty node under full load. The cluster size stays the
/// same.
pub(crate) async fn replacements(count: u64, outstanding: u64) {
    let mut cluster = Cluster::start_one_of(quorate(), 3, "");
    for id in [2, 3] {
        cluster.join(id).await;
        cluster.await_vote(id).await;
    }
    let leader = cluster.leader_of(&[1, 2, 3]).await;
    let follower = (2..=3).find(|id| *id != leader).expect("there are others");
    let writers = Writers::start(&endpoints(&cluster), load(outstanding)).await;
    writers.rate(Duration::from_secs(8)).await;
    let mut before = steady(&writers).await;
    let mut dents = vec![];
    for _ in 0..count {
        leave(&mut cluster, follower).await;
        let disk = cluster.dir.path().join(format!("n{follower}"));
        std::fs::remove_dir_all(disk).expect("its disk is lost");
        cluster.join(follower).await;
        let counted = writers.count();
        watch(&cluster, &writers, follower, "a new node").await;
        let meanwhile = counted.rate();
        cluster.await_vote(follower).await;
        let after = steady(&writers).await;
        dents.push(dent(before, meanwhile, after));
        before = after;
    }
    println!("median dent {:.0} %", median(dents));
    println!("{} writes failed; {:?}", writers.finish().await.len(), cluster.settled().await);
}

async fn steady(writers: &Writers) -> f64 {
    let counted = writers.count();
    tokio::time::sleep(Duration::from_secs(4)).await;
    counted.rate()
}

/// How far the rate dropped compared with before and after, in percent.
fn dent(before: f64, meanwhile: f64, after: f64) -> f64 {
    let dent = (1.0 - meanwhile / f64::midpoint(before, after)) * 100.0;
    println!("writes/s of its own time {before:.0}, {meanwhile:.0}, {after:.0}: -{dent:.0} %");
    dent
}

fn median(mut all: Vec<f64>) -> f64 {
    all.sort_by(f64::total_cmp);
    all.get(all.len() / 2).copied().unwrap_or_default()
}

/// Adds an empty node while `megabytes` of state are overwritten at full speed. More is written
/// during the snapshot transfer than fits in memory.
pub(crate) async fn large(megabytes: u64) {
    let mut cluster = Cluster::start_one_of(quorate(), 4, "");
    for id in [2, 3] {
        cluster.join(id).await;
        cluster.await_vote(id).await;
    }
    let endpoints = endpoints(&cluster);
    let keys = megabytes * 1_000;
    let value_bytes = 1_000;
    let pause = Duration::ZERO;
    fill(&endpoints, keys, value_bytes).await;
    let shape = Shape { clients: 4, outstanding: 64, keys, value_bytes, pause };
    let writers = Writers::start(&endpoints, shape).await;
    println!("writes/s with three nodes {:.0}", writers.rate(Duration::from_secs(10)).await);
    cluster.join(4).await;
    watch(&cluster, &writers, 4, "a new node").await;
    println!("writes/s with four nodes {:.0}", writers.rate(Duration::from_secs(10)).await);
    let log = std::fs::read_to_string(cluster.log_of(4)).expect("its log");
    println!("{} snapshots were installed", log.matches("installed the snapshot").count());
    for status in cluster.statuses().await {
        println!("n{}: {} MiB of log", status.node, status.log_bytes >> 20);
    }
    println!("{} writes failed; {:?}", writers.finish().await.len(), cluster.settled().await);
}

async fn leave(cluster: &mut Cluster, id: u64) {
    let client = client(&[cluster.endpoint(1).to_owned()]).await;
    let remove = Admin::RemoveMember { id: NodeId(id), force: false };
    client.call(Op::Admin(remove), None).await.expect("it leaves");
    cluster.kill(id);
}

/// Prints the rate every half second, until the node lags by at most one heartbeat's entries.
async fn watch(cluster: &Cluster, writers: &Writers, id: u64, what: &str) -> f64 {
    let started = Instant::now();
    let mut rates = vec![];
    loop {
        rates.push(writers.rate(Duration::from_millis(500)).await);
        let statuses = cluster.statuses().await;
        let last = statuses.iter().map(|status| status.commit_index).max().unwrap_or(0);
        let own = statuses.iter().find(|status| status.node == id).map_or(0, |s| s.applied_index);
        if own > 0 && own + 5_000 > last {
            break;
        }
        assert!(started.elapsed() < Duration::from_secs(300), "it does not catch up");
    }
    let mean = rates.iter().sum::<f64>() / crate::load::as_float(rates.len() as u64);
    let least = rates.iter().copied().fold(f64::MAX, f64::min);
    let each: Vec<String> = rates.iter().map(|rate| format!("{rate:.0}")).collect();
    println!("writes/s in each half second: {}", each.join(" "));
    println!(
        "{what} has caught up after {} ms; writes/s meanwhile {mean:.0} in the mean, {least:.0} in the worst half second",
        started.elapsed().as_millis()
    );
    mean
}

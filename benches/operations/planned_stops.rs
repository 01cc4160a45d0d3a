//! Measures how long writes stall when the leader is stopped.

use std::time::{Duration, Instant};

use quorate_harness::Cluster;

use crate::load::{Shape, Writers};
use crate::quorate;

/// Stops the leader `rounds` times, and restarts it each time.
pub(crate) async fn run(rounds: u64) {
    let mut cluster = Cluster::start(quorate(), 3, "");
    cluster.leader().await;
    let pause = Duration::from_millis(2);
    let shape = Shape { clients: 4, outstanding: 1, keys: 1_000, value_bytes: 256, pause };
    let writers = Writers::start(&cluster.endpoints(), shape).await;
    let mut outages = vec![];
    for _ in 0..rounds {
        let leader = cluster.leader().await;
        writers.next().await;
        outages.push(stop_and_wait(&mut cluster, leader, &writers).await);
        cluster.start_node(leader);
        while cluster.statuses().await.len() < 3 {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    let done = writers.done();
    let failed = writers.finish().await;
    outages.sort_unstable();
    println!(
        "{rounds} rounds, {done} writes, {} failed; outage p50 {} ms, p99 {} ms, longest {} ms",
        failed.len(),
        percentile(&outages, 50).as_millis(),
        percentile(&outages, 99).as_millis(),
        percentile(&outages, 100).as_millis(),
    );
    failed.iter().take(5).for_each(|error| println!("  {error}"));
}

/// Takes the leader down and returns the longest gap between acknowledged writes.
async fn stop_and_wait(cluster: &mut Cluster, leader: u64, writers: &Writers) -> Duration {
    let mut longest = Duration::ZERO;
    let mut last = Instant::now();
    let mut seen = writers.done();
    cluster.signal(leader, rustix::process::Signal::TERM);
    let ended = Instant::now();
    // A graceful stop has no fixed duration, so keep measuring until well after it.
    loop {
        let now = Instant::now();
        if writers.done() > seen {
            seen = writers.done();
            last = now;
        } else {
            longest = longest.max(now - last);
        }
        let gone = cluster.ended(leader).is_some() || !cluster.is_started(leader);
        if gone && now - last < Duration::from_millis(5) && now - ended > Duration::from_secs(3) {
            return longest;
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// The given percentile of sorted durations.
fn percentile(sorted: &[Duration], percent: usize) -> Duration {
    let place = (sorted.len() * percent).div_ceil(100).max(1) - 1;
    sorted.get(place).copied().unwrap_or_default()
}

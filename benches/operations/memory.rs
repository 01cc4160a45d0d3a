//! Measures a node's peak memory for a given state size, while running and during startup.

use quorate_harness::Cluster;

use crate::load::fill;
use crate::quorate;

/// Overwrites the whole state as fast as possible, then kills and starts the node; three times.
pub(crate) async fn run(megabytes: u64, value_bytes: u64) {
    let mut cluster = Cluster::start(quorate(), 1, "");
    let keys = megabytes * 1_000_000 / value_bytes;
    let value_bytes = usize::try_from(value_bytes).expect("a value fits into memory");
    for _ in 0..3 {
        cluster.leader().await;
        for _ in 0..(250 / megabytes).max(2) {
            fill(&cluster.endpoints(), keys, value_bytes).await;
        }
        let running = cluster.peak_memory_mib(1);
        cluster.restart_all();
        cluster.client().await.get("any").await.expect("the whole log is applied");
        println!("running: {running} MiB, starting: {} MiB", cluster.peak_memory_mib(1));
    }
}

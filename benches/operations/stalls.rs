//! Measures how long a light reader waits while the longest kinds of work run, and whether the
//! leader changes.

use std::time::{Duration, Instant};

use quorate_harness::Cluster;
use quorate_harness::grpc::Grpc;
use quorate_harness::heavy::{self, Reader};

use crate::quorate;

const SETTINGS: &str = "[limits]\nwatches = 200_000\n";

/// Three nodes, and a client of their leader.
struct Stage {
    cluster: Cluster,
    address: String,
    node: Grpc,
}

impl Stage {
    async fn start() -> Self {
        let cluster = Cluster::start(quorate(), 3, SETTINGS);
        let address = cluster.endpoint(cluster.leader().await).to_owned();
        Self { node: Grpc::at(&address).await, address, cluster }
    }

    async fn term(&self) -> u64 {
        self.cluster.statuses().await.iter().map(|status| status.term).max().unwrap_or(0)
    }

    async fn measure<T>(&self, what: &str, work: impl Future<Output = T>) -> T {
        let before = self.term().await;
        let reader = Reader::start(&self.address);
        let started = Instant::now();
        let result = work.await;
        let took = started.elapsed();
        // The work may have left a backlog. Include it in the measurement, by making a write that
        // must wait for it.
        self.node.put("last", 1).await.expect("a put");
        self.cluster.settled().await;
        let waits = reader.stop();
        let elections = self.term().await - before;
        let (local, linearizable) = (waits.local.as_millis(), waits.linearizable.as_millis());
        println!("| {what} | {took:.1?} | {local} ms | {linearizable} ms | {elections} |");
        result
    }
}

fn print_head() {
    println!("| work | takes | longest local read | longest linearizable read | elections |");
    println!("|---|---|---|---|---|");
}

/// `percent` scales all sizes.
pub(crate) async fn run(percent: u64) {
    let scaled = |count: u64| count * percent / 100;
    print_head();
    for (streams, each) in [(scaled(10_000), 1), (scaled(100), 100)] {
        let stage = Stage::start().await;
        let mut watches = heavy::watch_prefix(&stage.address, streams, each).await;
        let what = format!("128 puts to {streams} streams of {each} watches");
        stage.measure(&what, heavy::fan_out(&stage.node, &mut watches, each, 128)).await;
    }
    let stage = Stage::start().await;
    let keys = scaled(1_000_000);
    heavy::fill(&stage.node, keys, 0).await;
    stage.measure(&format!("a delete of {keys} keys"), heavy::delete_all(&stage.node)).await;
    let keys = scaled(100_000);
    heavy::grant(&stage.node, 1).await;
    heavy::fill(&stage.node, keys, 1).await;
    stage
        .measure(&format!("the end of a lease with {keys} keys"), heavy::revoke(&stage.node, 1))
        .await;
    let watches = heavy::watch_prefix(&stage.address, scaled(100), 1_000).await;
    let leave = async {
        drop(watches);
        heavy::fill(&stage.node, 1_000, 0).await;
    };
    stage.measure(&format!("{} watches leave at once", scaled(100_000)), leave).await;
}

pub(crate) async fn overwrites(megabytes: u64, minutes: u64) {
    let stage = Stage::start().await;
    let bytes = megabytes * 1_000_000;
    heavy::overwrite(&stage.node, bytes, |rounds| rounds > 0).await;
    let end = Instant::now() + Duration::from_secs(60 * minutes);
    let work = heavy::overwrite(&stage.node, bytes, |_| Instant::now() > end);
    print_head();
    let (written, longest) = stage.measure(&format!("{megabytes} MB are overwritten"), work).await;
    println!("{} MB were written; the longest put took {longest:.1?}", written / 1_000_000);
}

//! Measures the start of a node with a large state.

use std::time::{Duration, Instant};

use quorate_harness::Cluster;
use quorate_protocol::wire::client::{Admin, Op};

use crate::load::{as_float, client, fill};
use crate::quorate;

async fn checkpoint(cluster: &Cluster, node: u64) {
    let builder = quorate_client::Client::builder().endpoint(cluster.endpoint(node));
    let builder = builder.pinned(true).sessionless(true).deadline(Duration::from_secs(120));
    let client = builder.connect().await.expect("a client");
    client.call(Op::Admin(Admin::Snapshot), None).await.expect("a checkpoint");
}

/// Measures what a start costs a node with `keys` values of 100 bytes: the time until its first
/// answer, the bytes that it writes, and the disk space.
pub(crate) async fn run(keys: u64) {
    let mut cluster = Cluster::start(quorate(), 1, "");
    cluster.leader().await;
    fill(&cluster.endpoints(), keys, 100).await;
    checkpoint(&cluster, 1).await;
    println!(
        "| after a | first read, ms | written, MiB | checkpoint, MiB | log, MiB |\n|---|---|---|---|---|"
    );
    for end in ["planned stop", "SIGKILL"].repeat(3) {
        if end == "SIGKILL" {
            cluster.kill(1);
        } else {
            cluster.stop(1);
        }
        let started = Instant::now();
        cluster.start_node(1);
        cluster.leader().await;
        client(&cluster.endpoints()).await.get("key/00000000").await.expect("a read");
        let ms = started.elapsed().as_millis();
        let status = cluster.status(1).await.expect("a status");
        let [written, checkpoint, log] =
            [written_bytes(&cluster), status.snapshot_bytes, status.log_bytes]
                .map(|bytes| as_float(bytes) / f64::from(1 << 20));
        println!("| {end} | {ms} | {written:.1} | {checkpoint:.0} | {log:.0} |");
    }
    let log = cluster.log(1);
    log.lines()
        .filter(|l| l.contains("checkpoint:") || l.contains("log:"))
        .for_each(|l| println!("  {l}"));
}

/// What node 1 has sent to the disk since its start (`proc_pid_io(5)`).
fn written_bytes(cluster: &Cluster) -> u64 {
    let counts = std::fs::read_to_string(format!("/proc/{}/io", cluster.pid(1).as_raw_nonzero()));
    let counts = counts.expect("this benchmark needs Linux");
    let written = counts.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
    written.expect("a count of bytes")
}

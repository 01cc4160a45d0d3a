//! Gives Quorate and etcd the same flags and the same work, and prints what each spends.

use std::io;
use std::time::{Duration, Instant};

use futures_util::{StreamExt, stream};
use quorate_client::Security;
use quorate_etcd::messages::{RangeRequest, RangeResponse};
use quorate_harness::grpc::{Grpc, RANGE};
use quorate_harness::{Running, json, wait_for};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::time::{sleep, sleep_until};

use crate::etcd_cluster::EtcdCluster;
use crate::process::{forget_cached, memory_mib, used, written_mib};
use crate::stores::Store;
use crate::table::ratio;
use crate::wire::Gateway;

const RATES: [u64; 4] = [0, 20, 300, 2_000];
const TIMEOUT: Duration = Duration::from_secs(600);
/// A call that waits for an old leader is given up after this time.
const ATTEMPT: Duration = Duration::from_millis(250);
const LARGE_BYTES: usize = 10_000;

type Rows = Vec<(String, f64)>;

/// Sends puts to a follower of three nodes, at each of these rates.
pub(crate) async fn everyday(seconds: u64, rates: &[u64]) -> io::Result<()> {
    let rates = if rates.is_empty() { &RATES } else { rates };
    compare(async |store| steady_puts(store, seconds, rates).await).await
}

/// Fills one node, restarts it, and adds a second.
pub(crate) async fn restart(megabytes: u64) -> io::Result<()> {
    compare(async |store| starts(store, megabytes * 1_000_000).await).await
}

async fn compare(measure: impl AsyncFn(Store) -> io::Result<Rows>) -> io::Result<()> {
    Store::Etcd.require()?;
    let (ours, theirs) = (measure(Store::Quorate).await?, measure(Store::Etcd).await?);
    println!("| | Quorate | etcd | ratio |\n|---|---|---|---|");
    for ((what, ours), (_, theirs)) in ours.into_iter().zip(theirs) {
        let share =
            if theirs > 0.0 { format!("{:.2}", ratio(ours, theirs)) } else { String::new() };
        println!("| {what} | {ours:.2} | {theirs:.2} | {share} |");
    }
    Ok(())
}

async fn steady_puts(store: Store, seconds: u64, rates: &[u64]) -> io::Result<Rows> {
    let cluster = EtcdCluster::of(3, None)?;
    let nodes = [0, 1, 2].map(|n| cluster.start_as(store, n, 3, "new"));
    for address in &cluster.clients {
        await_read(address).await;
    }
    json::Gateway::at(&cluster.clients[0]).ok("/lease/grant", &json!({"TTL": 3_600}));
    sleep(Duration::from_secs(3)).await;
    let mut rows = Rows::new();
    for &rate in rates {
        let follower = (Gateway::leader(&cluster.clients).await? + 1) % 3;
        let node = Grpc::at(&cluster.clients[follower]).await;
        let bytes = if rate < 1_000 { 2_000 } else { 200 };
        let time = Duration::from_secs(seconds);
        let work =
            async { tokio::join!(sleep(time), put(&node, rate * seconds, rate * 5, bytes, time)) };
        rows.extend(spent(&format!("{rate} puts of {bytes} bytes a second"), &nodes, work).await);
    }
    Ok(rows)
}

/// Spreads `count` puts evenly over `keys` and over `time`, with at most 32 in flight.
async fn put(node: &Grpc, count: u64, keys: u64, bytes: usize, time: Duration) {
    let began = tokio::time::Instant::now();
    let each = async |n: u64| {
        #[expect(clippy::cast_precision_loss, reason = "a share")]
        let share = n as f64 / count as f64;
        sleep_until(began + time.mul_f64(share)).await;
        node.put(&format!("/registry/{:08}", n * 7_919 % keys), bytes).await.expect("a put");
    };
    stream::iter(0..count).for_each_concurrent(32, each).await;
}

async fn spent(what: &str, nodes: &[Running], work: impl Future) -> Rows {
    let pids = || nodes.iter().map(|node| node.id());
    let cpu = || pids().map(|pid| used(pid).0).sum::<f64>();
    let (written, seconds, began) = (written_mib(), cpu(), Instant::now());
    work.await;
    let figures = [
        ("elapsed, s", began.elapsed().as_secs_f64()),
        ("CPU time, s", cpu() - seconds),
        ("written, MiB", written_mib() - written),
        ("own memory, MiB", pids().map(|pid| memory_mib(pid, "RssAnon:")).fold(0.0, f64::max)),
    ];
    figures.map(|(name, figure)| (format!("{what}: {name}"), figure)).into()
}

async fn starts(store: Store, bytes: u64) -> io::Result<Rows> {
    let mut cluster = EtcdCluster::of(2, None)?;
    cluster.more.push(format!("--quota-backend-bytes={}", 2 * bytes + (256 << 20)));
    let address = &cluster.clients[0];
    let mut first = cluster.start_as(store, 0, 1, "new");
    await_read(address).await;
    let (node, keys) = (Grpc::at(address).await, bytes / LARGE_BYTES as u64);
    let filling = put(&node, keys, keys, LARGE_BYTES, Duration::ZERO);
    let mut rows = spent("the load", std::slice::from_ref(&first), filling).await;
    node.put("last", 1).await.expect("a put");
    drop(node);
    for cache in ["cold", "warm"] {
        sleep(Duration::from_secs(6)).await;
        kill_process(Pid::from_child(&first), Signal::TERM)?;
        first.wait()?;
        if cache == "cold" {
            forget_cached(&cluster.data_dir(0));
        }
        let began = Instant::now();
        first = cluster.start_as(store, 0, 1, "new");
        await_read(address).await;
        rows.push((format!("a restart with a {cache} cache, s"), began.elapsed().as_secs_f64()));
    }
    rows.push(("a new member has the data, s".to_owned(), add_member(store, &cluster).await));
    Ok(rows)
}

async fn add_member(store: Store, cluster: &EtcdCluster) -> f64 {
    // etcd refuses a change of members in its first five seconds.
    sleep(Duration::from_secs(6)).await;
    let member = json!({"peerURLs": [format!("http://{}", cluster.peers[1])], "isLearner": true});
    json::Gateway::at(&cluster.clients[0]).ok("/cluster/member/add", &member);
    let leader = Grpc::at(&cluster.clients[0]).await;
    let began = Instant::now();
    let _second = cluster.start_as(store, 1, 2, "existing");
    let get = RangeRequest { key: "last".into(), serializable: true, ..RangeRequest::default() };
    let has_data = await_call(&cluster.clients[1], async |node| {
        let found = node.try_start(RANGE, &get).ok()?.only::<RangeResponse>().await.ok()?;
        (found.count > 0).then_some(())
    });
    // In an idle cluster, etcd's new member may never become ready.
    tokio::select! {
        () = has_data => began.elapsed().as_secs_f64(),
        () = put(&leader, 20 * TIMEOUT.as_secs(), 1, 1, TIMEOUT) => f64::NAN,
    }
}

/// Waits until a node answers a linearizable read.
async fn await_read(address: &str) {
    let get = RangeRequest { key: "modest".into(), ..RangeRequest::default() };
    await_call(address, async |node| {
        node.try_start(RANGE, &get).ok()?.only::<RangeResponse>().await.ok().map(drop)
    })
    .await;
}

async fn await_call(address: &str, call: impl AsyncFn(&Grpc) -> Option<()>) {
    let attempt = async || call(&Grpc::try_connect(address, &Security::Clear).await.ok()?).await;
    let in_time = async || tokio::time::timeout(ATTEMPT, attempt()).await.ok()?;
    wait_for("an answer", TIMEOUT, in_time).await;
}

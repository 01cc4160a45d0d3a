//! Measures the resources that a large store needs, and how long its rare events take: a backup, a
//! failover, a start and a new member.

use std::io;
use std::time::{Duration, Instant};

use quorate_client::Security;
use quorate_etcd::messages::{RangeRequest, RangeResponse, SnapshotRequest, SnapshotResponse};
use quorate_harness::grpc::{Grpc, RANGE};
use quorate_harness::{Cluster, wait_for};

use crate::etcd_cluster::EtcdCluster;
use crate::objects::Objects;
use crate::quorate;
use crate::servers::Servers;
use crate::stores::Store;
use crate::targets::Target;
use crate::wire::Gateway;

const PATIENCE: Duration = Duration::from_secs(1_800);
/// A call that waits for an old leader is given up after this time.
const ATTEMPT: Duration = Duration::from_millis(250);

/// Starts one node or three. Quorate's cluster has room for a fourth.
async fn start(store: Store, nodes: u64, quota: u64) -> io::Result<Servers> {
    if store == Store::Etcd {
        let mut cluster = EtcdCluster::of(if nodes == 1 { 1 } else { 3 }, None)?;
        cluster.more.push(format!("--quota-backend-bytes={quota}"));
        let servers = Servers::etcd(cluster);
        await_read(&servers.addresses[0], PATIENCE).await;
        return Ok(servers);
    }
    let more = format!("quota_bytes = {quota}\n");
    if nodes == 1 {
        return Ok(Servers::of_cluster(Cluster::start(&quorate(), 1, &more)).await);
    }
    let mut cluster = Cluster::start_one_of(&quorate(), 4, &more);
    for id in [2, 3] {
        cluster.join(id).await;
        cluster.await_vote(id).await;
    }
    Ok(Servers::of_cluster(cluster).await)
}

/// Waits until a node answers a linearizable read.
pub(crate) async fn await_read(address: &str, patience: Duration) {
    let get = RangeRequest { key: "modest".into(), ..RangeRequest::default() };
    await_call(address, patience, async |node| {
        node.try_start(RANGE, &get).ok()?.only::<RangeResponse>().await.ok().map(drop)
    })
    .await;
}

pub(crate) async fn await_call(
    address: &str,
    patience: Duration,
    call: impl AsyncFn(&Grpc) -> Option<()>,
) {
    let attempt = async || call(&Grpc::try_connect(address, &Security::Clear).await.ok()?).await;
    let in_time = async || tokio::time::timeout(ATTEMPT, attempt()).await.ok()?;
    wait_for("an answer", patience, in_time).await;
}

/// Fills a store with `megabytes`, updates it for `seconds`, and prints each figure when it is known.
pub(crate) async fn run(store: Store, nodes: u64, megabytes: u64, seconds: u64) -> io::Result<()> {
    store.require()?;
    let bytes = megabytes * 1_000_000;
    // etcd's quota includes its history.
    let quota = if store == Store::Etcd { 3 * bytes } else { bytes + bytes / 4 + (64 << 20) };
    let mut servers = start(store, nodes, quota).await?;
    println!("| {}, {nodes} x {megabytes} MB | |\n|---|---|", store.name());
    store.direct(&mut servers, Target::Leader).await?;
    let node = Grpc::at(&servers.endpoints[0]).await;
    let objects = timed("the first load", Objects::create(&node, bytes)).await;
    let seen = objects.update(&servers.endpoints[0], Duration::from_secs(seconds)).await;
    println!("| updates a second | {} |", seen.updates / seconds);
    println!("| slowest update | {:.0?} |", seen.slowest);
    println!("| objects listed a second | {} |", seen.listed / seconds);
    println!("| compactions | {} |", seen.compactions);
    println!("| disk | {} MB |", servers.disk_bytes() / 1_000_000);
    let backup_bytes = timed("a backup", backup(&node)).await;
    println!("| size of the backup | {} MB |", backup_bytes / 1_000_000);
    println!("| peak memory | {:.0} MiB |", servers.take_peak_mib());
    fail_and_restart(&mut servers).await?;
    if let Some(cluster) = servers.cluster().filter(|_| nodes > 1) {
        replace_third(cluster).await;
    }
    Ok(())
}

async fn timed<T>(what: &str, work: impl Future<Output = T>) -> T {
    let started = Instant::now();
    let result = work.await;
    println!("| {what} | {:.1?} |", started.elapsed());
    result
}

/// Downloads a backup, and returns its size.
async fn backup(node: &Grpc) -> usize {
    let mut call = node.start("/etcdserverpb.Maintenance/Snapshot", &SnapshotRequest {});
    let mut bytes = 0;
    loop {
        match call.try_next::<SnapshotResponse>().await {
            Ok(part) => bytes += part.blob.len(),
            Err((0, _)) => return bytes,
            Err(status) => panic!("the backup failed: {status:?}"),
        }
    }
}

async fn fail_and_restart(servers: &mut Servers) -> io::Result<()> {
    let leader = Gateway::leader(&servers.addresses).await?;
    let other = servers.addresses[(leader + 1) % servers.addresses.len()].clone();
    let has_others = servers.addresses.len() > 1;
    // Time the failover on another thread, because a large process takes long to exit and the
    // measurement must not wait for that.
    let failover = std::thread::spawn({
        let began = Instant::now();
        move || has_others.then(|| time_until_put(&other, began))
    });
    servers.kill(leader);
    if let Some(took) = failover.join().expect("a put succeeds") {
        println!("| from a kill of the leader to the next put | {took:.1?} |");
    }
    servers.start_again(leader);
    timed("a start", await_read(&servers.addresses[leader], PATIENCE)).await;
    Ok(())
}

fn time_until_put(address: &str, began: Instant) -> Duration {
    // The kill signal is sent long before this sleep ends, so no put reaches the old leader.
    std::thread::sleep(Duration::from_millis(50));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let put =
        await_call(address, PATIENCE, async |node| node.put("modest", 1).await.ok().map(drop));
    runtime.expect("a runtime").block_on(put);
    began.elapsed()
}

/// The third node and its disk are lost, and an empty fourth one joins.
async fn replace_third(cluster: &mut Cluster) {
    cluster.kill(3);
    cluster.wipe(3);
    cluster.leader_of(&[1, 2]).await;
    let join = async {
        cluster.join(4).await;
        await_read(cluster.endpoint(4), PATIENCE).await;
    };
    timed("a new member's catch-up", join).await;
}

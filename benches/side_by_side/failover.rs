//! Measures how long writes with a short deadline pause when the leader is killed or frozen.

use std::io;
use std::time::{Duration, Instant};

use quorate_client::Client;
use quorate_harness::TIMEOUT;
use quorate_harness::grpc::Grpc;
use rustix::process::{Pid, Signal, kill_process};
use tokio::time::{sleep, timeout};

use crate::stores::Store;
use crate::targets::Target;

const DEADLINE: Duration = Duration::from_millis(200);
const GAP: Duration = Duration::from_millis(10);
/// etcd shortens its first election timeout, so a cluster works for a while before the fault.
const WARM_UP: Duration = Duration::from_secs(2);

#[derive(Clone, Copy)]
enum Api {
    /// Quorate's client, which begins at the leader and must leave it.
    Native,
    /// A gRPC connection to a follower, which never has to change nodes.
    Etcd,
}

const ROWS: [(&str, Store, Api); 3] = [
    ("Quorate, with its Rust client", Store::Quorate, Api::Native),
    ("Quorate, with etcd's API at a follower", Store::Quorate, Api::Etcd),
    ("etcd, at a follower", Store::Etcd, Api::Etcd),
];

pub(crate) async fn compare(rounds: u64) -> io::Result<()> {
    Store::Etcd.require()?;
    let mut pauses = ROWS.map(|_| [Vec::new(), Vec::new()]);
    for _ in 0..rounds.max(1) {
        for ((_, store, api), [killed, frozen]) in ROWS.into_iter().zip(&mut pauses) {
            killed.push(pause_in(store, api, Signal::KILL).await?);
            frozen.push(pause_in(store, api, Signal::STOP).await?);
        }
    }
    println!("| median pause (longest) | killed leader | frozen leader |\n|---|---|---|");
    for ((name, ..), cells) in ROWS.into_iter().zip(pauses) {
        println!("| {name} | {} |", cells.map(summary).join(" | "));
    }
    Ok(())
}

fn summary(mut seconds: Vec<f64>) -> String {
    seconds.sort_by(f64::total_cmp);
    format!("{:.2} s ({:.2} s)", seconds[seconds.len() / 2], seconds[seconds.len() - 1])
}

/// The seconds from the signal to the next successful write, in a new cluster.
async fn pause_in(store: Store, api: Api, signal: Signal) -> io::Result<f64> {
    let mut servers = store.start().await?;
    let leader = store.direct(&mut servers, Target::Leader).await?;
    let pid = Pid::from_raw(leader.cast_signed()).expect("a process");
    match api {
        Api::Native => {
            let client = Client::builder().endpoints(&servers.addresses).deadline(DEADLINE).start();
            let client = client.map_err(io::Error::other)?;
            pause_of(async || client.put("key", vec![7; 256]).await.is_ok(), pid, signal).await
        }
        Api::Etcd => {
            let follower = usize::from(servers.pids[0] == leader);
            let node = Grpc::at(&servers.addresses[follower]).await;
            let put = async || matches!(timeout(DEADLINE, node.put("key", 256)).await, Ok(Ok(_)));
            pause_of(put, pid, signal).await
        }
    }
}

async fn pause_of(put: impl AsyncFn() -> bool, leader: Pid, signal: Signal) -> io::Result<f64> {
    let write_for = async |least: Duration| {
        let began = Instant::now();
        while !(put().await && began.elapsed() >= least) {
            sleep(GAP).await;
        }
    };
    timeout(TIMEOUT, write_for(WARM_UP)).await?;
    kill_process(leader, signal)?;
    let signalled = Instant::now();
    // The signal takes a moment to reach all threads.
    sleep(GAP).await;
    timeout(TIMEOUT, write_for(Duration::ZERO)).await?;
    Ok(signalled.elapsed().as_secs_f64())
}

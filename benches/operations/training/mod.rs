//! The load from which the compiler learns what a node does most often; see
//! `packaging/production/build`. Code that never runs here is optimized for size.
//!
//! It differs on purpose from the benchmarks, which send one kind of call with one size of value.

mod calls;
mod protocols;

use std::sync::Arc;

use futures_util::future::join_all;
use quorate_client::{Client, Security};
use quorate_harness::{Cluster, Setup, split};
use quorate_net::tls::{Files, Keyring, Role};
use quorate_sim::chance::Chance;

use crate::quorate;
use protocols::Protocol;

/// How many callers run at once, and how many calls they make together. Most clusters get single
/// calls, and a busy one gets batches.
const ROUNDS: [(u64, u64); 3] = [(1, 1_200), (6, 1_500), (90, 4_500)];
/// Only an optimized client fills a node's batches.
const SATURATING: [&str; 4] = [
    "mixed --reads 70 --value-bytes 90 --distribution zipf --clients 12 --outstanding 400",
    "mixed --reads 20 --value-bytes 1500 --clients 3 --outstanding 40",
    "txn --keys 500 --outstanding 50",
    "watch --watchers 150",
];

/// Runs the load without TLS, and then with it.
pub(crate) async fn run(seed: u64) {
    for tls in ["off", "require"] {
        let (mut cluster, security) = start(tls);
        let leader = cluster.leader().await;
        for id in [leader, cluster.others(leader)[0]] {
            call(cluster.endpoint(id), &security, seed + id).await;
        }
        for load in SATURATING {
            let line = format!("bench {load} --seconds 2 --warm-up 0");
            cluster.quorate(&split(&line)).success();
        }
        // A node writes its counts when it exits, which it cannot do if it is killed.
        stop(&mut cluster);
        cluster.start_all();
        cluster.settled().await;
        stop(&mut cluster);
        println!("trained with tls.mode = {tls}");
    }
}

fn start(tls: &str) -> (Cluster, Security) {
    let settings = format!("[raft]\nsnapshot_entries = 20_000\n[tls]\nmode = \"{tls}\"\n");
    let mut cluster = Setup::new(quorate(), 3).more(&settings).prepare();
    let mut security = Security::Clear;
    if tls != "off" {
        cluster.quorate(&["certs", "init"]).success();
        cluster.quorate(&["certs", "node", "1", "2", "3"]).success();
        let files = Files { ca: cluster.dir.path().join("certs/ca.pem"), own: None };
        let keyring = Keyring::open(files, Role::Client).expect("the new CA");
        security = Security::Tls { keyring: Arc::new(keyring), or_clear: false };
    }
    cluster.dial(security.clone());
    cluster.start_all();
    (cluster, security)
}

fn stop(cluster: &mut Cluster) {
    for id in cluster.ids() {
        assert_eq!(cluster.stop(id), Some(0), "{}", cluster.last_lines(id, 20));
    }
}

/// Makes the calls of every round by every protocol, beside watchers and a lease that is renewed.
async fn call(address: &str, security: &Security, seed: u64) {
    let builder = Client::builder().security(security.clone()).endpoint(address).relay(true);
    let client = builder.connect().await.expect("a session");
    let lease = client.lease().await.expect("a lease");
    let watchers = protocols::watch(&client, address, security).await;
    for protocol in Protocol::all(&client, address, security).await {
        for (callers, calls) in ROUNDS {
            let caller = async |number| {
                let mut chance = Chance::stream(seed, "training", callers, number);
                for _ in 0..calls / callers {
                    protocol.call(calls::draw(&mut chance, lease.number())).await;
                }
            };
            join_all((0..callers).map(caller)).await;
        }
    }
    watchers.iter().for_each(tokio::task::JoinHandle::abort);
    lease.release().await.expect("the lease ends");
}

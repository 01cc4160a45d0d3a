//! A planned stop fails no call, and a start ends no watch.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use quorate_etcd::messages::{PutResponse, WatchResponse};
use quorate_harness::{Cluster, TIMEOUT, wait_until};
use quorate_net::tls::Security;
use rustix::process::Signal;
use serde_json::json;
use tokio::task::JoinHandle;

use crate::etcd::grpc::client::{BROKEN, PUT, Status, entry, until};
use crate::etcd::{Gateway, Grpc, b64, start, steady};

/// Puts until a call fails. gRPC's clients send a call elsewhere if the node never accepted it.
fn writer(node: &Grpc, written: &Arc<AtomicI64>) -> JoinHandle<Status> {
    let node = node.with("hasleader", "true");
    let written = Arc::clone(written);
    tokio::spawn(async move {
        loop {
            let put =
                async { node.try_start(PUT, &entry("key", 1))?.try_next::<PutResponse>().await };
            match put.await {
                Ok(_) => written.fetch_add(1, Ordering::SeqCst),
                Err(status) => return status,
            };
        }
    })
}

async fn stop_under_load(cluster: &mut Cluster, stopped: u64) {
    let other = stopped % 3 + 1;
    let written = Arc::new(AtomicI64::new(0));
    let here = Grpc::at(cluster.endpoint(stopped)).await;
    let there = Grpc::at(cluster.endpoint(other)).await;
    let mut watch = here.watch("quiet").await.unwrap();
    let sent_away: Vec<_> = (0..16).map(|_| writer(&here, &written)).collect();
    let elsewhere = Arc::new(AtomicI64::new(0));
    let staying = writer(&there, &elsewhere);
    until("writes", async || written.load(Ordering::SeqCst) > 100).await;
    cluster.signal(stopped, Signal::TERM);
    for writer in sent_away {
        let (code, text) = writer.await.unwrap();
        assert_eq!(code, BROKEN, "{text}");
    }
    assert_eq!(watch.next::<WatchResponse>().await.unwrap_err().0, 14);
    assert_eq!(cluster.exit_code(stopped, TIMEOUT).await, 0);
    let before = elsewhere.load(Ordering::SeqCst);
    until("later writes", async || {
        staying.is_finished() || elsewhere.load(Ordering::SeqCst) > before
    })
    .await;
    assert!(!staying.is_finished(), "{:?}", staying.await);
    // Stopping the other node ends the last writer between two calls, so no write is in flight.
    cluster.start_node(stopped);
    Gateway::at(cluster.endpoint(stopped)).wait_until_healthy();
    cluster.signal(other, Signal::TERM);
    assert_eq!(staying.await.unwrap().0, BROKEN);
    let all = Grpc::try_connect(cluster.endpoint(stopped), &Security::Clear).await.unwrap();
    let acknowledged = written.load(Ordering::SeqCst) + elsewhere.load(Ordering::SeqCst);
    assert_eq!(
        all.everything().await.unwrap().kvs[0].version,
        acknowledged,
        "a call lost its answer"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_follower_answers_every_call_that_it_has_accepted() {
    let mut cluster = steady::start("");
    let follower = cluster.leader().await % 3 + 1;
    stop_under_load(&mut cluster, follower).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopping_leader_fails_no_call_at_any_node() {
    let mut cluster = steady::start("");
    let leader = cluster.leader().await;
    stop_under_load(&mut cluster, leader).await;
}

#[test]
fn a_stopping_node_serves_on_for_its_delay_but_is_not_ready() {
    let cluster = start(1, "[runtime]\nstop_delay_ms = 60_000\n");
    let node = Gateway::at(cluster.endpoint(1));
    cluster.signal(1, Signal::TERM);
    // Just after its start, the node may be unready for another reason.
    wait_until("a probe that names the stop", || {
        node.get("/readyz").1.to_string().contains("is stopping")
    });
    let probes = [("/readyz", 503), ("/readyz?verbose", 503), ("/health", 503), ("/livez", 200)];
    for (path, status) in probes {
        assert_eq!(node.get(path).0, status, "{path}");
    }
    node.ok("/kv/put", &json!({"key": b64("key")}));
}

#[tokio::test]
async fn a_node_that_starts_alone_never_gives_a_watch_the_final_error() {
    let mut cluster = start(3, "");
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    cluster.start_node(1);
    wait_until("a probe", || Gateway::at(cluster.endpoint(1)).send("GET", "/livez", "").is_ok());
    let node = Grpc::at(cluster.endpoint(1)).await.with("hasleader", "true");
    let (code, text) = node.watch("key").await.err().unwrap();
    assert!(code == 14 && text.contains("has not found a leader yet"), "{code} {text}");
    assert_eq!(node.put("key", 1).await.unwrap_err().1, "etcdserver: no leader");
    cluster.start_node(2);
    until("a watch", async || node.watch("key").await.is_ok()).await;
}

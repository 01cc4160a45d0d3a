//! Kubernetes' way of using etcd, as a load on a cluster whose leader is killed.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::future::join_all;
use quorate_etcd::messages::WatchResponse;
use serde_json::json;

use super::client::{Call, Grpc, until};
use crate::etcd::grpc::from_json::FromJson;
use crate::etcd::start;

mod cache;
mod storage;

use cache::Cache;
use storage::{compact, guarded, list};

const PREFIX: &str = "/registry/pods/";
const END: &str = "/registry/pods0";
const OBJECTS: usize = 20;
const WRITERS: usize = 6;
const WRITES_PER_ROUND: usize = 50;

/// For each revision: the key, the revision that it had before, and its new value.
type Changes = BTreeMap<i64, (Bytes, i64, Bytes)>;

#[derive(Default)]
struct Load {
    acknowledged: RefCell<Changes>,
    is_over: Cell<bool>,
}

impl Load {
    /// Creates, updates and deletes the same objects as the other writers.
    async fn write(&self, node: &Grpc, writer: usize) {
        for step in (0..).take_while(|_| !self.is_over.get()) {
            let key = Bytes::from(format!("{PREFIX}{}", step % OBJECTS));
            let mut expected = 0;
            let (revision, value) = loop {
                let deletes = expected != 0 && (step + writer).is_multiple_of(4);
                let value = (!deletes).then(|| Bytes::from(format!("{writer}/{step}")));
                match guarded(node, &key, expected, value.clone(), 0).await {
                    Ok(revision) => break (revision, value.unwrap_or_default()),
                    Err(current) => expected = current,
                }
            };
            let other = self.acknowledged.borrow_mut().insert(revision, (key, expected, value));
            assert_eq!(other, None, "two writes have revision {revision}");
        }
    }

    /// Waits for more writes, checks a list against the cache, and compacts up to the revision at
    /// which the previous round ended.
    async fn round(&self, node: &Grpc, cache: &mut Cache, stream: Call) -> Call {
        let last = cache.revision;
        let enough = self.acknowledged.borrow().len() + WRITES_PER_ROUND;
        until("more writes", async || self.acknowledged.borrow().len() >= enough).await;
        let stream = check_list(node, cache, stream).await;
        compact(node, last).await;
        assert_eq!(list(node, last).await.unwrap().1, cache.at(last));
        assert_eq!(list(node, last - 1).await.unwrap_err().0, 11);
        stream
    }
}

async fn check_list(node: &Grpc, cache: &mut Cache, stream: Call) -> Call {
    let (revision, objects) = list(node, 0).await.unwrap();
    let stream = cache.catch_up(stream, revision).await;
    assert_eq!(objects, cache.at(revision));
    stream
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn lists_and_watches_show_exactly_the_acknowledged_writes_across_a_failover() {
    let mut cluster = start(3, "");
    let leader = cluster.leader().await;
    let doomed = Grpc::at(cluster.endpoint(leader)).await;
    let first = Grpc::at(cluster.endpoint(leader % 3 + 1)).await;
    let second = Grpc::at(cluster.endpoint((leader + 1) % 3 + 1)).await;
    let mut cache = Cache::default();
    let stream = cache.watch(&doomed).await;
    // This key is not watched, so the cache can learn of its revision only from a progress report.
    first.put("/registry/other", 1).await.unwrap();
    let stream = check_list(&first, &mut cache, stream).await;
    let load = Load::default();
    let writers = (0..WRITERS).map(|writer| load.write([&first, &second][writer % 2], writer));
    let reader = async {
        let _broken = load.round(&first, &mut cache, stream).await;
        cluster.kill(leader);
        let mut stream = cache.watch(&second).await;
        for node in [&first, &second, &first] {
            stream = load.round(node, &mut cache, stream).await;
        }
        load.is_over.set(true);
        stream
    };
    let (_, stream) = tokio::join!(join_all(writers), reader);
    check_list(&first, &mut cache, stream).await;
    assert_eq!(cache.changes, load.acknowledged.take());
    let too_old: WatchResponse = Cache::default().watch(&first).await.next().await.unwrap();
    assert!(too_old.canceled && too_old.compact_revision > 1, "{too_old:?}");
}

#[tokio::test]
async fn an_object_with_a_lease_expires_under_the_next_leader() {
    let mut cluster = start(3, "");
    let leader = cluster.leader().await;
    let node = Grpc::at(cluster.endpoint(leader % 3 + 1)).await;
    let mut cache = Cache::default();
    let stream = cache.watch(&node).await;
    node.post("/lease/grant", &json!({"ID": 1, "TTL": 4})).await;
    guarded(&node, &format!("{PREFIX}event").into(), 0, Some("started".into()), 1).await.unwrap();
    cluster.kill(leader);
    let is_gone = async || list(&node, 0).await.is_ok_and(|(_, objects)| objects.is_empty());
    until("the expiry", is_gone).await;
    check_list(&node, &mut cache, stream).await;
    assert_eq!(cache.changes.len(), 2);
    assert!(cache.objects.is_empty());
}

//! Writes through etcd's API at every node, while nodes stop and change their version.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

use quorate_harness::Cluster;
use quorate_harness::json::{Gateway, b64};
use quorate_sync::Mutex;
use serde_json::{Value, json};

/// The pause between two writes at one node.
const PACE: Duration = Duration::from_millis(60);

/// The keys of the acknowledged writes with their revisions, by node.
type Acknowledged = Arc<Mutex<BTreeMap<u64, Vec<(String, u64)>>>>;

/// One writer for each node. It writes each key once, and never retries.
pub(super) struct EtcdLoad {
    acknowledged: Acknowledged,
    /// Dropping a sender stops its writer.
    writers: Vec<(Sender<()>, JoinHandle<()>)>,
}

impl EtcdLoad {
    pub(super) fn start(cluster: &Cluster) -> Self {
        let acknowledged = Acknowledged::default();
        let writers = cluster.ids().into_iter().map(|id| {
            let (running, stop) = channel();
            let node = Gateway::at(cluster.endpoint(id));
            let acknowledged = Arc::clone(&acknowledged);
            (running, std::thread::spawn(move || write(id, &node, &acknowledged, &stop)))
        });
        Self { writers: writers.collect(), acknowledged }
    }

    /// How many writes this node has acknowledged.
    pub(super) fn count(&self, id: u64) -> usize {
        self.acknowledged.lock().get(&id).map_or(0, Vec::len)
    }

    /// Checks that every acknowledged write is stored at its revision, and that none ran twice.
    /// Returns how many were acknowledged.
    pub(super) async fn finish(self, cluster: &Cluster) -> usize {
        for (running, writer) in self.writers {
            drop(running);
            writer.join().unwrap();
        }
        let entries = cluster.client().await.store().scan("etcd/").all().await.unwrap();
        assert_eq!(entries.iter().find(|entry| entry.version != 1), None);
        let stored: BTreeMap<_, _> =
            entries.iter().map(|it| (&it.key[..], it.mod_revision)).collect();
        let acknowledged = self.acknowledged.lock();
        for (key, revision) in acknowledged.values().flatten() {
            assert_eq!(stored.get(key.as_bytes()), Some(revision), "{key}");
        }
        acknowledged.values().flatten().count()
    }
}

/// A write fails while the node is down.
fn write(id: u64, node: &Gateway, acknowledged: &Acknowledged, stop: &Receiver<()>) {
    let mut number = 0;
    while stop.recv_timeout(PACE) == Err(RecvTimeoutError::Timeout) {
        number += 1;
        let key = format!("etcd/{id}/{number}");
        let put = json!({"key": b64(&key)});
        let (path, request) = match number % 2 {
            0 => ("/v3/kv/put", put),
            _ => ("/v3/kv/txn", json!({"success": [{"request_put": put}]})),
        };
        if let Ok((200, response)) = node.send("POST", path, &request.to_string()) {
            let revision = response["header"]["revision"].as_str().unwrap().parse().unwrap();
            acknowledged.lock().entry(id).or_default().push((key, revision));
        }
    }
}

/// Takes one of etcd's locks at one node, and releases it at another.
pub(super) fn lock_and_unlock(here: &Gateway, there: &Gateway) {
    let lease = here.ok("/lease/grant", &json!({"TTL": 60}))["ID"].take();
    let key = here.ok("/lock/lock", &json!({"name": b64("job"), "lease": lease}))["key"].take();
    let held = || there.ok("/kv/range", &json!({"key": key}))["kvs"][0]["lease"].clone();
    assert_eq!(held(), lease);
    there.ok("/lock/unlock", &json!({"key": key}));
    assert_eq!(held(), Value::Null);
}

//! A watch misses nothing when its member is cut off, loses its leader or gets a snapshot.

use futures_util::future::join_all;
use quorate_etcd::messages::WatchResponse;
use quorate_harness::{Cluster, Setup, TIMEOUT, wait_for};

use crate::etcd::grpc::client::Call;
use crate::etcd::{Grpc, quorate};

/// The log is trimmed early, and no entries are kept for absent nodes.
const SHORT_LOG: &str = "
segment_bytes = 1_048_576
[raft]
snapshot_entries = 1_000
trailing_entries = 100
catch_up_bytes = 0
";

const KEY: &str = "key";

/// Three nodes, each with a stream that is never opened again.
struct Watched {
    cluster: Cluster,
    streams: Vec<(u64, Call)>,
    /// The key's version that the streams have received, and its latest written version.
    received: i64,
    written: i64,
}

impl Watched {
    async fn start() -> Self {
        let cluster = Setup::new(quorate(), 3).more(SHORT_LOG).proxies(1).start();
        cluster.leader().await;
        let mut streams = Vec::new();
        for (id, address) in &cluster.addresses {
            streams.push((*id, Grpc::at(address).await.watch(KEY).await.unwrap()));
        }
        let mut watched = Self { cluster, streams, received: 0, written: 0 };
        watched.write(1, 3).await;
        watched.assert_complete().await;
        watched
    }

    /// Writes at one node. The key's version says how many of the puts were executed.
    async fn write(&mut self, id: u64, count: usize) {
        let node = Grpc::at(&self.cluster.addresses[&id]).await;
        let before = self.written;
        self.written = wait_for("executed puts", TIMEOUT, async || {
            let results = join_all((0..count).map(|_| node.put(KEY, 100))).await;
            results.into_iter().collect::<Result<Vec<_>, _>>().ok()?;
            Some(node.everything().await.ok()?.kvs[0].version)
        })
        .await;
        assert!(self.written > before);
    }

    /// Cuts a node off, and returns the leader of the others.
    async fn isolate(&self, id: u64) -> u64 {
        let others: Vec<u64> = (1..=3).filter(|other| *other != id).collect();
        self.cluster.net().split(&[id], &others);
        self.cluster.leader_of(&others).await
    }

    async fn assert_complete(&mut self) {
        for (id, stream) in &mut self.streams {
            let mut version = self.received;
            while version < self.written {
                let response: WatchResponse = stream.next().await.unwrap();
                assert!(!response.canceled, "node {id}: {response:?}");
                for event in response.events {
                    version += 1;
                    assert_eq!(event.kv.unwrap().version, version, "at node {id}");
                }
            }
            assert_eq!(version, self.written, "at node {id}");
        }
        self.received = self.written;
    }
}

#[tokio::test]
async fn a_watch_misses_nothing_across_a_partition_and_a_failover() {
    let mut watched = Watched::start().await;
    let old = watched.cluster.leader().await;
    let new = watched.isolate(old).await;
    watched.write(new, 20).await;
    watched.cluster.net().heal();
    watched.assert_complete().await;

    let leader = watched.cluster.leader().await;
    watched.write(leader, 20).await;
    watched.cluster.kill(leader);
    watched.streams.retain(|(id, _)| *id != leader);
    watched.write(leader % 3 + 1, 20).await;
    watched.assert_complete().await;
}

#[tokio::test]
async fn a_watch_misses_nothing_when_its_member_installs_a_snapshot() {
    let mut watched = Watched::start().await;
    let away = watched.cluster.leader().await % 3 + 1;
    let leader = watched.isolate(away).await;
    let status = async || watched.cluster.status(away).await;
    let last_index = wait_for("a status", TIMEOUT, status).await.last_index;
    while watched.cluster.status(leader).await.is_none_or(|it| it.first_index <= last_index + 1) {
        assert!(watched.written < 100_000, "the log is never trimmed");
        watched.write(leader, 200).await;
    }
    watched.cluster.net().heal();
    watched.assert_complete().await;
    watched.write(away, 3).await;
    watched.assert_complete().await;
    assert!(watched.cluster.last_lines(away, 1_000).contains("installed the snapshot"));
}

//! A stopped cluster whose node 1 has each kind of file, and what must be in it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use futures_util::future::join_all;
use quorate_harness::{Cluster, Finished, Setup, TIMEOUT, wait_for};
use xxhash_rust::xxh3::xxh3_64;

use crate::quorate;

/// How many keys are written, and how many of them the checkpoint holds.
pub(super) const KEYS: usize = 90;
pub(super) const IN_CHECKPOINT: usize = 60;

const SETTINGS: &str = "
segment_bytes = 1_048_576
history_bytes = 1_048_576
[raft]
trailing_entries = 0
catch_up_bytes = 0
";

pub(super) struct Stopped {
    pub(super) cluster: Cluster,
    /// The directory of node 1.
    pub(super) dir: PathBuf,
    /// A copy of it from before the last checkpoint.
    pub(super) older: PathBuf,
}

impl Stopped {
    /// Of three nodes, node 2 lacks the later keys. So nodes 1 and 2 together depend on node 1.
    pub(super) async fn new(size: u64, engine: &str) -> Self {
        let mut cluster =
            Cluster::start(quorate(), size, &format!("log = \"{engine}\"\n{SETTINGS}"));
        cluster.leader().await;
        // Large values go to files once replaced values fill a quarter of the history.
        cluster.client().await.put("key/0", vec![1; 300_000]).await.unwrap();
        write(&cluster, 0..30).await;
        cluster.settled().await;
        wait_for("values in files", TIMEOUT, async || {
            checkpoint(&cluster).await;
            cluster.data_dir(1).join("state/values").exists().then_some(())
        })
        .await;
        stop(&mut cluster);
        let older = cluster.copy_aside(1);
        cluster.ids().into_iter().filter(|id| *id != 2).for_each(|id| cluster.start_node(id));
        write(&cluster, 30..IN_CHECKPOINT).await;
        checkpoint(&cluster).await;
        write(&cluster, IN_CHECKPOINT..KEYS).await;
        stop(&mut cluster);
        Self { dir: cluster.data_dir(1), cluster, older }
    }

    pub(super) fn doctor(&self) -> Finished {
        self.cluster.quorate(&["doctor", self.dir.to_str().unwrap()])
    }

    pub(super) fn backup(&self) -> String {
        self.cluster.dir.path().join("saved").to_str().unwrap().to_owned()
    }

    pub(super) fn recover(&self) -> Finished {
        // A backup of a more damaged directory would not replace an earlier one.
        drop(std::fs::remove_file(self.backup()));
        let dir = self.dir.to_str().unwrap();
        self.cluster.quorate(&["recover", "--from", dir, "--out", &self.backup()])
    }

    /// Restores what `recover` has saved, and returns the numbers of the keys in it.
    pub(super) async fn restored_keys(&self) -> Vec<usize> {
        let mut new = Setup::new(quorate(), 1).prepare();
        new.quorate(&["restore", &self.backup()]).success();
        new.start_node(1);
        keys(&new).await
    }

    /// The segments of node 1, oldest first.
    pub(super) fn segments(&self) -> Vec<PathBuf> {
        let paths = files(&self.dir).into_keys().map(|name| self.dir.join(name));
        paths.filter(|path| path.extension().is_some_and(|it| it == "wal")).collect()
    }
}

/// Every second value goes to a file of values. Thirty values fill more than a segment.
fn value(number: usize) -> Vec<u8> {
    format!("<{number:03}>").repeat(if number.is_multiple_of(2) { 16_000 } else { 40 }).into_bytes()
}

/// Writes keys, and waits until node 1 has applied them.
async fn write(cluster: &Cluster, numbers: Range<usize>) {
    cluster.leader().await;
    let client = cluster.client().await;
    let count = numbers.end as u64;
    for number in numbers {
        client.put(format!("key/{number}"), value(number)).await.unwrap();
    }
    wait_for("the keys", TIMEOUT, async || cluster.status(1).await.filter(|it| it.keys == count))
        .await;
}

async fn checkpoint(cluster: &Cluster) {
    let status = wait_for("a status", TIMEOUT, async || cluster.status(1).await).await;
    cluster.ask(1, quorate_protocol::wire::client::Admin::Snapshot);
    wait_for("a checkpoint", TIMEOUT, async || {
        cluster.status(1).await.filter(|it| it.snapshot_index >= status.state_hash.index)
    })
    .await;
}

pub(super) fn stop(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.kill(id);
        drop(std::fs::remove_file(cluster.data_dir(id).join("reserve")));
    }
}

/// The numbers of the keys that a cluster serves. Checks their values.
pub(super) async fn keys(cluster: &Cluster) -> Vec<usize> {
    cluster.leader().await;
    let client = cluster.client().await;
    let read = async |number: usize| {
        let entry = client.get(format!("key/{number}")).await.unwrap().entry?;
        assert!(entry.value == value(number), "key/{number} has another value");
        Some(number)
    };
    join_all((0..KEYS).map(read)).await.into_iter().flatten().collect()
}

/// The hash of each file below a directory, except the lock and the reserves.
pub(super) fn files(dir: &Path) -> BTreeMap<PathBuf, u64> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(dir).unwrap() {
        let name = PathBuf::from(entry.unwrap().file_name());
        let path = dir.join(&name);
        if ["LOCK", "reserve", "reserve-inodes"].iter().any(|it| name.ends_with(it)) {
            continue;
        }
        if path.is_dir() {
            found.extend(files(&path).into_iter().map(|(inner, hash)| (name.join(inner), hash)));
        } else {
            found.insert(name, xxh3_64(&std::fs::read(path).unwrap()));
        }
    }
    found
}

//! Checks that resident memory follows the data, while sizes drift and a few keys of each size survive.
//!
//! No node may be killed, every write must succeed in the end, and a minute after the load a node may
//! use 1.3 times as much memory as after a restart, plus 32 MiB.

use std::cell::Cell;
use std::ops::Range;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use quorate_etcd::messages::{
    CompactionRequest, CompactionResponse, DeleteRangeRequest, PutRequest, RequestOp, TxnRequest,
    TxnResponse,
};
use quorate_harness::greedy::is_no_space;
use quorate_harness::grpc::{Grpc, entry};
use quorate_harness::heavy::{self, Reader};
use quorate_harness::{Cluster, Setup, wait_for};
use quorate_sim::chance::Chance;

use crate::cgroup::Cgroup;
use crate::quorate;

const ROUNDS: u64 = 8;
const MINUTE: Duration = Duration::from_secs(60);
/// What a key counts towards the quota, beyond its name and its value.
const KEY_BYTES: u64 = 448;

/// The lengths of keys and of values. The seeds take these in turn.
const SHAPES: [(&str, Range<u64>, Range<u64>); 6] = [
    ("values of up to 4 KB", 12..30, 300..4_000),
    ("values of up to 10 KB", 40..120, 3_000..10_000),
    ("values of up to 100 KB", 12..30, 10_000..100_000),
    ("small values", 40..200, 23..256),
    ("long keys", 200..4_000, 0..20),
    ("tiny keys and values", 12..30, 0..20),
];

pub(crate) async fn run(mebibytes: u64, seeds: Range<u64>, nodes: u64) {
    println!("| seed | data | peak MiB | a minute later | restarted | allowed | longest read |");
    println!("|---|---|---|---|---|---|---|");
    let mut failed = Vec::new();
    for seed in seeds {
        if !Run::start(mebibytes, seed, nodes).await.passes(seed).await {
            failed.push(seed);
        }
    }
    assert!(failed.is_empty(), "too much memory stays with the seeds {failed:?}");
}

/// Nodes in cgroups of their own.
pub(crate) struct Run {
    pub(crate) cluster: Cluster,
    groups: Vec<Cgroup>,
    chance: Chance,
    /// The most that a node had after any write.
    pub(crate) peak_mib: Cell<u64>,
    /// The lease of all keys; 0 for none.
    lease: i64,
}

impl Run {
    pub(crate) async fn start(mebibytes: u64, seed: u64, nodes: u64) -> Self {
        let mut run = Self {
            cluster: Setup::new(quorate(), nodes).prepare(),
            groups: (0..nodes).map(|_| Cgroup::new(mebibytes << 20, quorate())).collect(),
            chance: Chance::stream(seed, "drift", 0, 0),
            peak_mib: Cell::new(0),
            lease: 0,
        };
        run.start_nodes().await;
        if run.chance.percent(30) {
            run.lease = 1;
            heavy::grant(&run.connect().await, run.lease).await;
        }
        run
    }

    async fn passes(mut self, seed: u64) -> bool {
        let (name, keys, values) = &SHAPES[usize::try_from(seed).unwrap_or(0) % SHAPES.len()];
        // An early restart, since it undoes the fragmentation. Half of the runs have none.
        let restart_at = self.chance.between(0, 5);
        for round in 0..ROUNDS {
            let [key, value] = [keys, values].map(|it| self.chance.between(it.start, it.end));
            let added = self.fill(round, key, value, 90).await;
            self.thin_out(added, values.start..value).await;
            if round == restart_at && round < 3 {
                self.restart().await;
            }
        }
        if self.chance.percent(50) {
            self.compact().await;
        }
        let reader = Reader::start(self.cluster.endpoint(1));
        tokio::time::sleep(MINUTE).await;
        let wait = reader.stop().local;
        let settled = self.resident_mib();
        self.connect().await.put("new", 1).await.expect("a new key");
        self.restart().await;
        // The start's temporary memory must not raise the bound.
        tokio::time::sleep(Duration::from_secs(12)).await;
        let restarted = self.resident_mib();
        let allowed: Vec<u64> = restarted.iter().map(|mib| mib * 13 / 10 + 32).collect();
        let peak = self.peak_mib.get();
        println!(
            "| {seed} | {name} | {peak} | {settled:?} | {restarted:?} | {allowed:?} | {wait:.1?} |"
        );
        settled.iter().zip(&allowed).all(|(settled, allowed)| settled <= allowed)
    }

    /// Fills the store once, with the seed's shape of data.
    pub(crate) async fn fill_for_seed(&mut self, seed: u64, percent: u64) {
        let (_, keys, values) = &SHAPES[usize::try_from(seed).unwrap_or(0) % SHAPES.len()];
        let [key, value] = [keys, values].map(|it| self.chance.between(it.start, it.end));
        self.fill(0, key, value, percent).await;
    }

    /// Gives each node this many thousandths of a core.
    pub(crate) fn limit_processors(&mut self, millicores: u64) {
        for (id, group) in (1..).zip(&mut self.groups) {
            group.limit_processor(self.cluster.pid(id).as_raw_nonzero().get(), millicores);
        }
    }

    pub(crate) fn note_peak(&self) {
        let sizes = self.groups.iter().map(Cgroup::anonymous_mib);
        self.peak_mib.set(sizes.fold(self.peak_mib.get(), u64::max));
    }

    /// Adds keys, up to a share of the quota.
    async fn fill(
        &self,
        round: u64,
        key_bytes: u64,
        value_bytes: u64,
        percent: u64,
    ) -> Vec<String> {
        let status = self.cluster.status(1).await.expect("the node runs");
        let room = (status.quota_bytes / 100 * percent).saturating_sub(status.size_bytes);
        let width = usize::try_from(key_bytes).expect("a short key");
        let numbers = 0..room / (key_bytes + value_bytes + KEY_BYTES);
        let new: Vec<_> =
            numbers.map(|it| format!("{:.<width$}", format!("k/{round}/{it}"))).collect();
        self.write(&new, Some(value_bytes)).await;
        new
    }

    /// Deletes the keys, perhaps after giving them shorter values. A few survive each step.
    async fn thin_out(&mut self, mut keys: Vec<String>, lengths: Range<u64>) {
        let survivors = self.chance.between(2, 10);
        let shorter = self.chance.between(lengths.start, lengths.end);
        let rewrite = self.chance.percent(40).then_some(Some(shorter));
        for length in rewrite.into_iter().chain([None]) {
            keys.retain(|_| !self.chance.percent(survivors));
            self.write(&keys, length).await;
        }
    }

    /// Puts values of this length, or deletes the keys.
    async fn write(&self, keys: &[String], length: Option<u64>) {
        let length = length.and_then(|length| usize::try_from(length).ok());
        let op = |key: &String| RequestOp {
            request_put: length
                .map(|length| PutRequest { lease: self.lease, ..entry(key, length) }),
            request_delete_range: length
                .is_none()
                .then(|| DeleteRangeRequest { key: key.clone().into(), ..Default::default() }),
            ..RequestOp::default()
        };
        let node = self.connect().await;
        let send = async |keys: &[String]| {
            let txn = TxnRequest { success: keys.iter().map(op).collect(), ..Default::default() };
            let attempt = async || {
                let result = node.start("/etcdserverpb.KV/Txn", &txn).only::<TxnResponse>().await;
                result.inspect_err(|it| assert!(is_no_space(it), "was a node killed? {it:?}")).ok()
            };
            wait_for("room for a write", MINUTE, attempt).await;
            self.note_peak();
        };
        let each = (500_000 / length.unwrap_or(0).max(1)).min(128);
        stream::iter(keys.chunks(each)).for_each_concurrent(4, send).await;
    }

    async fn compact(&self) {
        let revision = self.cluster.status(1).await.expect("the node runs").revision.cast_signed();
        let request = CompactionRequest { revision, ..Default::default() };
        let node = self.connect().await;
        let call = node.start("/etcdserverpb.KV/Compact", &request);
        call.only::<CompactionResponse>().await.expect("a compaction");
    }

    async fn connect(&self) -> Grpc {
        Grpc::at(self.cluster.endpoint(1)).await
    }

    fn resident_mib(&self) -> Vec<u64> {
        self.cluster.ids().into_iter().map(|id| self.cluster.anonymous_memory_mib(id)).collect()
    }

    async fn restart(&mut self) {
        for id in self.cluster.ids() {
            assert!(self.cluster.is_running(id), "node {id} was killed");
            self.cluster.kill(id);
        }
        self.start_nodes().await;
    }

    async fn start_nodes(&mut self) {
        for (id, group) in (1..).zip(&self.groups) {
            self.cluster.start_node_with(id, &group.program());
        }
        for id in self.cluster.ids() {
            await_ready(&self.cluster, id).await;
        }
    }
}

async fn await_ready(cluster: &Cluster, id: u64) {
    let is_ready = async || cluster.status(id).await.filter(|status| status.not_ready.is_none());
    wait_for("a ready node", 5 * MINUTE, is_ready).await;
}

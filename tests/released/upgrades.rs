//! Rolling upgrades from the last release, under load.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use quorate_harness::json::Gateway;
use quorate_harness::load::Load;
use quorate_harness::{Cluster, Setup, TIMEOUT, free_addresses, split, wait_for};
use quorate_state::feature_levels::LEVEL;
use serde_json::{Value, json};

use super::etcd_load::{EtcdLoad, lock_and_unlock};
use super::path;
use crate::quorate;

/// The commit of 0.9.0, which `tests/released/build` builds.
const RELEASED_COMMIT: &str = "4b7be698";
const RELEASED_LEVEL: u64 = 6;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Version {
    Released,
    Today,
}

use Version::{Released, Today};

impl Version {
    pub(crate) fn binary(self) -> PathBuf {
        if self == Today {
            return quorate().into();
        }
        let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("released");
        let file = folder.join(format!("quorate-{RELEASED_COMMIT}"));
        assert!(file.exists(), "this test needs {}: run tests/released/build", file.display());
        file
    }

    fn level(self) -> u64 {
        match self {
            Released => RELEASED_LEVEL,
            Today => LEVEL,
        }
    }
}

/// Three nodes under load. The load is slow, except while a node stops.
struct Upgrade {
    cluster: Cluster,
    load: Load,
    etcd_load: EtcdLoad,
    versions: [Version; 3],
}

impl Upgrade {
    async fn start() -> Self {
        let mut cluster = Setup::new(quorate(), 3).prepare();
        (1..=3).for_each(|id| cluster.start_node_with(id, &Released.binary()));
        let load = Load::start(4, &cluster.endpoints()).await;
        let etcd_load = EtcdLoad::start(&cluster);
        let upgrade = Self { cluster, load, etcd_load, versions: [Released; 3] };
        upgrade.check().await;
        upgrade
    }

    async fn some_writes(&self) {
        self.load.speed_up();
        let acked = || self.load.acked.load(Ordering::SeqCst);
        let enough = acked() + 10;
        wait_for("ten writes", TIMEOUT, async || (acked() >= enough).then_some(())).await;
    }

    async fn stop(&mut self, id: u64) {
        let ask = ["status", "--safe-to-stop", &id.to_string(), "--wait", "30s"];
        self.cluster.quorate(&ask).success();
        self.some_writes().await;
        assert_eq!(self.cluster.stop(id), Some(0));
    }

    async fn kill(&mut self, id: u64) {
        self.some_writes().await;
        self.cluster.kill(id);
    }

    async fn resume(&mut self, id: u64, version: Version) {
        self.some_writes().await;
        self.load.slow_down();
        self.cluster.start_node_with(id, &version.binary());
        self.versions[usize::try_from(id).unwrap() - 1] = version;
        wait_for("an answer", TIMEOUT, async || self.cluster.status(id).await).await;
        self.check().await;
    }

    async fn replace(&mut self, id: u64, version: Version) {
        self.stop(id).await;
        self.resume(id, version).await;
    }

    async fn let_lead(&self, id: u64) {
        if self.cluster.leader().await != id {
            self.cluster.quorate(&["leader", "transfer", "--to", &id.to_string()]).success();
        }
        self.check().await;
    }

    /// Waits until the status has the right level, and every node takes writes by both protocols.
    async fn check(&self) {
        self.load.slow_down();
        let levels = self.versions.map(Version::level);
        let behind = (1..).zip(levels).filter(|(_, level)| *level < LEVEL);
        let behind: Vec<u64> = behind.map(|(id, _)| id).collect();
        let lowest = levels.iter().min();
        let expected = json!({"cluster": lowest, "newest": LEVEL, "held_back_by": behind});
        wait_for(&expected.to_string(), TIMEOUT, async || {
            let status = self.cluster.quorate(&["status", "--json"]).out;
            (serde_json::from_str::<Value>(&status).unwrap()["level"] == expected).then_some(())
        })
        .await;
        let before = [1, 2, 3].map(|id| self.etcd_load.count(id));
        wait_for("writes through etcd's API", TIMEOUT, async || {
            (1..).zip(before).all(|(id, before)| self.etcd_load.count(id) > before).then_some(())
        })
        .await;
    }

    /// Checks that every write succeeded and is stored once, and that all nodes have equal states.
    async fn finish(self) {
        let writes = self.load.finish_without_failures(&self.cluster.client().await).await;
        let through_etcd = self.etcd_load.finish(&self.cluster).await;
        self.cluster.settled().await;
        eprintln!("{writes} writes, none failed; {through_etcd} through etcd's API");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary that tests/released/build makes"]
async fn no_write_fails_in_any_order_of_upgrading() {
    // 0 is the first leader.
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [2, 0, 1], [1, 2, 0], [2, 1, 0]] {
        let mut upgrade = Upgrade::start().await;
        let leader = upgrade.cluster.leader().await;
        for offset in order {
            upgrade.replace((leader - 1 + offset) % 3 + 1, Today).await;
        }
        upgrade.finish().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary that tests/released/build makes"]
async fn no_write_fails_when_leaders_of_both_versions_are_killed() {
    let mut upgrade = Upgrade::start().await;
    upgrade.replace(1, Today).await;
    for (leader, version) in [(3, Released), (1, Today), (2, Today), (3, Today)] {
        upgrade.let_lead(leader).await;
        let node = |id| Gateway::at(upgrade.cluster.endpoint(id));
        (1..=3).for_each(|id| lock_and_unlock(&node(id), &node(id % 3 + 1)));
        upgrade.kill(leader).await;
        upgrade.resume(leader, version).await;
    }
    upgrade.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary that tests/released/build makes"]
async fn upgraded_nodes_go_back_while_a_member_runs_the_release() {
    let mut upgrade = Upgrade::start().await;
    upgrade.replace(1, Today).await;
    upgrade.replace(2, Today).await;
    upgrade.let_lead(2).await;
    for path in ["PUT /v1/kv/brief?", "POST /v1/kv/hits?op=increment&"] {
        let request = format!("{path}ttl_ms=3600000");
        let (status, body) =
            quorate_harness::raw::http(upgrade.cluster.endpoint(1), &request, b"").unwrap();
        assert_eq!(status, 200, "{request}: {body}");
    }
    for line in ["quota set tenant/ 1MiB", "snapshot"] {
        upgrade.cluster.quorate(&split(line)).success();
    }
    upgrade.replace(1, Released).await;
    upgrade.replace(2, Released).await;
    assert!(upgrade.cluster.quorate(&["quota", "list"]).success().contains("tenant/"));
    // Files that only this version writes are out of date now, and must not look like damage.
    upgrade.cluster.quorate(&["snapshot"]).success();
    for id in 1..=3 {
        upgrade.replace(id, Today).await;
    }
    upgrade.finish().await;
}

#[tokio::test]
#[ignore = "needs the binary that tests/released/build makes"]
async fn the_commands_of_each_version_work_with_the_nodes_of_the_other() {
    for [commands, nodes] in [[Released, Today], [Today, Released]] {
        let mut cluster = Setup::new(&commands.binary(), 1).prepare();
        cluster.start_node_with(1, &nodes.binary());
        cluster.leader().await;
        let backup = cluster.dir.path().join("all.backup");
        let [peer, client] = free_addresses(2).try_into().unwrap();
        let add = format!("member add 2 --standby --peer {peer} --client {client}");
        let lines = ["put a/1 kept", "quota set a/ 1MiB", "status", "du", "top", "events"];
        for line in lines.into_iter().chain([&add, "member remove 2 --yes", "snapshot"]) {
            cluster.quorate(&split(line)).success();
        }
        cluster.quorate(&["backup", "save", path(&backup)]).success();
        cluster.kill(1);
        cluster.wipe(1);
        cluster.quorate(&["restore", path(&backup)]).success();
        // A version opens what an earlier one has restored, but not the other way round.
        cluster.start_node_with(1, &Today.binary());
        cluster.leader().await;
        assert_eq!(cluster.quorate(&["get", "a/1"]).trimmed().success(), "kept");
    }
}

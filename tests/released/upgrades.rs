//! Rolling upgrades and downgrades under load, with the binaries of the released versions.

use std::assert_matches;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use quorate_harness::disk::Shim;
use quorate_harness::json::Gateway;
use quorate_harness::load::Load;
use quorate_harness::{Cluster, Setup, TIMEOUT, free_addresses, run, split, wait_for};
use quorate_state::feature_levels::{LEVEL, V0_5};
use serde_json::{Value, json};

use super::etcd_load::{EtcdLoad, lock_and_unlock};
use super::path;
use super::status::status_with;
use crate::quorate;

/// The released commits. A commit's position is its level, up to level 4.
const COMMITS: [&str; 7] =
    ["764dd5a", "e00ce1b", "327b7e1", "d37b82d", "20ec8794", "ab0b2f05", "27c23041"];
/// Stands for this version, whose level may be that of the last release.
pub(super) const TODAY: usize = COMMITS.len();
pub(super) const VERSION_0_4_0: usize = 3;
const VERSION_0_5_0: usize = 4;
pub(super) const VERSION_0_6_0: usize = 5;
pub(super) const VERSION_0_7_0: usize = 6;
pub(super) const AT_LEVEL_4: [usize; 3] = [VERSION_0_5_0, VERSION_0_6_0, VERSION_0_7_0];
/// The level of the first version with etcd's API.
const WITH_ETCD: usize = 2;

pub(super) fn binary(level: usize) -> PathBuf {
    let Some(commit) = COMMITS.get(level) else { return quorate().into() };
    let released = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("released");
    let file = released.join(format!("quorate-{commit}"));
    assert!(file.exists(), "this test needs {}: run tests/released/build", file.display());
    file
}

/// Three nodes under load.
struct Upgrade {
    cluster: Cluster,
    load: Load,
    etcd_load: EtcdLoad,
    levels: [usize; 3],
    is_paced: bool,
}

impl Upgrade {
    async fn start(level: usize) -> Self {
        Self::start_under(level, Load::start).await
    }

    /// The history stays far below the 16 MiB at which a cluster begins to use level 3.
    async fn start_small(level: usize) -> Self {
        Self::start_under(level, Load::start_light).await.paced()
    }

    /// Slows the load down, except while a node stops.
    fn paced(self) -> Self {
        self.load.slow_down();
        Self { is_paced: true, ..self }
    }

    async fn start_under(level: usize, load: impl AsyncFnOnce(u64, &[String]) -> Load) -> Self {
        let old = binary(level);
        let mut cluster = Setup::new(&binary(TODAY), 3).prepare();
        (1..=3).for_each(|id| cluster.start_node_with(id, &old));
        let load = load(4, &cluster.endpoints()).await;
        let etcd_load = EtcdLoad::start(&cluster);
        let upgrade = Self { cluster, load, etcd_load, levels: [level; 3], is_paced: false };
        upgrade.check_level().await;
        upgrade
    }

    async fn some_writes(&self) {
        let acked = || self.load.acked.load(Ordering::SeqCst);
        let enough = acked() + 10;
        wait_for("ten writes", TIMEOUT, async || (acked() >= enough).then_some(())).await;
    }

    async fn stop(&mut self, id: u64) {
        let ask = ["status", "--safe-to-stop", &id.to_string(), "--wait", "30s"];
        self.cluster.quorate(&ask).success();
        self.load.speed_up();
        self.some_writes().await;
        assert_eq!(self.cluster.stop(id), Some(0));
        self.some_writes().await;
        if self.is_paced {
            self.load.slow_down();
        }
    }

    async fn resume(&mut self, id: u64, level: usize) {
        self.cluster.start_node_with(id, &binary(level));
        self.levels[usize::try_from(id).unwrap() - 1] = level;
        wait_for("an answer", TIMEOUT, async || self.cluster.status(id).await).await;
        self.check_level().await;
    }

    async fn replace(&mut self, id: u64, level: usize) {
        self.stop(id).await;
        self.resume(id, level).await;
    }

    async fn write_under_leaders(&self, leaders: [u64; 2]) {
        for leader in leaders {
            if self.cluster.leader().await != leader {
                self.cluster
                    .quorate(&["leader", "transfer", "--to", &leader.to_string()])
                    .success();
            }
            self.check_level().await;
        }
    }

    async fn check_level(&self) {
        let levels =
            self.levels.map(|level| if level == TODAY { LEVEL } else { V0_5.min(level as u64) });
        let old = (1..).zip(levels).filter(|(_, level)| *level < LEVEL);
        let old: Vec<u64> = old.map(|(id, _)| id).collect();
        let lowest = levels.iter().min();
        let expected = json!({"cluster": lowest, "newest": LEVEL, "held_back_by": old});
        wait_for(&expected.to_string(), TIMEOUT, async || {
            let status = self.cluster.quorate(&["status", "--json"]).out;
            (serde_json::from_str::<Value>(&status).unwrap()["level"] == expected).then_some(())
        })
        .await;
        self.some_writes().await;
        self.check_etcds_api().await;
    }

    /// Every node that has etcd's API takes writes, if the leader has it too.
    async fn check_etcds_api(&self) {
        let has_api = |id: u64| self.levels[usize::try_from(id).unwrap() - 1] >= WITH_ETCD;
        for id in (1..=3).filter(|id| has_api(*id)) {
            let before = self.etcd_load.count(id);
            wait_for("a write through etcd's API", TIMEOUT, async || {
                let has_written = self.etcd_load.count(id) > before;
                (has_written || !has_api(self.cluster.leader().await)).then_some(())
            })
            .await;
        }
        if (1..=3).all(has_api) && self.levels.contains(&WITH_ETCD) {
            let node = |id| Gateway::at(self.cluster.endpoint(id));
            (1..=3).for_each(|id| lock_and_unlock(&node(id), &node(id % 3 + 1)));
        }
    }

    /// Tries a write that needs level 2: an etcd put that keeps the key's lease.
    async fn try_level_2(&self, id: u64) -> Result<(), ureq::Error> {
        self.cluster.client().await.put("key", "old").await.unwrap();
        let agent = ureq::Agent::config_builder().proxy(None).build().new_agent();
        let request = agent.post(format!("http://{}/v3/kv/put", self.cluster.endpoint(id)));
        request.send(r#"{"key": "a2V5", "value": "bmV3", "ignore_lease": true}"#).map(drop)
    }

    async fn use_level_2(&self) {
        wait_for("a write of level 2", TIMEOUT, async || self.try_level_2(1).await.ok()).await;
    }

    /// Checks that every write succeeded and is stored once, and that all nodes have equal states.
    async fn finish(self) {
        let writes = self.load.finish_without_failures(&self.cluster.client().await).await;
        let through_etcd = self.etcd_load.finish(&self.cluster).await;
        self.cluster.settled().await;
        eprintln!("{writes} writes, none failed; {through_etcd} through etcd's API");
    }
}

async fn upgrade_in_each_order(level: usize) {
    // 0 is the first leader.
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [2, 0, 1], [1, 2, 0], [2, 1, 0]] {
        let mut upgrade = Upgrade::start(level).await;
        // One order at full speed also covers a long history.
        if order != [0, 1, 2] {
            upgrade = upgrade.paced();
        }
        let leader = upgrade.cluster.leader().await;
        for offset in order {
            upgrade.replace((leader - 1 + offset) % 3 + 1, TODAY).await;
        }
        upgrade.use_level_2().await;
        upgrade.finish().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn no_write_fails_in_any_order_of_upgrading_0_1_0() {
    upgrade_in_each_order(0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn no_write_fails_in_any_order_of_upgrading_0_2_0() {
    upgrade_in_each_order(1).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn no_write_fails_in_any_order_of_upgrading_0_3_0() {
    upgrade_in_each_order(2).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn no_write_fails_in_upgrading_0_4_0_under_leaders_of_both_versions() {
    let mut upgrade = Upgrade::start(VERSION_0_4_0).await;
    upgrade.replace(1, TODAY).await;
    upgrade.replace(2, TODAY).await;
    upgrade.write_under_leaders([3, 2]).await;
    status_with(&upgrade.cluster, &["way back  open to 0.4.0, while a member runs"]);
    upgrade.cluster.quorate(&["snapshot"]).success();
    upgrade.replace(2, VERSION_0_4_0).await;
    upgrade.replace(2, TODAY).await;
    upgrade.replace(3, TODAY).await;
    upgrade.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn no_write_fails_in_upgrading_0_5_0_and_going_back_with_a_quota() {
    upgrade_and_go_back_with_a_quota(VERSION_0_5_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn no_write_fails_in_upgrading_0_6_0_and_going_back_with_a_quota() {
    upgrade_and_go_back_with_a_quota(VERSION_0_6_0).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn no_write_fails_in_upgrading_0_7_0_and_going_back_with_a_quota() {
    upgrade_and_go_back_with_a_quota(VERSION_0_7_0).await;
}

#[tokio::test]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn a_token_for_one_queue_waits_for_the_last_0_7_0_and_closes_the_way_back() {
    let mut cluster = Setup::new(&binary(TODAY), 3).prepare();
    cluster.start_node_with(1, &binary(VERSION_0_7_0));
    (2..=3).for_each(|id| cluster.start_node(id));
    let create = split("token create mailer --role writer --queue mail");
    for leader in [1, 2] {
        if cluster.leader().await != leader {
            cluster.quorate(&["leader", "transfer", "--to", &leader.to_string()]).success();
        }
        let (code, said) = cluster.quorate(&create).code_and_text();
        assert!(code == Some(2) && said.contains("upgrade"), "{said}");
    }
    cluster.stop(1);
    cluster.start_node(1);
    let created = async || (cluster.quorate(&create).code == Some(0)).then_some(());
    wait_for("the token", TIMEOUT, created).await;
    status_with(&cluster, &["way back  closed"]);
}

async fn upgrade_and_go_back_with_a_quota(old: usize) {
    let mut upgrade = Upgrade::start(old).await;
    upgrade.replace(1, TODAY).await;
    upgrade.replace(2, TODAY).await;
    upgrade.write_under_leaders([3, 2]).await;
    upgrade.replace(3, TODAY).await;
    upgrade.cluster.quorate(&["quota", "set", "tenant/", "1MiB"]).success();
    upgrade.cluster.quorate(&["snapshot"]).success();
    status_with(&upgrade.cluster, &["way back  open to 0.5.0, until"]);
    for id in 1..=3 {
        upgrade.replace(id, old).await;
    }
    assert!(upgrade.cluster.quorate(&["quota", "list"]).success().contains("tenant/"));
    // Files that only this version writes are out of date now, and must not look like damage.
    upgrade.cluster.quorate(&["snapshot"]).success();
    for id in 1..=3 {
        upgrade.replace(id, TODAY).await;
    }
    upgrade.finish().await;
}

#[tokio::test]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn the_commands_of_recent_releases_and_of_this_version_work_with_the_others_nodes() {
    for [commands, nodes] in AT_LEVEL_4.into_iter().flat_map(|old| [[old, TODAY], [TODAY, old]]) {
        let mut cluster = Setup::new(&binary(commands), 1).prepare();
        cluster.start_node_with(1, &binary(nodes));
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
        cluster.start_node_with(1, &binary(nodes));
        cluster.leader().await;
        assert_eq!(cluster.quorate(&["get", "a/1"]).trimmed().success(), "kept");
    }
}

#[tokio::test]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn version_0_4_0_has_no_clock_to_compare_and_its_doctor_reports_those_of_newer_nodes() {
    let mut cluster = Setup::new(&binary(TODAY), 3).disk_faults(Shim::compile().unwrap()).prepare();
    cluster.disk(1).clock_ms(-60_000);
    cluster.start_node_with(1, &binary(VERSION_0_4_0));
    (2..=3).for_each(|id| cluster.start_node(id));
    for id in 1..=3 {
        let measured = async || cluster.status(id).await.filter(|it| it.round_trips.len() == 2);
        assert!(!wait_for("round trips", TIMEOUT, measured).await.has_alarm("clocks_differ"));
    }
    cluster.disk(2).clock_ms(60_000);
    wait_for("the alarm", TIMEOUT, async || {
        let mut doctor = std::process::Command::new(binary(VERSION_0_4_0));
        doctor.arg("--config").arg(&cluster.config).arg("doctor");
        let (code, said) = run(doctor).code_and_text();
        (code == Some(1) && said.contains("s ahead of that of n3")).then_some(())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn three_versions_work_together_and_each_reads_the_status() {
    let mut upgrade = Upgrade::start(0).await.paced();
    upgrade.replace(2, 1).await;
    upgrade.replace(3, TODAY).await;
    for level in 0..=TODAY {
        let mut status = std::process::Command::new(binary(level));
        status.arg("--config").arg(&upgrade.cluster.config).arg("status");
        let text = run(status).text();
        assert_eq!(text.lines().filter(|line| line.starts_with('n')).count(), 3, "{text}");
    }
    // A member that is down still holds the level back.
    upgrade.stop(1).await;
    let text = upgrade.cluster.quorate(&["status"]).text();
    assert!(text.contains("\nlevel 0, held back by nodes 1, 2:"), "{text}");
    upgrade.resume(1, 2).await;
    upgrade.replace(2, TODAY).await;
    upgrade.replace(1, TODAY).await;
    upgrade.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn nodes_go_back_before_the_level_is_used() {
    // The leader uses level 1 as soon as all members have it.
    for (level, upgraded) in [(0, 1..=2), (1, 1..=3), (2, 1..=2)] {
        let mut upgrade = Upgrade::start_small(level).await;
        for id in upgraded.clone() {
            upgrade.replace(id, TODAY).await;
        }
        upgrade.cluster.quorate(&["leader", "transfer", "--to", "2"]).success();
        upgrade.some_writes().await;
        if level > 0 {
            // Its `lease_end_when_empty` must not end the way back.
            upgrade.cluster.quorate(&["put", "brief", "x", "--ttl", "1h"]).success();
        }
        upgrade.cluster.quorate(&["snapshot"]).success();
        status_with(&upgrade.cluster, &[&format!("way back  open to 0.{}.0", level + 1)]);
        for id in upgraded {
            upgrade.stop(id).await;
            if id == 2 && level == 1 {
                let refused = upgrade.try_level_2(3).await;
                assert_matches!(refused, Err(ureq::Error::StatusCode(501)));
            }
            upgrade.resume(id, level).await;
        }
        upgrade.finish().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn old_versions_refuse_the_directory_after_the_level_is_used() {
    let mut upgrade = Upgrade::start_small(1).await;
    for id in 1..=3 {
        upgrade.replace(id, TODAY).await;
    }
    upgrade.use_level_2().await;
    status_with(&upgrade.cluster, &["way back  open to 0.3.0, until"]);
    for id in 1..=3 {
        let identity = upgrade.cluster.dir.path().join(format!("n{id}/identity.toml"));
        let is_marked = || std::fs::read_to_string(&identity).unwrap().contains("format = 2");
        wait_for("the new format", TIMEOUT, async || is_marked().then_some(())).await;
        upgrade.stop(id).await;
        for level in 0..2 {
            upgrade.cluster.start_node_with(id, &binary(level));
            assert_eq!(upgrade.cluster.exit_code(id, TIMEOUT).await, 65);
            assert!(upgrade.cluster.last_lines(id, 1).contains("run the newer version"));
        }
        upgrade.resume(id, TODAY).await;
    }
    upgrade.finish().await;
}

#[tokio::test]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn old_versions_refuse_a_restored_directory_and_leave_it_intact() {
    let old: Vec<_> = (0..VERSION_0_4_0).map(binary).collect();
    let mut cluster = Cluster::start(&binary(TODAY), 1, "");
    cluster.client().await.put("kept", "value").await.unwrap();
    let backup = cluster.dir.path().join("all.backup");
    cluster.quorate(&["backup", "save", path(&backup)]).success();
    cluster.kill(1);
    cluster.wipe(1);
    cluster.quorate(&["restore", path(&backup)]).success();
    for program in old {
        cluster.start_node_with(1, &program);
        assert_eq!(cluster.exit_code(1, TIMEOUT).await, 65);
        assert!(cluster.last_lines(1, 1).contains("run the newer version"));
    }
    cluster.start_node(1);
    assert!(cluster.client().await.get("kept").await.unwrap().entry.is_some());
}

#[tokio::test]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn version_0_3_0_verifies_a_backup_of_a_key_with_a_time_to_live() {
    let cluster = Cluster::start(&binary(TODAY), 1, "");
    cluster.leader().await;
    cluster.quorate(&["put", "brief", "x", "--ttl", "1h"]).success();
    let backup = cluster.dir.path().join("all.backup");
    cluster.quorate(&["backup", "save", path(&backup)]).success();
    let mut verify = std::process::Command::new(binary(WITH_ETCD));
    verify.args(["backup", "verify", path(&backup)]);
    quorate_harness::run(verify).success();
}

#[tokio::test]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn older_versions_open_a_checkpoint_that_counts_overwrites() {
    for old in (1..TODAY).map(binary) {
        let mut cluster = Cluster::start(&old, 1, "");
        cluster.client().await.put("key", "").await.unwrap();
        cluster.stop(1);
        cluster.start_node_with(1, &binary(TODAY));
        let client = cluster.client().await;
        for length in [3_000, 6_000] {
            client.put("key", vec![7; length]).await.unwrap();
        }
        cluster.quorate(&["snapshot"]).success();
        cluster.stop(1);
        cluster.start_node_with(1, &old);
        let entry = cluster.client().await.get("key").await.unwrap().entry.unwrap();
        assert_eq!(entry.value.len(), 6_000);
        let status = cluster.status(1).await.unwrap();
        assert!(status.snapshot_index > 4, "{}", cluster.last_lines(1, 20));
    }
}

/// No format tells 0.1.0 from 0.2.0, so 0.1.0 opens the directory and stops at the entry.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binaries that tests/released/build makes"]
async fn version_0_1_0_stops_after_a_complete_upgrade_and_loses_nothing() {
    let mut upgrade = Upgrade::start_small(0).await;
    for id in 1..=3 {
        upgrade.replace(id, TODAY).await;
    }
    let named = async || upgrade.cluster.status(1).await.filter(|status| status.store != 0);
    wait_for("an entry of level 1", TIMEOUT, named).await;
    upgrade.stop(1).await;
    upgrade.cluster.start_node_with(1, &binary(0));
    assert_ne!(upgrade.cluster.exit_code(1, TIMEOUT).await, 0);
    assert!(upgrade.cluster.last_lines(1, 1_000).contains("written by a newer version"));
    upgrade.resume(1, TODAY).await;
    upgrade.finish().await;
}

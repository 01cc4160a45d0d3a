//! A real etcd on loopback: the first `etcd` and `etcdctl` of the `PATH`.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_harness::{Running, free_addresses, run, unique_name, wait_until};
use serde_json::json;
use tempfile::TempDir;

use crate::etcd::Gateway;

/// etcd 3.4 has no `etcdutl`.
pub(super) fn restore_tool() -> &'static str {
    if Command::new("etcdutl").arg("version").output().is_ok() { "etcdutl" } else { "etcdctl" }
}

pub(super) struct Etcd {
    pub(super) dir: TempDir,
    pub(super) addresses: Vec<String>,
    peers: Vec<String>,
    token: String,
    members: Vec<Option<Running>>,
}

impl Etcd {
    pub(super) fn start(size: u64) -> Self {
        let mut etcd = Self::prepare(size);
        (0..etcd.addresses.len()).for_each(|member| etcd.start_member(member));
        etcd.addresses.iter().for_each(|address| Gateway::at(address).wait_until_healthy());
        etcd
    }

    /// Restores a snapshot with etcd's own tool, and starts one member from it.
    pub(super) fn restored(snapshot: &Path) -> Self {
        let mut etcd = Self::restored_only(snapshot);
        etcd.start_member(0);
        etcd.gateway().wait_until_healthy();
        etcd
    }

    pub(super) fn restored_only(snapshot: &Path) -> Self {
        let etcd = Self::prepare(1);
        let tool = || Command::new(restore_tool());
        run(tool().args(["snapshot", "status"]).arg(snapshot)).success();
        run(tool().args(["snapshot", "restore"]).arg(snapshot).args(etcd.identity(0))).success();
        etcd
    }

    fn prepare(size: u64) -> Self {
        let mut addresses = free_addresses(2 * size);
        let peers = addresses.split_off(addresses.len() / 2);
        let members = peers.iter().map(|_| None).collect();
        Self { dir: TempDir::new().unwrap(), addresses, peers, token: unique_name(), members }
    }

    fn identity(&self, member: usize) -> [String; 5] {
        let all = self.peers.iter().enumerate().map(|(at, peer)| format!("m{at}=http://{peer}"));
        [
            format!("--name=m{member}"),
            format!("--initial-cluster-token={}", self.token),
            format!("--data-dir={}", self.data_dir(member).display()),
            format!("--initial-cluster={}", all.collect::<Vec<_>>().join(",")),
            format!("--initial-advertise-peer-urls=http://{}", self.peers[member]),
        ]
    }

    pub(super) fn data_dir(&self, member: usize) -> PathBuf {
        self.dir.path().join(format!("m{member}"))
    }

    pub(super) fn start_member(&mut self, member: usize) {
        let log = File::create(self.dir.path().join(format!("m{member}.log"))).unwrap();
        let mut command = Command::new("etcd");
        command.args(self.identity(member)).stderr(log).args([
            format!("--listen-peer-urls=http://{}", self.peers[member]),
            format!("--listen-client-urls=http://{}", self.addresses[member]),
            format!("--advertise-client-urls=http://{}", self.addresses[member]),
            "--bcrypt-cost=4".to_owned(),
            "--pre-vote".to_owned(),
        ]);
        self.members[member] = Some(Running::start(&mut command));
    }

    pub(super) fn kill(&mut self, member: usize) {
        self.members[member] = None;
    }

    pub(super) fn leader(&self) -> usize {
        let leads = |address: &String| {
            let status = Gateway::at(address).ok("/maintenance/status", &json!({}));
            status["leader"] == status["header"]["member_id"]
        };
        let mut leader = None;
        wait_until("a leader of etcd", || {
            leader = self.addresses.iter().position(leads);
            leader.is_some()
        });
        leader.unwrap()
    }

    pub(super) fn gateway(&self) -> Gateway {
        Gateway::at(&self.addresses[0])
    }

    /// Saves a snapshot with `etcdctl`.
    pub(super) fn snapshot(&self, more: &[&str]) -> PathBuf {
        let file = self.dir.path().join("snapshot.db");
        let mut command = Command::new("etcdctl");
        command.args(["--endpoints", &self.addresses[0], "snapshot", "save"]).arg(&file).args(more);
        run(command).success();
        file
    }
}

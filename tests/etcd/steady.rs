//! Clusters whose leader stays in place on a busy machine.
//!
//! A long election timeout would also delay the first election. So the last node first runs with a
//! short timeout, wins, hands the leadership over, and then starts again like the others.
//!
//! A split vote takes longer here than a call may wait, so tests of calls during a failover use
//! the default timeout instead.

use std::fs::File;

use quorate_harness::json::Gateway;
use quorate_harness::{Cluster, Running, Setup, split, wait_until};
use rustix::process::{Pid, Signal, kill_process};

use crate::etcd::quorate;

/// The settings of a steady cluster. Further keys of `[raft]` may follow.
pub(crate) const RAFT: &str = "[raft]\nelection_timeout_ms = 5_000\ntransfer_on_stop_ms = 20_000\n";

/// Starts three nodes with `more` in their configuration, which must not have a `[raft]` section.
pub(crate) fn start(more: &str) -> Cluster {
    start_from(Setup::new(quorate(), 3).more(more).more(RAFT))
}

/// Starts three nodes whose links can be made to fail.
pub(crate) fn with_proxies() -> Cluster {
    start_from(Setup::new(quorate(), 3).more(RAFT).proxies(1))
}

/// Starts a cluster whose setup has a long election timeout already.
pub(crate) fn start_from(setup: Setup) -> Cluster {
    let mut cluster = setup.prepare();
    start_nodes(&mut cluster);
    cluster
}

/// Kills every node, and starts every node again.
pub(crate) fn restart_all(cluster: &mut Cluster) {
    cluster.ids().into_iter().for_each(|id| cluster.kill(id));
    start_nodes(cluster);
}

/// Starts all nodes of a cluster of three or more, and waits until each of them serves.
pub(crate) fn start_nodes(cluster: &mut Cluster) {
    let mut others = cluster.ids();
    let last = others.pop().unwrap();
    others.iter().for_each(|id| cluster.start_node(*id));
    let first_leader = start_with_short_timeout(cluster, last);
    wait_until_all_serve(cluster);
    kill_process(Pid::from_child(&first_leader), Signal::TERM).unwrap();
    wait_until("a successor", || others.iter().any(|id| leads(&cluster.addresses[id])));
    drop(first_leader);
    cluster.start_node(last);
    wait_until_all_serve(cluster);
}

fn start_with_short_timeout(cluster: &Cluster, id: u64) -> Running {
    let log = File::options().create(true).append(true).open(cluster.log_of(id)).unwrap();
    let line = format!("node --with-parent --id {id} --set raft.election_timeout_ms=300");
    Running::start(cluster.command(&split(&line)).stdout(log.try_clone().unwrap()).stderr(log))
}

fn wait_until_all_serve(cluster: &Cluster) {
    for node in cluster.addresses.values().map(|address| Gateway::at(address)) {
        let health = || node.send("GET", "/health?exclude=NOSPACE", "");
        wait_until("a node that serves", || matches!(health(), Ok((200, _))));
    }
}

fn leads(address: &str) -> bool {
    let answer = Gateway::at(address).send("POST", "/v3/maintenance/status", "{}");
    matches!(answer, Ok((200, status)) if status["leader"] == status["header"]["member_id"])
}

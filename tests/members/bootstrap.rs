//! First starts with differing member lists must create one cluster, never two.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use quorate_core::wal::Keep;
use quorate_harness::raw::http;
use quorate_harness::{
    Cluster, Running, TIMEOUT, free_addresses, run, unique_name, wait_for, wait_until,
};
use quorate_protocol::types::{HardState, Term};
use quorate_raft::Random;
use quorate_store::data_dir::DataDir;
use quorate_store::log_engines;
use quorate_store::startup_check::StartupExaminer;
use tempfile::TempDir;

use crate::quorate;

pub(super) const THREE: &[usize] = &[1, 2, 3];

/// Ends the first start of a stopped node, as 0.8.0 did when a listed node stayed silent.
pub(crate) fn end_first_start(dir: &Path) {
    let data = DataDir::look(dir).unwrap();
    let options = StartupExaminer::offline(&data).options;
    let (mut log, _) = log_engines::open(data.path(), "segments", options, Keep::ALL).unwrap();
    log.save_hard_state(HardState { term: Term(2), vote: None }).unwrap();
    log.sync().unwrap();
}

/// Starts an empty node that does not wait for the other bootstrap members.
pub(crate) fn start_without_waiting(cluster: &mut Cluster, id: u64) {
    cluster.start_node(id);
    wait_until("a first start", || cluster.data_dir(id).join("first-start").exists());
    cluster.kill(id);
    end_first_start(&cluster.data_dir(id));
    cluster.start_node(id);
}

/// Five machines, each with a configuration file of its own.
pub(super) struct Site {
    name: String,
    nodes: BTreeMap<usize, Running>,
    dir: TempDir,
    pub(super) clients: Vec<String>,
    pub(super) peers: Vec<String>,
}

impl Site {
    fn new() -> Self {
        let dir = TempDir::new().unwrap();
        Self {
            name: unique_name(),
            nodes: BTreeMap::new(),
            dir,
            clients: free_addresses(6),
            peers: free_addresses(6),
        }
    }

    /// Starts a cluster of these nodes, and waits until each has stored one key.
    pub(super) async fn with_data(list: &[usize]) -> Self {
        let mut site = Self::new();
        list.iter().for_each(|id| site.start(*id, list, &[]));
        site.run(list[0], "put order 1");
        for id in list {
            site.has_key(*id).await;
        }
        site
    }

    pub(super) fn path(&self, id: usize, ending: &str) -> PathBuf {
        self.dir.path().join(format!("n{id}{ending}"))
    }

    pub(super) fn configure(&self, id: usize, list: &[usize]) {
        let mut text = format!("[cluster]\nname = '{}'\n", self.name);
        text += "[storage]\nmin_free_bytes = 0\npreallocate_bytes = 1_048_576\n";
        for id in list {
            text += &format!("[[node]]\nid = {id}\ndata_dir = 'n{id}'\n");
            text += &format!("client = '{}'\npeer = '{}'\n", self.clients[*id], self.peers[*id]);
        }
        std::fs::write(self.path(id, ".toml"), text).unwrap();
    }

    pub(super) fn command(&self, id: usize) -> Command {
        let mut command = Command::new(quorate());
        command.arg("--config").arg(self.path(id, ".toml"));
        command
    }

    pub(super) fn start(&mut self, id: usize, list: &[usize], more: &[&str]) {
        self.kill(id);
        self.configure(id, list);
        let mut command = self.command(id);
        command.args(["node", "--id", &id.to_string()]).args(more);
        command.stderr(File::create(self.path(id, ".log")).unwrap());
        self.nodes.insert(id, Running::start(&mut command));
    }

    /// Lets these empty nodes bootstrap a store without the third, as they could in 0.8.0.
    pub(super) fn bootstrap_without_third(&mut self, ids: [usize; 2]) {
        for id in ids {
            self.start(id, THREE, &[]);
            wait_until("a first start", || self.path(id, "/first-start").exists());
            self.kill(id);
            end_first_start(&self.path(id, ""));
        }
        ids.into_iter().for_each(|id| self.start(id, THREE, &[]));
    }

    pub(super) fn kill(&mut self, id: usize) {
        self.nodes.remove(&id);
    }

    pub(super) fn wipe(&mut self, id: usize) {
        self.kill(id);
        std::fs::remove_dir_all(self.path(id, "")).unwrap();
    }

    pub(super) fn run(&self, id: usize, words: &str) {
        let mut command = self.command(id);
        let output =
            command.args(["--timeout-ms", "30000"]).args(words.split(' ')).output().unwrap();
        assert!(output.status.success(), "{words}: {output:?}");
    }

    pub(super) fn log(&self, id: usize) -> String {
        std::fs::read_to_string(self.path(id, ".log")).unwrap()
    }

    pub(super) fn ask(&self, id: usize, request: &str) -> (u16, String) {
        http(&self.clients[id], request, b"").unwrap_or_default()
    }

    pub(super) async fn has_key(&self, id: usize) {
        let read = || self.ask(id, "GET /v1/kv/order?consistency=stale");
        wait_for("key", TIMEOUT, async || (read() == (200, "1".into())).then_some(())).await;
    }

    /// Waits until the log gives that reason, and checks that monitors and clients get it too.
    async fn waits(&self, id: usize, why: &str) {
        wait_for(why, TIMEOUT, async || self.log(id).contains(why).then_some(())).await;
        for request in ["GET /readyz", "PUT /v1/kv/order", "GET /v1/kv/order?consistency=stale"] {
            let (status, text) = self.ask(id, request);
            assert!(status == 503 && text.contains(why), "{request}: {status} {text}");
        }
    }

    pub(super) fn exit_code(&mut self, id: usize) -> Option<i32> {
        self.nodes.get_mut(&id)?.try_wait().unwrap()?.code()
    }

    /// Waits until the node is refused and exits. Returns its last log line.
    async fn refused(&mut self, id: usize) -> String {
        assert_eq!(wait_for("refusal", TIMEOUT, async || self.exit_code(id)).await, 65);
        self.log(id).lines().last().unwrap().to_owned()
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_grown_list_makes_no_second_cluster_and_the_named_commands_add_the_node() {
    let mut site = Site::with_data(&[1]).await;
    THREE.iter().for_each(|id| site.start(*id, THREE, &[]));
    let advice = site.refused(2).await;
    site.refused(3).await;
    // A supervisor restarts nodes 2 and 3 while node 1, which has the data, is down.
    site.kill(1);
    site.start(2, THREE, &[]);
    site.start(3, THREE, &[]);
    site.waits(2, "node 1, which refused an earlier start").await;
    site.waits(3, "node 1, which refused an earlier start").await;
    site.start(1, THREE, &[]);
    site.refused(2).await;
    let named = |begin| advice.split('`').find_map(|part| part.strip_prefix(begin)).unwrap();
    site.run(1, &format!("member add {}", named("quorate member add ")));
    site.start(2, THREE, &["--join", named("quorate node --id 2 --join ")]);
    site.has_key(2).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_wiped_node_that_already_tries_to_join_can_be_replaced() {
    let mut site = Site::with_data(THREE).await;
    site.wipe(1);
    // The remaining nodes must have a leader before the membership can change.
    site.run(2, "put other 1");
    let seed = site.clients[2].clone();
    site.start(1, THREE, &["--join", &seed]);
    wait_for("node 1", TIMEOUT, async || (site.ask(1, "GET /readyz").0 != 0).then_some(())).await;
    wait_for("advice from doctor", TIMEOUT, async || {
        let advice = site.command(2).arg("doctor").output().unwrap();
        let advice = String::from_utf8([advice.stdout, advice.stderr].concat()).unwrap();
        advice.contains("quorate member replace 1").then_some(())
    })
    .await;
    site.run(1, "member replace 1 --yes");
    site.has_key(1).await;
}

#[tokio::test]
async fn a_restore_overwrites_a_refused_start_but_no_data() {
    let mut site = Site::with_data(&[1]).await;
    let backup = site.path(1, ".backup");
    site.run(1, &format!("backup save {}", backup.display()));
    site.start(2, &[1, 2], &[]);
    site.refused(2).await;
    site.kill(1);
    site.configure(2, &[2]);
    let restore = |id| site.command(id).arg("restore").arg(&backup).output().unwrap().status.code();
    std::fs::write(site.path(1, "/first-start"), "").unwrap();
    assert_eq!(restore(1), Some(65));
    std::fs::write(site.path(2, "/notes"), "mine").unwrap();
    assert_eq!(restore(2), Some(65));
    std::fs::remove_file(site.path(2, "/notes")).unwrap();
    assert_eq!(restore(2), Some(0));
    site.start(2, &[2], &[]);
    site.has_key(2).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn two_empty_disks_wait_for_the_node_with_the_data() {
    let mut site = Site::with_data(THREE).await;
    site.kill(1);
    site.wipe(2);
    site.wipe(3);
    site.start(2, THREE, &[]);
    site.start(3, THREE, &[]);
    site.waits(2, "waiting for node 1, which may have data").await;
    for word in ["status", "doctor"] {
        let said = run(site.command(2).arg(word)).text();
        assert!(said.contains("n2: first start: waiting for node 1"), "{said}");
        assert!(said.contains("will never come"), "{said}");
    }
    site.start(1, THREE, &[]);
    for id in [2, 3] {
        assert!(site.refused(id).await.contains("quorate recover"));
    }
    assert_eq!(site.exit_code(1), None);
}

#[tokio::test]
async fn removed_nodes_that_return_empty_do_not_begin_the_cluster_again() {
    let mut site = Site::with_data(THREE).await;
    for id in [2, 3] {
        site.run(1, &format!("member remove {id} --yes"));
        wait_for("removal", TIMEOUT, async || site.exit_code(id)).await;
        site.wipe(id);
    }
    site.start(2, THREE, &[]);
    site.start(3, THREE, &[]);
    for id in [2, 3] {
        assert!(site.refused(id).await.contains("no longer a member"));
    }
    site.run(1, "put order 2");
}

#[tokio::test]
async fn a_corrected_file_needs_no_cleanup_and_a_wiped_directory_does_no_harm() {
    let mut site = Site::new();
    site.start(1, THREE, &[]);
    site.start(2, THREE, &[]);
    site.waits(1, "waiting for node 3,").await;
    site.start(3, &[1, 2, 3, 4], &[]);
    for id in THREE {
        assert!(site.refused(*id).await.contains("the same cluster.name and [[node]] list"));
    }
    site.wipe(2);
    THREE.iter().for_each(|id| site.start(*id, THREE, &[]));
    site.run(1, "put order 1");
    for id in THREE {
        site.has_key(*id).await;
    }
}

#[tokio::test]
async fn new_nodes_begin_once_the_missing_one_is_taken_out_of_their_lists() {
    let mut site = Site::new();
    [1, 2].into_iter().for_each(|id| site.start(id, THREE, &[]));
    site.waits(1, "waiting for node 3,").await;
    site.kill(2);
    [1, 2].into_iter().for_each(|id| site.start(id, &[1, 2], &[]));
    site.run(1, "put order 1");
}

#[tokio::test]
async fn a_bootstrap_member_that_the_others_began_without_takes_part_later() {
    let mut site = Site::new();
    site.bootstrap_without_third([1, 2]);
    site.run(1, "put order 1");
    site.start(3, THREE, &[]);
    site.has_key(3).await;
}

#[tokio::test]
async fn a_node_that_tls_keeps_from_answering_does_not_count_as_silent() {
    let mut site = Site::with_data(&[1]).await;
    site.configure(2, THREE);
    site.run(2, "certs init");
    site.run(2, "certs node 1");
    site.start(1, THREE, &["--set", "tls.mode=require"]);
    wait_for("TLS", TIMEOUT, async || (site.ask(1, "GET /readyz").0 == 426).then_some(())).await;
    site.start(2, THREE, &[]);
    site.start(3, THREE, &[]);
    site.waits(3, "node 1, which runs and may have data").await;
}

#[tokio::test]
async fn a_leftover_file_of_the_first_start_never_costs_data() {
    let mut site = Site::with_data(&[1]).await;
    std::fs::write(site.path(1, "/first-start"), "2\n").unwrap();
    site.start(1, THREE, &[]);
    site.has_key(1).await;
}

/// Node 1 has a list of one to three nodes, with or without data. Each other node has one of two
/// random lists that name node 1, so that all are meant to be one cluster.
async fn random_lists(seed: u64) {
    let mut random = Random::new(seed);
    let first: Vec<usize> = (1..=3).filter(|id| *id == 1 || random.below(3) == 0).collect();
    let has_data = random.below(2) == 0;
    let mut site = if has_data { Site::with_data(&first).await } else { Site::new() };
    site.nodes.clear();
    let masks = [random.draw() | random.draw(), u64::MAX];
    let mut order = [1, 2, 3, 4, 5];
    order.sort_by_cached_key(|_| random.draw());
    for id in order {
        let mask = masks[usize::from(random.below(4) == 0)] | 1 << id | 1 << 1;
        let drawn: Vec<usize> = (1..=5).filter(|id| mask >> id & 1 == 1).collect();
        site.start(id, if !has_data && first.contains(&id) { &first } else { &drawn }, &[]);
    }
    let mut writable = BTreeSet::new();
    wait_for(&format!("outcome of seed {seed}"), TIMEOUT, async || {
        for id in order.into_iter().filter(|id| site.ask(*id, "PUT /v1/kv/probe").0 == 200) {
            let status = site.ask(id, "GET /v1/status").1;
            let status: serde_json::Value = serde_json::from_str(&status).unwrap();
            writable.insert(status["cluster_id"].as_u64().unwrap());
        }
        assert!(writable.len() <= 1, "seed {seed}: two clusters acknowledge writes");
        let mut others = order.into_iter().filter(|id| !first.contains(id));
        (others.all(|id| site.exit_code(id) == Some(65)) && writable.len() == 1).then_some(())
    })
    .await;
    if has_data {
        site.has_key(1).await;
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn random_lists_never_make_two_clusters_that_acknowledge_writes() {
    let seeds = std::env::var("QUORATE_SEEDS").map_or(5, |count| count.parse().unwrap());
    for seed in 0..seeds {
        random_lists(seed).await;
    }
}

/// Nodes 2 and 3 start a cluster without node 1, which has the data and then returns. `status` and
/// `doctor` must report the split first, whichever node is asked.
async fn split_is_reported(mut site: Site, expected: &str) {
    site.bootstrap_without_third([2, 3]);
    site.run(2, "put order 2");
    site.start(1, THREE, &[]);
    let is_split = || site.ask(1, "GET /metrics").1.contains("\nquorate_cluster_split 1\n");
    wait_for("the gauge", TIMEOUT, async || is_split().then_some(())).await;
    // Node 1 sees the others' disks only when they dial it.
    let status = || site.command(1).args(["--endpoints", &site.clients[1], "status"]).output();
    let is_explained = || String::from_utf8(status().unwrap().stdout).unwrap().contains(expected);
    wait_for(expected, TIMEOUT, async || is_explained().then_some(())).await;
    for (id, word) in [(1, "status"), (1, "doctor"), (2, "status"), (2, "doctor")] {
        let output =
            site.command(id).args(["--endpoints", &site.clients[id], word]).output().unwrap();
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(1), "{text}");
        assert!(text.starts_with("TWO CLUSTERS") && text.contains(expected), "{text}");
        assert!(text.contains("quorate recover") && !text.contains("member replace"), "{text}");
    }
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_split_by_a_grown_list_is_reported_on_both_sides() {
    let mut site = Site::with_data(&[1]).await;
    site.kill(1);
    split_is_reported(site, "cluster id").await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow` runs it"]
async fn a_split_by_lost_disks_names_the_directory_to_keep() {
    let mut site = Site::with_data(THREE).await;
    let met = || std::fs::read_to_string(site.path(1, "/peers.toml")).unwrap_or_default();
    wait_for("known disks", TIMEOUT, async || (met().lines().count() == 2).then_some(())).await;
    site.kill(1);
    site.wipe(2);
    site.wipe(3);
    split_is_reported(site, "n1 has data from before this cluster was recreated and has").await;
}

//! A cluster of real `quorate node` processes: start, kill, pause, restart, and wait for
//! conditions with a deadline.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorate_client::{Builder, Client, Security};
use quorate_protocol::wire::client::{Op, Status, Success};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use tempfile::TempDir;

use crate::cli::{Finished, run};
use crate::disk::{Disk, Shim};
use crate::proxy::Net;
use crate::wait::{TIMEOUT, wait_for};

mod data;
mod growing;
mod setup;

pub use data::flip;
pub use setup::{Setup, unique_name};

/// How long a poll waits for a node that may be down or paused.
const QUICK_ANSWER: Duration = Duration::from_millis(500);
/// How long a single question waits for a node that has been started.
const SLOW_ANSWER: Duration = Duration::from_secs(10);

/// A cluster of real processes in a temporary directory. Dropping it kills them.
#[derive(Debug)]
pub struct Cluster {
    /// The name that the configuration was written with.
    pub name: String,
    /// The directory that holds the configuration, the data and the nodes' log output.
    pub dir: TempDir,
    /// The configuration file.
    pub config: PathBuf,
    program: PathBuf,
    open_files: Option<u64>,
    counts_heap: bool,
    /// Each node's own client address, which bypasses any proxy.
    pub addresses: BTreeMap<u64, String>,
    /// The address that each node advertises to clients.
    advertised: BTreeMap<u64, String>,
    children: BTreeMap<u64, Child>,
    net: Option<Net>,
    disks: BTreeMap<u64, Disk>,
    shim: Option<Shim>,
    security: Security,
    /// The token that clients send.
    token: Option<String>,
}

impl Cluster {
    /// Starts a cluster of `size` nodes of `program`, with lines to add to its configuration.
    #[must_use]
    pub fn start(program: &Path, size: u64, more: &str) -> Self {
        Setup::new(program, size).more(more).start()
    }

    /// Starts a cluster whose nodes run the current executable.
    #[must_use]
    pub fn of_this_program(size: u64, more: &str) -> Self {
        let program = std::env::current_exe().expect("this program has a path");
        Self::start(&program, size, more)
    }

    /// Starts a stopped node. Its output is appended to `nID.log`.
    pub fn start_node(&mut self, id: u64) {
        self.start_node_with(id, &self.program.clone());
    }

    /// Starts every node.
    pub fn start_all(&mut self) {
        self.ids().into_iter().for_each(|id| self.start_node(id));
    }

    /// Like [`Self::start_node`], with another binary, whose heap is not counted.
    pub fn start_node_with(&mut self, id: u64, program: &Path) {
        assert!(!self.is_running(id), "node {id} runs already");
        let log = File::options().create(true).append(true).open(self.log_of(id));
        let log = log.expect("the log can be written");
        let mut command = self.node_command(program);
        command.arg("--config").arg(&self.config).args(["node", "--with-parent", "--id"]);
        command.arg(id.to_string());
        if self.counts_heap && program == self.program {
            command = crate::heap::counted(&command, Some(&self.heap_socket(id)));
        }
        if let (Some(shim), Some(disk)) = (&self.shim, self.disks.get(&id)) {
            shim.load_into(&mut command, disk);
        }
        command.stdin(Stdio::null()).stdout(log.try_clone().expect("a second handle"));
        let child = command.stderr(log).spawn().expect("the node can be started");
        self.children.insert(id, child);
    }

    /// The command that starts a node, through a shell if open files are limited. A script file
    /// would not be reliable: a newly written file cannot be executed while a child forked by
    /// another test still holds it open ("text file busy").
    fn node_command(&self, program: &Path) -> Command {
        let Some(count) = self.open_files else {
            return Command::new(program);
        };
        let mut shell = Command::new("sh");
        shell.arg("-c").arg(format!("ulimit -n {count}; exec \"$0\" \"$@\"")).arg(program);
        shell
    }

    /// Runs `quorate --config FILE ARGS..` with this cluster's configuration, until it exits.
    pub fn quorate(&self, args: &[&str]) -> Finished {
        run(self.command(args))
    }

    /// Builds the command that [`Self::quorate`] runs, for a test that adjusts or spawns it.
    #[must_use]
    pub fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("--config").arg(&self.config).args(args).stdin(Stdio::null());
        command.env("XDG_STATE_HOME", self.dir.path().join("state"));
        command
    }

    /// Replaces a text in the configuration, wherever it occurs. Running nodes are not affected.
    pub fn edit_config(&self, old: &str, new: &str) {
        let text = std::fs::read_to_string(&self.config).expect("the configuration is there");
        assert!(text.contains(old), "the configuration lacks {old}");
        std::fs::write(&self.config, text.replace(old, new)).expect("it can be written");
    }

    /// The IDs of all nodes, running or not.
    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        self.addresses.keys().copied().collect()
    }

    /// The ids of all nodes but this one.
    #[must_use]
    pub fn others(&self, id: u64) -> Vec<u64> {
        self.ids().into_iter().filter(|other| *other != id).collect()
    }

    /// The path of a node's log output.
    #[must_use]
    pub fn log_of(&self, id: u64) -> PathBuf {
        self.dir.path().join(format!("n{id}.log"))
    }

    /// All that a node has logged.
    #[must_use]
    pub fn log(&self, id: u64) -> String {
        std::fs::read_to_string(self.log_of(id)).expect("the node was started")
    }

    /// The last `count` lines that a node has logged.
    #[must_use]
    pub fn last_lines(&self, id: u64, count: usize) -> String {
        let log = std::fs::read(self.log_of(id)).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<&str> = log.lines().collect();
        lines
            .iter()
            .skip(lines.len().saturating_sub(count))
            .map(|line| format!("{line}\n"))
            .collect()
    }

    /// A node's process ID.
    #[must_use]
    pub fn pid(&self, id: u64) -> Pid {
        let child = self.children.get(&id).expect("the node runs");
        Pid::from_raw(i32::try_from(child.id()).expect("a pid")).expect("a pid")
    }

    /// Whether a node was started and has not ended.
    pub fn is_running(&mut self, id: u64) -> bool {
        let child = self.children.get_mut(&id);
        child.is_some_and(|child| child.try_wait().expect("a child can be asked").is_none())
    }

    /// Whether a node was started and its exit code has not been collected yet.
    #[must_use]
    pub fn is_started(&self, id: u64) -> bool {
        self.children.contains_key(&id)
    }

    /// Kills a node with SIGKILL and waits for it to exit. Does nothing if it is not running.
    pub fn kill(&mut self, id: u64) {
        if let Some(mut child) = self.children.remove(&id) {
            child.kill().expect("the node can be killed");
            child.wait().expect("the node is gone");
        }
    }

    /// Stops a node with SIGTERM and returns its exit code.
    pub fn stop(&mut self, id: u64) -> Option<i32> {
        self.signal(id, Signal::TERM);
        self.wait(id)
    }

    /// Blocks until a node exits and returns its exit code.
    pub fn wait(&mut self, id: u64) -> Option<i32> {
        let mut child = self.children.remove(&id)?;
        child.wait().expect("the node is gone").code()
    }

    /// A node's exit code, or `None` while it runs. Death by a signal is reported as 128 plus the
    /// signal's number.
    pub fn ended(&mut self, id: u64) -> Option<i32> {
        use std::os::unix::process::ExitStatusExt;
        let child = self.children.get_mut(&id)?;
        let status = child.try_wait().expect("a child can be asked")?;
        self.children.remove(&id);
        Some(status.code().or_else(|| status.signal().map(|number| number + 128)).unwrap_or(-1))
    }

    /// Waits until a node exits and returns its exit code.
    ///
    /// # Panics
    /// If it does not exit in time.
    pub async fn exit_code(&mut self, id: u64, within: Duration) -> i32 {
        wait_for(&format!("end of node {id}"), within, async || self.ended(id)).await
    }

    /// Sends a signal to a node. After SIGSTOP it waits until the node has stopped, because all
    /// threads run on until one of them has handled the signal.
    pub fn signal(&self, id: u64, signal: Signal) {
        kill_process(self.pid(id), signal).expect("the node can be signalled");
        if signal == Signal::STOP {
            let halted = WaitIdOptions::STOPPED | WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            let wait = || waitid(WaitId::Pid(self.pid(id)), halted);
            rustix::io::retry_on_intr(wait).expect("the node is a child");
        }
    }

    /// Pauses a node with SIGSTOP.
    pub fn pause(&self, id: u64) {
        self.signal(id, Signal::STOP);
    }

    /// Resumes a paused node.
    pub fn resume(&self, id: u64) {
        self.signal(id, Signal::CONT);
    }

    /// The proxies between the nodes, and between clients and nodes.
    ///
    /// # Panics
    /// If the cluster was set up without proxies.
    #[must_use]
    pub fn net(&self) -> &Net {
        self.net.as_ref().expect("the cluster was set up with proxies")
    }

    /// Controls the faults injected into a node's system calls.
    ///
    /// # Panics
    /// If the cluster was set up without disk faults.
    #[must_use]
    pub fn disk(&self, id: u64) -> &Disk {
        self.disks.get(&id).expect("the cluster was set up with disk faults")
    }

    /// The advertised client addresses of all nodes.
    #[must_use]
    pub fn endpoints(&self) -> Vec<String> {
        self.advertised.values().cloned().collect()
    }

    /// The advertised client address of one node.
    #[must_use]
    pub fn endpoint(&self, id: u64) -> &str {
        self.advertised.get(&id).expect("a node of the cluster")
    }

    /// Sets the TLS settings for clients created from now on.
    pub fn dial(&mut self, security: Security) {
        self.security = security;
    }

    /// Sets the token for clients created from now on.
    pub fn show(&mut self, token: &str) {
        self.token = Some(token.to_owned());
    }

    fn builder(&self) -> Builder {
        let builder = Client::builder().security(self.security.clone());
        match &self.token {
            Some(token) => builder.token(token),
            None => builder,
        }
    }

    /// A client of the whole cluster.
    pub async fn client(&self) -> Client {
        let builder = self.builder().endpoints(self.endpoints());
        builder.deadline(Duration::from_secs(30)).connect().await.expect("a client within 30 s")
    }

    /// Asks a node for its status, bypassing any proxy.
    pub async fn status(&self, id: u64) -> Option<Status> {
        let time = if self.is_started(id) { SLOW_ANSWER } else { QUICK_ANSWER };
        ask_within(self.builder().endpoint(self.addresses.get(&id)?), time).await
    }

    /// The status of every node that answers.
    pub async fn statuses(&self) -> Vec<Status> {
        self.statuses_of(&self.children.keys().copied().collect::<Vec<_>>()).await
    }

    /// Asks the given nodes for their status concurrently, and omits those that do not answer.
    pub async fn statuses_of(&self, ids: &[u64]) -> Vec<Status> {
        let addresses = ids.iter().filter_map(|id| self.addresses.get(id)).cloned();
        let ask = |address: String| tokio::spawn(ask(self.builder().endpoint(address)));
        let asked: Vec<_> = addresses.map(ask).collect();
        let mut all = Vec::new();
        for answer in asked {
            all.extend(answer.await.expect("a question ends"));
        }
        all
    }

    /// Waits for a leader that a quorum follows.
    pub async fn leader(&self) -> u64 {
        self.leader_of(&self.ids()).await
    }

    /// Like [`Self::leader`], but the leader and its quorum must be among `ids`.
    pub async fn leader_of(&self, ids: &[u64]) -> u64 {
        let found = wait_for("a leader", TIMEOUT, async || {
            let statuses = self.statuses_of(ids).await;
            let leaders = statuses.iter().filter(|status| status.role == "leader");
            let newest = leaders.max_by_key(|status| status.term)?;
            let follow = statuses
                .iter()
                .filter(|status| status.leader.as_ref().is_some_and(|l| l.id.0 == newest.node));
            // A new cluster has its store a moment after its leader, and not every test retries.
            let is_bootstrapping = newest.revision <= 1
                && follow.clone().any(|status| status.has_store == Some(false));
            (!is_bootstrapping && follow.count() * 2 > self.children.len()).then_some(newest.node)
        });
        found.await
    }

    /// Waits until all nodes have applied the same index. Returns that index and the state's hash.
    ///
    /// # Panics
    /// If they make no progress for a minute or take over five, or if their states differ at that index.
    pub async fn settled(&self) -> (u64, String) {
        let began = Instant::now();
        let mut last_change = (began, String::new());
        loop {
            let statuses = self.statuses().await;
            if let Some(state) = self.common_state(&statuses) {
                return state;
            }
            let now = describe(&statuses);
            if now != last_change.1 {
                last_change = (Instant::now(), now);
            }
            let has_time = last_change.0.elapsed() < TIMEOUT && began.elapsed() < TIMEOUT * 5;
            assert!(has_time, "the nodes did not converge:\n{}", last_change.1);
            tokio::time::sleep(Duration::from_millis(30)).await;
        }
    }

    /// The state of all nodes, if they have applied the same index. New nodes agree on index 0 before
    /// their cluster has begun, and that does not count.
    fn common_state(&self, statuses: &[Status]) -> Option<(u64, String)> {
        let first = statuses.first()?.state_hash.clone();
        let all = statuses.len() == self.addresses.len();
        let is_level = statuses.iter().all(|status| status.state_hash.index == first.index);
        if !all || !is_level || first.index == 0 {
            return None;
        }
        for status in statuses {
            assert_eq!(status.state_hash, first, "node {} has another state", status.node);
        }
        Some((first.index, first.hash))
    }

    /// Kills every node, and starts every node again.
    pub fn restart_all(&mut self) {
        for id in self.ids() {
            self.kill(id);
        }
        for id in self.ids() {
            self.start_node(id);
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for id in self.children.keys().copied().collect::<Vec<_>>() {
            self.kill(id);
        }
        if std::thread::panicking() {
            for id in self.ids() {
                eprintln!("--- the end of n{id}.log ---\n{}", self.last_lines(id, 25));
            }
            keep_if_asked(self.dir.path());
        }
    }
}

/// The status of the node at an address, if it answers soon.
pub(crate) async fn ask(builder: Builder) -> Option<Status> {
    ask_within(builder, QUICK_ANSWER).await
}

async fn ask_within(builder: Builder, time: Duration) -> Option<Status> {
    let asking = async {
        let client = builder.pinned(true).deadline(time).connect().await.ok()?;
        match client.call(Op::Status, None).await.ok()? {
            Success::Status(status) => Some(*status),
            _ => None,
        }
    };
    tokio::time::timeout(time + Duration::from_millis(200), asking).await.ok()?
}

/// Formats one line for each node's status.
fn describe(statuses: &[Status]) -> String {
    let line = |status: &Status| {
        let Status { node, role, term, commit_index, applied_index, .. } = status;
        let first = status.first_index;
        let last = status.last_index;
        let snapshot = status.snapshot_index;
        let peers: Vec<String> = status
            .peers
            .iter()
            .map(|peer| format!("{} {} match {}", peer.id, peer.state, peer.match_index))
            .collect();
        format!(
            "node {node}: {role} of term {term}, log ({first} to {last}), snapshot {snapshot}, \
             commit {commit_index}, applied {applied_index}; {}\n",
            peers.join(", ")
        )
    };
    statuses.iter().map(line).collect()
}

/// Copies a failed test's files to the directory in `QUORATE_KEEP`, if that is set.
fn keep_if_asked(dir: &Path) {
    let Some(keep) = std::env::var_os("QUORATE_KEEP") else { return };
    let name = dir.file_name().unwrap_or_default();
    let copied = data::copy_tree(dir, &Path::new(&keep).join(name));
    eprintln!("kept in {}: {copied:?}", Path::new(&keep).join(name).display());
}

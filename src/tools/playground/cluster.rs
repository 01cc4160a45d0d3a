//! The playground's nodes: child processes that are connected through proxies, with their data in a
//! temporary folder.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::fs::File;
use std::hash::{BuildHasher, RandomState};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use quorate_proxy::{Delay, Net, Party, Way};
use quorate_sync::Mutex;
use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;

use super::active_faults::Faults;
use crate::playground::MAX_NODES;
use crate::playground::attach::{dial_file, disk_file};
use crate::{Cause, Error};

/// The offset from client ports to peer ports, as in the default configuration.
const PEERS: u16 = 100;

/// A node's client and peer addresses.
#[derive(Clone, Debug)]
struct Addresses {
    client: String,
    peer: String,
}

/// The nodes and the network between them.
pub(super) struct Cluster {
    /// Declared first, so that the processes are killed before their folder is removed.
    running: BTreeMap<u64, Child>,
    /// The proxies between the nodes.
    net: Net,
    pub(super) faults: Arc<Mutex<Faults>>,
    /// The process of each paused node, and the timer that resumes it.
    pauses: BTreeMap<u64, (Pid, JoinHandle<()>)>,
    /// The addresses of all possible nodes, including those not added yet.
    addresses: BTreeMap<u64, Addresses>,
    /// The current nodes; true for a node that was added later and must join.
    nodes: BTreeMap<u64, bool>,
    dir: TempDir,
}

impl Cluster {
    /// Prepares `size` nodes on the first free ports from `port`, without starting them.
    pub(super) fn set(size: u64, port: u16) -> Result<Self, Error> {
        let dir = tempfile::Builder::new()
            .prefix("quorate-playground-")
            .permissions(PermissionsExt::from_mode(0o700))
            .tempdir()
            .map_err(|error| Error::file("a temporary folder", &error))?;
        let clients = free(port)?;
        let peers = free(port.saturating_add(PEERS))?;
        let addresses: BTreeMap<u64, Addresses> = (1..)
            .zip(clients.into_iter().zip(peers))
            .map(|(id, (client, peer))| (id, Addresses { client, peer }))
            .collect();
        let net = Net::start(1);
        for id in 1..=MAX_NODES {
            let mut text = String::new();
            for (other, to) in addresses.iter().filter(|(other, _)| **other != id) {
                let proxy = net.link(Party::Node(id), Party::Node(*other), &to.peer);
                let _ = writeln!(text, "{other} {proxy}");
            }
            write(&dial_file(dir.path(), id), &text)?;
        }
        let nodes = (1..=size).map(|id| (id, false)).collect();
        let cluster = Self {
            dir,
            net,
            addresses,
            nodes,
            running: BTreeMap::new(),
            faults: Arc::default(),
            pauses: BTreeMap::new(),
        };
        cluster.write_config()?;
        Ok(cluster)
    }

    fn write_config(&self) -> Result<(), Error> {
        let mut text = String::from("[cluster]\nname = \"playground\"\n");
        for (id, Addresses { client, peer }) in &self.addresses {
            if self.nodes.contains_key(id) {
                let _ = write!(
                    text,
                    "\n[[node]]\nid = {id}\nclient = \"{client}\"\npeer = \"{peer}\"\ndata_dir = \"n{id}\"\n"
                );
            }
        }
        text.push_str("\n[storage]\npreallocate_bytes = 1_048_576\n");
        write(&self.dir.path().join("config.toml"), &text)
    }

    /// The folder with the configuration, data and logs.
    pub(super) fn folder(&self) -> &Path {
        self.dir.path()
    }

    /// The ids of the current nodes, running or not.
    pub(super) fn ids(&self) -> Vec<u64> {
        self.nodes.keys().copied().collect()
    }

    /// The client addresses, in the order of the node ids.
    pub(super) fn clients(&self) -> Vec<String> {
        self.nodes.keys().filter_map(|id| Some(self.addresses.get(id)?.client.clone())).collect()
    }

    /// A node's client and peer addresses.
    pub(super) fn addresses(&self, id: u64) -> Option<(String, String)> {
        let Addresses { client, peer } = self.addresses.get(&id)?;
        Some((client.clone(), peer.clone()))
    }

    /// An id that no node has used yet.
    pub(super) fn next_id(&self) -> Option<u64> {
        let last = self.nodes.keys().last().copied().unwrap_or(0);
        let had = |id: &u64| self.dir.path().join(format!("n{id}.log")).exists();
        (last + 1..=MAX_NODES).find(|id| !had(id))
    }

    /// Adds a node with an empty disk. It joins the cluster when it is started.
    pub(super) fn add(&mut self, id: u64) -> Result<(), Error> {
        let _ = std::fs::remove_dir_all(self.dir.path().join(format!("n{id}")));
        self.nodes.insert(id, true);
        self.write_config()
    }

    /// Removes a killed node from the configuration.
    pub(super) fn remove(&mut self, id: u64) -> Result<(), Error> {
        self.nodes.remove(&id);
        self.faults.lock().forget(id);
        self.write_config()
    }

    /// The ids of all nodes except `id`.
    pub(super) fn others(&self, id: u64) -> Vec<u64> {
        self.ids().into_iter().filter(|other| *other != id).collect()
    }

    /// Blocks the traffic in one direction.
    pub(super) fn cut(&self, from: u64, to: u64) {
        self.net.change(Way::nodes(from, to), |rules| rules.cut = true);
        self.faults.lock().cuts.insert((from, to));
    }

    /// Delays the messages that a node sends.
    pub(super) fn delay(&self, id: u64, time: Duration) {
        for other in self.others(id) {
            self.net.change(Way::nodes(id, other), |rules| rules.delay = Delay::Fixed(time));
        }
        self.faults.lock().delays_ms.insert(id, time.as_millis());
    }

    /// Repairs all network and disk faults.
    pub(super) fn heal(&self) -> Result<(), Error> {
        self.net.heal();
        self.faults.lock().cuts.clear();
        self.faults.lock().delays_ms.clear();
        self.ids().into_iter().try_for_each(|id| self.set_disk_fault(id, None))
    }

    /// Repairs all faults, and resumes or starts every node.
    pub(super) fn restore(&mut self) -> Result<(), Error> {
        self.heal()?;
        for id in self.ids() {
            if let Some(pid) = self.cancel_pause(id) {
                let _ = kill_process(pid, Signal::CONT);
            }
            self.start(id)?;
        }
        Ok(())
    }

    /// Sets or clears the fault of a node's disk.
    pub(super) fn set_disk_fault(&self, id: u64, fault: Option<&str>) -> Result<(), Error> {
        match fault {
            Some(fault) => self.faults.lock().disks.insert(id, fault.to_owned()),
            None => self.faults.lock().disks.remove(&id),
        };
        let file = disk_file(self.dir.path(), id);
        match fault {
            Some(fault) => write(&file, fault),
            None if file.exists() => std::fs::remove_file(&file)
                .map_err(|error| Error::file(&file.display().to_string(), &error)),
            None => Ok(()),
        }
    }

    /// Starts a node. Returns false if it was already running.
    pub(super) fn start(&mut self, id: u64) -> Result<bool, Error> {
        if self.runs(id) {
            return Ok(false);
        }
        let path = self.dir.path().join(format!("n{id}.log"));
        let failed = |error| Error::file(&path.display().to_string(), &error);
        let log = File::options().create(true).append(true).open(&path).map_err(failed)?;
        let errors = log.try_clone().map_err(failed)?;
        let program =
            std::env::current_exe().map_err(|error| Error::file("this program", &error))?;
        let mut command = Command::new(program);
        command.arg("--config").arg(self.dir.path().join("config.toml"));
        command.args(["node", "--with-parent", "--id", &id.to_string()]);
        command.env(crate::PARENT_VARIABLE, std::process::id().to_string());
        command.arg("--playground").arg(self.dir.path());
        if self.nodes.get(&id) == Some(&true) {
            let own = self.addresses.get(&id).map(|own| own.client.clone());
            let others = self.clients().into_iter().filter(|other| Some(other) != own.as_ref());
            command.arg("--join").arg(others.collect::<Vec<_>>().join(","));
        }
        command.stdin(Stdio::null()).stdout(log).stderr(errors);
        // In its own process group the node gets no Ctrl-C. This process gets it, and stops the
        // nodes.
        let child = command.process_group(0).kill_on_drop(true).spawn().map_err(|error| {
            Error::new(Cause::Spawn, format!("cannot start node {id}: {error}"))
        })?;
        self.running.insert(id, child);
        self.faults.lock().running.insert(id);
        Ok(true)
    }

    /// Whether a node's process is running.
    pub(super) fn runs(&mut self, id: u64) -> bool {
        let child = self.running.get_mut(&id);
        child.is_some_and(|child| child.try_wait().is_ok_and(|ended| ended.is_none()))
    }

    /// The nodes that exited by themselves since the last call, each with its last log line.
    pub(super) fn ended(&mut self) -> Vec<(u64, String)> {
        let ids: Vec<u64> = self.running.keys().copied().collect();
        let mut ended = Vec::new();
        for id in ids {
            if !self.runs(id) {
                self.take_process(id);
                let log = std::fs::read_to_string(self.dir.path().join(format!("n{id}.log")));
                let line = log.unwrap_or_default().lines().last().unwrap_or_default().to_owned();
                ended.push((id, line));
            }
        }
        ended
    }

    /// Kills a node, as a crash would. Returns whether it was running.
    pub(super) async fn kill(&mut self, id: u64) -> bool {
        let ran = self.runs(id);
        if let Some(mut child) = self.take_process(id) {
            // The process may have exited already.
            let _ = child.kill().await;
        }
        ran
    }

    /// Records that a node no longer runs, and returns its process.
    fn take_process(&mut self, id: u64) -> Option<Child> {
        self.cancel_pause(id);
        self.faults.lock().running.remove(&id);
        self.running.remove(&id)
    }

    /// Stops the timer of a node's pause. Returns the process if it is still frozen.
    fn cancel_pause(&mut self, id: u64) -> Option<Pid> {
        let (pid, timer) = self.pauses.remove(&id)?;
        timer.abort();
        self.faults.lock().paused.remove(&id).then_some(pid)
    }

    /// Freezes a node's process for `time`. Returns whether it was running.
    pub(super) fn pause(&mut self, id: u64, time: Duration) -> bool {
        if !self.runs(id) {
            return false;
        }
        let child = self.running.get(&id).and_then(Child::id);
        let pid = child.and_then(|pid| i32::try_from(pid).ok()).and_then(Pid::from_raw);
        let Some(pid) = pid else { return false };
        // Either signal may fail because the process has exited.
        let _ = kill_process(pid, Signal::STOP);
        self.cancel_pause(id);
        let faults = Arc::clone(&self.faults);
        faults.lock().paused.insert(id);
        let timer = tokio::spawn(async move {
            tokio::time::sleep(time).await;
            let _ = kill_process(pid, Signal::CONT);
            faults.lock().paused.remove(&id);
        });
        self.pauses.insert(id, (pid, timer));
        true
    }

    /// Kills all nodes and removes their files.
    pub(super) async fn clear(mut self) -> Result<(), Error> {
        for id in self.running.keys().copied().collect::<Vec<_>>() {
            self.kill(id).await;
        }
        let folder: PathBuf = self.dir.path().to_owned();
        let removed = self.dir.close();
        removed.map_err(|error| Error::file(&folder.display().to_string(), &error))
    }
}

fn write(path: &Path, text: &str) -> Result<(), Error> {
    std::fs::write(path, text).map_err(|error| Error::file(&path.display().to_string(), &error))
}

/// A random port below the range that the system assigns automatically.
pub(super) fn random_port() -> u16 {
    let chance = RandomState::new().hash_one(0) % 21_000;
    10_000 + u16::try_from(chance).unwrap_or(0)
}

/// Finds a free loopback address for each possible node, starting at port `from`.
fn free(from: u16) -> Result<Vec<String>, Error> {
    let is_free = |port: &u16| TcpListener::bind(("127.0.0.1", *port)).is_ok();
    let count = usize::try_from(MAX_NODES).unwrap_or(usize::MAX);
    let found: Vec<String> = (from..from.saturating_add(PEERS))
        .filter(is_free)
        .map(|port| format!("127.0.0.1:{port}"))
        .take(count)
        .collect();
    if found.len() < count {
        let text = format!("there are too few free ports at or above {from}");
        return Err(Error::new(Cause::NoFreePorts, text));
    }
    Ok(found)
}

//! Builds a test cluster: its size, its configuration, and the faults that can be injected.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::hash::{BuildHasher, RandomState};
use std::path::{Path, PathBuf};

use quorate_client::Security;
use tempfile::TempDir;

use super::Cluster;
use crate::disk::{Disk, Shim};
use crate::ports::free_addresses;
use crate::proxy::{Net, Party};

/// A builder for a [`Cluster`].
#[derive(Clone, Debug)]
pub struct Setup {
    program: PathBuf,
    name: String,
    size: u64,
    more: String,
    proxies: Option<u64>,
    shim: Option<Shim>,
    open_files: Option<u64>,
    counts_heap: bool,
}

/// The addresses of one node.
struct Addresses {
    client: String,
    peer: String,
}

impl Setup {
    /// A cluster of `size` nodes of `program`, without proxies and disk faults.
    #[must_use]
    pub fn new(program: &Path, size: u64) -> Self {
        Self {
            program: program.to_owned(),
            name: unique_name(),
            size,
            more: String::new(),
            proxies: None,
            shim: None,
            open_files: None,
            counts_heap: false,
        }
    }

    /// Replaces the random name, for a cluster that must share its name with another or with a file.
    #[must_use]
    pub fn named(mut self, name: &str) -> Self {
        name.clone_into(&mut self.name);
        self
    }

    /// Appends lines to the configuration. They continue its `[storage]` section.
    #[must_use]
    pub fn more(mut self, lines: &str) -> Self {
        self.more.push_str(lines);
        self
    }

    /// Puts a proxy between each ordered pair of nodes, and one in front of each node for clients.
    /// The seed determines their random choices.
    #[must_use]
    pub fn proxies(mut self, seed: u64) -> Self {
        self.proxies = Some(seed);
        self
    }

    /// Makes the faults of [`Disk`] possible.
    #[must_use]
    pub fn disk_faults(mut self, shim: Shim) -> Self {
        self.shim = Some(shim);
        self
    }

    /// How many files each node may have open (`ulimit -n`).
    #[must_use]
    pub fn open_files(mut self, count: u64) -> Self {
        self.open_files = Some(count);
        self
    }

    /// Runs the nodes so that [`Cluster::heap`] works. Cannot be used with [`Self::open_files`].
    #[must_use]
    pub fn count_heap(mut self) -> Self {
        self.counts_heap = true;
        self
    }

    /// Writes the configuration and starts every node.
    #[must_use]
    pub fn start(self) -> Cluster {
        let mut cluster = self.prepare();
        for id in cluster.ids() {
            cluster.start_node(id);
        }
        cluster
    }

    /// Writes the configuration and starts nothing.
    #[must_use]
    pub fn prepare(self) -> Cluster {
        crate::signals::stop_passing_on_ignored_signals();
        let dir = TempDir::new().expect("a temporary directory");
        let free = free_addresses(2 * self.size);
        let pairs = free.chunks(2).map(|pair| match pair {
            [client, peer] => Addresses { client: client.clone(), peer: peer.clone() },
            _ => unreachable!("an even number of addresses"),
        });
        let nodes: BTreeMap<u64, Addresses> = (1..).zip(pairs).collect();
        let net = self.proxies.map(Net::start);
        let (text, advertised) = self.configuration(&nodes, net.as_ref());
        let config = dir.path().join("config.toml");
        std::fs::write(&config, text).expect("the configuration can be written");
        let mut disks = BTreeMap::new();
        if self.shim.is_some() {
            for id in nodes.keys() {
                let data = dir.path().join(format!("n{id}"));
                disks.insert(*id, Disk::new(&dir.path().join(format!("n{id}.faults")), &data));
            }
        }
        Cluster {
            name: self.name,
            dir,
            config,
            program: self.program,
            open_files: self.open_files,
            counts_heap: self.counts_heap,
            addresses: nodes.into_iter().map(|(id, node)| (id, node.client)).collect(),
            advertised,
            children: BTreeMap::new(),
            net,
            disks,
            shim: self.shim,
            security: Security::Clear,
            token: None,
        }
    }

    fn configuration(
        &self,
        nodes: &BTreeMap<u64, Addresses>,
        net: Option<&Net>,
    ) -> (String, BTreeMap<u64, String>) {
        let mut text = format!("[cluster]\nname = \"{}\"\n", self.name);
        let mut advertised = BTreeMap::new();
        for (id, Addresses { client, peer }) in nodes {
            let _ = write!(
                text,
                "\n[[node]]\nid = {id}\nclient = \"{client}\"\npeer = \"{peer}\"\ndata_dir = \"n{id}\"\n"
            );
            let mut shown = client.clone();
            if let Some(net) = net {
                shown = net.link(Party::Clients, Party::Node(*id), client);
                let _ = writeln!(text, "client_advertise = \"{shown}\"");
                let dial = |(other, node): (&u64, &Addresses)| {
                    let address = net.link(Party::Node(*id), Party::Node(*other), &node.peer);
                    format!("{other} = \"{address}\"")
                };
                let others = nodes.iter().filter(|(other, _)| *other != id);
                let dial: Vec<String> = others.map(dial).collect();
                let _ = writeln!(text, "dial = {{ {} }}", dial.join(", "));
            }
            advertised.insert(*id, shown);
        }
        // Other tests can keep the disk busy for seconds, which must not move the leader.
        if !self.more.contains("[log]") {
            text.push_str("\n[log]\nslow_sync_ms = 60_000\n");
        }
        text.push_str("\n[storage]\npreallocate_bytes = 1_048_576\n");
        // Tests must also run on a nearly full disk. Tests of this limit set it themselves.
        if !self.more.contains("min_free_bytes") {
            text.push_str("min_free_bytes = 0\n");
        }
        text.push_str(&self.more);
        (text, advertised)
    }
}

/// A name that no other cluster has, so that its nodes refuse those of any other test. It has no
/// digits, which a test could mistake for a number that it looks for in an output.
#[must_use]
pub fn unique_name() -> String {
    let random = RandomState::new().hash_one(()).to_le_bytes();
    format!("test-{}", String::from_iter(random.map(|byte| char::from(b'a' + byte % 26))))
}

//! Clusters that grow from one node, or that move to new addresses.

use std::net::TcpStream;
use std::path::Path;

use super::{Cluster, Setup};
use crate::ports::free_addresses;
use crate::wait::wait_until;

impl Cluster {
    /// Starts the first of `size` nodes as a single-node cluster. The others are configured to join
    /// it, but are not started.
    ///
    /// # Panics
    /// When the node does not serve within a minute.
    #[must_use]
    pub fn start_one_of(program: &Path, size: u64, more: &str) -> Self {
        let mut cluster = Setup::new(program, size).more(more).prepare();
        let text = std::fs::read_to_string(&cluster.config).expect("the configuration is there");
        // For the first start, the configuration lists only one member.
        let first = text.find("\n[[node]]\nid = 2").unwrap_or(text.len());
        let end = text.find("\n[storage]").unwrap_or(text.len());
        let alone = format!("{}{}", &text[..first.min(end)], &text[end..]);
        std::fs::write(&cluster.config, alone).expect("the configuration can be written");
        cluster.start_node(1);
        let client = cluster.addresses.get(&1).expect("there is a first node").clone();
        wait_until("the first node", || TcpStream::connect(&client).is_ok());
        let join = format!("[cluster]\njoin = [\"{client}\"]\n");
        let text = text.replacen("[cluster]\n", &join, 1);
        std::fs::write(&cluster.config, text).expect("the configuration can be written");
        cluster
    }

    /// Gives every node new addresses in the configuration. Only for a stopped cluster without
    /// proxies.
    ///
    /// # Panics
    /// When a node runs.
    pub fn move_all(&mut self) {
        assert!(self.ids().into_iter().all(|id| !self.is_running(id)), "a node runs");
        let mut text = std::fs::read_to_string(&self.config).expect("the configuration is there");
        let free = free_addresses(2 * self.addresses.len() as u64);
        for (id, new) in self.ids().into_iter().zip(free.as_chunks::<2>().0) {
            let (peer, client) = self.addresses_of(id);
            for (old, new) in [peer, client].iter().zip(new) {
                text = text.replace(&format!("\"{old}\""), &format!("\"{new}\""));
            }
            let client = new.last().expect("two addresses");
            self.addresses.insert(id, client.clone());
            self.advertised.insert(id, client.clone());
        }
        std::fs::write(&self.config, text).expect("the configuration can be written");
    }

    /// A node's configured peer and client addresses.
    ///
    /// # Panics
    /// If the configuration has no such node.
    #[must_use]
    pub fn addresses_of(&self, id: u64) -> (String, String) {
        let text = std::fs::read_to_string(&self.config).expect("the configuration is there");
        let node = text.split("[[node]]").find(|part| part.starts_with(&format!("\nid = {id}\n")));
        let node = node.expect("the configuration has the node");
        let value = |key: &str| {
            let line = node.lines().find_map(|line| line.strip_prefix(&format!("{key} = \"")));
            line.expect("the node has an address").trim_end_matches('"').to_owned()
        };
        (value("peer"), value("client"))
    }
}

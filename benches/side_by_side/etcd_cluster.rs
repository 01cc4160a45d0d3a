//! Starts the nodes of etcd, or of Quorate with etcd's flags.

use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use quorate_harness::Running;
use tempfile::TempDir;

use crate::delay::relay_to;
use crate::process::{places, spawn};
use crate::stores::Store;

/// The command lines of an etcd cluster.
pub(crate) struct EtcdCluster {
    pub(crate) clients: Vec<String>,
    pub(crate) peers: Vec<String>,
    advertised: Vec<String>,
    directory: TempDir,
    /// Flags that all nodes get.
    pub(crate) more: Vec<String>,
}

impl EtcdCluster {
    /// Up to three nodes, with this round trip between them if one is given.
    pub(crate) fn of(nodes: usize, round_trip: Option<Duration>) -> io::Result<Self> {
        let (addresses, directory) = places(2)?;
        let [clients, peers] = [0, 1].map(|kind| addresses[kind][..nodes].to_vec());
        let advertise =
            |peer: &String| round_trip.map_or(Ok(peer.clone()), |time| relay_to(peer, time));
        let advertised = peers.iter().map(advertise).collect::<io::Result<_>>()?;
        Ok(Self { clients, peers, advertised, directory, more: vec![] })
    }

    pub(crate) fn data_dir(&self, n: usize) -> PathBuf {
        self.directory.path().join(format!("n{n}"))
    }

    pub(crate) fn start(&self, n: usize) -> Running {
        self.start_as(Store::Etcd, n, self.peers.len(), "new")
    }

    /// Starts a node that lists the first `members` nodes.
    pub(crate) fn start_as(&self, store: Store, n: usize, members: usize, state: &str) -> Running {
        let is_etcd = store == Store::Etcd;
        let all = (0..members).zip(&self.advertised).map(|(n, peer)| format!("n{n}=http://{peer}"));
        let client = format!("http://{}", self.clients[n]);
        spawn(
            Command::new(if is_etcd { crate::etcd() } else { crate::quorate() })
                .args((!is_etcd).then_some("etcd"))
                .args(["--name", &format!("n{n}"), "--initial-cluster-state", state, "--data-dir"])
                .arg(self.data_dir(n))
                .args(["--initial-cluster", &all.collect::<Vec<_>>().join(",")])
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &format!("http://{}", self.peers[n])])
                .args(["--initial-advertise-peer-urls", &format!("http://{}", self.advertised[n])])
                .args(&self.more),
        )
    }
}

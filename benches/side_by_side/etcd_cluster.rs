//! Starts the nodes of etcd.

use std::io;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use tempfile::TempDir;

use crate::delay::relay_to;
use crate::process::{Ended, places, spawn};

/// The command lines of an etcd cluster.
pub(crate) struct EtcdCluster {
    pub(crate) clients: Vec<String>,
    peers: Vec<String>,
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

    pub(crate) fn start(&self, n: usize) -> Ended {
        let all = (0..).zip(&self.advertised).map(|(n, peer)| format!("n{n}=http://{peer}"));
        let client = format!("http://{}", self.clients[n]);
        spawn(
            Command::new(crate::etcd())
                .args(["--name", &format!("n{n}"), "--initial-cluster-state", "new", "--data-dir"])
                .arg(self.data_dir(n))
                .args(["--initial-cluster", &all.collect::<Vec<_>>().join(",")])
                .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
                .args(["--listen-peer-urls", &format!("http://{}", self.peers[n])])
                .args(["--initial-advertise-peer-urls", &format!("http://{}", self.advertised[n])])
                .args(&self.more),
        )
    }
}

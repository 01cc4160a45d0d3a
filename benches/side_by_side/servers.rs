//! The server processes under test. They use fresh directories on one disk, and stop when dropped.

use std::any::Any;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use quorate_harness::{Cluster, Running, Setup};
use tempfile::TempDir;

use crate::delay::relay_to;
use crate::etcd_cluster::EtcdCluster;
use crate::process::used;

/// The processes of one store.
pub(crate) struct Servers {
    /// The addresses that receive the load.
    pub(crate) endpoints: Vec<String>,
    /// The address of each process, in the order of `pids`.
    pub(crate) addresses: Vec<String>,
    pub(crate) pids: Vec<u32>,
    /// Dropping this ends the processes, and then removes their directories.
    _processes: Box<dyn Any>,
}

/// The resources that a store's processes have used.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Used {
    pub(crate) cpu_seconds: f64,
    /// The memory of the largest process.
    pub(crate) memory_mib: f64,
}

fn await_port(address: &str) {
    let address: SocketAddr = address.parse().expect("an address");
    let deadline = Instant::now() + Duration::from_secs(20);
    while TcpStream::connect_timeout(&address, Duration::from_millis(200)).is_err() {
        assert!(Instant::now() < deadline, "nothing listens at {address}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

impl Servers {
    pub(crate) async fn quorate(program: &Path, settings: &str) -> Self {
        Self::of_cluster(Cluster::start(program, 3, settings)).await
    }

    /// Starts Quorate with this round trip between its nodes.
    pub(crate) async fn distant_quorate(program: &Path, round_trip: Duration) -> io::Result<Self> {
        let mut cluster = Setup::new(program, 3).prepare();
        for id in cluster.ids() {
            let (peer, _) = cluster.addresses_of(id);
            let line = format!("peer = \"{peer}\"\n");
            let relay = relay_to(&peer, round_trip)?;
            cluster.edit_config(&line, &format!("{line}peer_advertise = \"{relay}\"\n"));
        }
        cluster.start_all();
        Ok(Self::of_cluster(cluster).await)
    }

    async fn of_cluster(cluster: Cluster) -> Self {
        cluster.leader().await;
        let pids = cluster.ids().iter().map(|id| pid_of(&cluster, *id)).collect();
        let endpoints = cluster.endpoints();
        Self { addresses: endpoints.clone(), endpoints, pids, _processes: Box::new(cluster) }
    }

    pub(crate) fn etcd(cluster: EtcdCluster) -> Self {
        let endpoints = cluster.clients.clone();
        let children: Vec<Running> = (0..endpoints.len()).map(|n| cluster.start(n)).collect();
        endpoints.iter().for_each(|address| await_port(address));
        let pids = children.iter().map(|child| child.id()).collect();
        Self {
            addresses: endpoints.clone(),
            endpoints,
            pids,
            _processes: Box::new((children, cluster)),
        }
    }

    /// Wraps another store's processes, after waiting until they all listen.
    pub(crate) fn of(endpoints: Vec<String>, children: Vec<Running>, directory: TempDir) -> Self {
        endpoints.iter().for_each(|address| await_port(address));
        let pids = children.iter().map(|child| child.id()).collect();
        Self {
            addresses: endpoints.clone(),
            endpoints,
            pids,
            _processes: Box::new((children, directory)),
        }
    }

    pub(crate) fn used(&self) -> Used {
        let each: Vec<(f64, f64)> = self.pids.iter().map(|pid| used(*pid)).collect();
        Used {
            cpu_seconds: each.iter().map(|(cpu, _)| cpu).sum(),
            memory_mib: each.iter().map(|(_, memory)| *memory).fold(0.0, f64::max),
        }
    }
}

fn pid_of(cluster: &Cluster, id: u64) -> u32 {
    cluster.pid(id).as_raw_nonzero().get().cast_unsigned()
}

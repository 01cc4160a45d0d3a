//! The server processes under test. They use fresh directories on one disk, and stop when dropped.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use quorate_harness::{Cluster, Setup, bytes_below};
use tempfile::TempDir;

use crate::delay::relay_to;
use crate::etcd_cluster::EtcdCluster;
use crate::process::{Ended, memory_mib, used};

/// The processes of one store.
pub(crate) struct Servers {
    /// The addresses that receive the load.
    pub(crate) endpoints: Vec<String>,
    /// The address of each process, in the order of `pids`.
    pub(crate) addresses: Vec<String>,
    pub(crate) pids: Vec<u32>,
    processes: Processes,
}

enum Processes {
    Quorate(Box<Cluster>),
    Etcd(Vec<Option<Ended>>, EtcdCluster),
    Others { _children: Vec<Ended>, _directory: TempDir },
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
        cluster.ids().into_iter().for_each(|id| cluster.start_node(id));
        Ok(Self::of_cluster(cluster).await)
    }

    /// Wraps the nodes of a cluster that are started, which must be the first ones.
    pub(crate) async fn of_cluster(cluster: Cluster) -> Self {
        let ids: Vec<u64> =
            cluster.ids().into_iter().filter(|id| cluster.is_started(*id)).collect();
        cluster.leader_of(&ids).await;
        let pids = ids.iter().map(|id| pid_of(&cluster, *id)).collect();
        let endpoints: Vec<_> = ids.iter().map(|id| cluster.endpoint(*id).to_owned()).collect();
        let processes = Processes::Quorate(Box::new(cluster));
        Self { addresses: endpoints.clone(), endpoints, pids, processes }
    }

    pub(crate) fn etcd(cluster: EtcdCluster) -> Self {
        let endpoints = cluster.clients.clone();
        let children: Vec<Ended> = (0..endpoints.len()).map(|n| cluster.start(n)).collect();
        endpoints.iter().for_each(|address| await_port(address));
        let pids = children.iter().map(|child| child.0.id()).collect();
        let processes = Processes::Etcd(children.into_iter().map(Some).collect(), cluster);
        Self { addresses: endpoints.clone(), endpoints, pids, processes }
    }

    /// Quorate's cluster; `None` for another store.
    pub(crate) fn cluster(&mut self) -> Option<&mut Cluster> {
        if let Processes::Quorate(cluster) = &mut self.processes { Some(cluster) } else { None }
    }

    /// Kills the node at this position.
    pub(crate) fn kill(&mut self, n: usize) {
        match &mut self.processes {
            Processes::Quorate(cluster) => cluster.kill(n as u64 + 1),
            Processes::Etcd(children, _) => children[n] = None,
            Processes::Others { .. } => unreachable!("only Quorate and etcd are restarted"),
        }
    }

    /// Starts a node that was killed, and returns its process ID.
    pub(crate) fn start_again(&mut self, n: usize) -> u32 {
        self.pids[n] = match &mut self.processes {
            Processes::Quorate(cluster) => {
                cluster.start_node(n as u64 + 1);
                pid_of(cluster, n as u64 + 1)
            }
            Processes::Etcd(children, cluster) => children[n].insert(cluster.start(n)).0.id(),
            Processes::Others { .. } => unreachable!("only Quorate and etcd are restarted"),
        };
        self.pids[n]
    }

    /// The size of the first node's data directory.
    pub(crate) fn disk_bytes(&self) -> u64 {
        match &self.processes {
            Processes::Quorate(cluster) => cluster.disk_bytes(1),
            Processes::Etcd(_, cluster) => bytes_below(&cluster.data_dir(0)),
            Processes::Others { .. } => unreachable!("only Quorate's and etcd's are measured"),
        }
    }

    /// The most memory that a node has had since the last call, in MiB; see proc_pid_clear_refs(5).
    pub(crate) fn take_peak_mib(&self) -> f64 {
        let peak = |pid: &u32| {
            let peak = memory_mib(*pid, "VmHWM:");
            std::fs::write(format!("/proc/{pid}/clear_refs"), "5").expect("the peak can be reset");
            peak
        };
        self.pids.iter().map(peak).fold(0.0, f64::max)
    }

    /// Waits until the nodes have used less than a tenth of a core for two seconds.
    pub(crate) async fn await_idle(&self) {
        loop {
            let before = self.used().cpu_seconds;
            tokio::time::sleep(Duration::from_secs(2)).await;
            if self.used().cpu_seconds - before < 0.2 {
                return;
            }
        }
    }

    /// Wraps another store's processes, after waiting until they all listen.
    pub(crate) fn of(endpoints: Vec<String>, children: Vec<Ended>, directory: TempDir) -> Self {
        endpoints.iter().for_each(|address| await_port(address));
        let pids = children.iter().map(|child| child.0.id()).collect();
        let processes = Processes::Others { _children: children, _directory: directory };
        Self { addresses: endpoints.clone(), endpoints, pids, processes }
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

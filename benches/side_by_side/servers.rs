//! The server processes under test. They use fresh directories on one disk, and stop when dropped.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use quorate_harness::{Cluster, Setup};
use tempfile::TempDir;

use crate::delay::relay_to;
use crate::wire::Gateway;

/// The processes of one store.
pub(crate) struct Servers {
    /// The addresses that receive the load.
    pub(crate) endpoints: Vec<String>,
    /// The address of each process, in the order of `pids`.
    addresses: Vec<String>,
    pids: Vec<u32>,
    _processes: Processes,
}

enum Processes {
    Quorate { _cluster: Box<Cluster> },
    Others { _children: Vec<Ended>, _directory: TempDir },
}

/// A process that is ended when this is dropped.
pub(crate) struct Ended(Child);

impl Drop for Ended {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// The resources that a store's processes have used.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Used {
    pub(crate) cpu_seconds: f64,
    /// The memory of the largest process.
    pub(crate) memory_mib: f64,
}

pub(crate) fn spawn(command: &mut Command) -> Ended {
    let quiet = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    Ended(quiet.spawn().unwrap_or_else(|error| panic!("{command:?}: {error}")))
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

    async fn of_cluster(cluster: Cluster) -> Self {
        cluster.leader().await;
        let pid = |id: u64| u32::try_from(cluster.pid(id).as_raw_nonzero().get()).unwrap_or(0);
        let pids = cluster.ids().into_iter().map(pid).collect();
        let endpoints = cluster.endpoints();
        let processes = Processes::Quorate { _cluster: Box::new(cluster) };
        Self { addresses: endpoints.clone(), endpoints, pids, _processes: processes }
    }

    /// Wraps another store's processes, after waiting until they all listen.
    pub(crate) fn of(endpoints: Vec<String>, children: Vec<Ended>, directory: TempDir) -> Self {
        endpoints.iter().for_each(|address| await_port(address));
        let pids = children.iter().map(|child| child.0.id()).collect();
        let processes = Processes::Others { _children: children, _directory: directory };
        Self { addresses: endpoints.clone(), endpoints, pids, _processes: processes }
    }

    /// Directs the load to the node that leads now, and returns its process ID. The store must
    /// serve etcd's API.
    pub(crate) async fn choose_leader(&mut self) -> io::Result<u32> {
        let leader = Gateway::leader(&self.addresses).await?;
        self.endpoints = vec![self.addresses[leader].clone()];
        Ok(self.pids[leader])
    }

    /// Directs the load to a node that does not lead.
    pub(crate) async fn choose_follower(&mut self) -> io::Result<()> {
        let leader = Gateway::leader(&self.addresses).await?;
        self.endpoints = vec![self.addresses[(leader + 1) % self.addresses.len()].clone()];
        Ok(())
    }

    pub(crate) fn used(&self) -> Used {
        let each: Vec<(f64, f64)> = self.pids.iter().map(|pid| used(*pid)).collect();
        Used {
            cpu_seconds: each.iter().map(|(cpu, _)| cpu).sum(),
            memory_mib: each.iter().map(|(_, memory)| *memory).fold(0.0, f64::max),
        }
    }
}

/// Seconds of processor time and MiB of memory of a process.
pub(crate) fn used(pid: u32) -> (f64, f64) {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).expect("it runs");
    let rest = stat.rsplit_once(')').map(|(_, rest)| rest).unwrap_or_default();
    let field = |place: usize| -> f64 {
        rest.split_whitespace().nth(place).and_then(|field| field.parse().ok()).unwrap_or(0.0)
    };
    // Linux reports time in ticks of 10 ms and memory in pages of 4 KiB.
    ((field(11) + field(12)) / 100.0, field(21) * 4_096.0 / f64::from(1 << 20))
}

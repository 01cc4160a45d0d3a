//! Runs a plan on a node of 256 MiB, and measures what it costs and what the node charges.
//!
//! * **Memory.** The cost is the rise of the process's peak, from `/proc`. The charge is the rise of the
//!   peak of the parts that the node's metrics name. For held calls, what remains at rest counts too.
//! * **Work.** The cost is the CPU time that the node spends while one small put of another client
//!   waits. That does not grow when the machine is busy. Nothing excuses it, so it has no charge.
//!
//! Every case has enough calls to harm a node, but is cut short unless its ratio rises.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use prost::Message;
use quorate_etcd::messages::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RequestOp, Session,
    TxnRequest,
};
use quorate_harness::grpc::{Grpc, PUT, entry};
use quorate_harness::{TIMEOUT, free_addresses};
use rustix::process::{Pid, Resource, Rlimit, Signal, kill_process, prlimit};
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::clients::{Clients, Target};
use crate::plan::{Family, LEASES, Plan};
use crate::sweep::{Store, Way};

const MIB: u64 = 1 << 20;
/// The node is told that it has this much, and is killed if it uses more.
const MEMORY_BYTES: u64 = 256 * MIB;
/// What any case may cost beyond its charge: a node plans this much for its log and a checkpoint.
const FREE_BYTES: u64 = 50 * MIB;
/// A case ends at this ratio, which leaves no doubt.
const MOST_RATIO: f64 = 3.0;
/// A step ends after this many puts in a row during which nothing else has happened.
const QUIET_ROUNDS: usize = 3;
const PAUSE: Duration = Duration::from_millis(15);

#[derive(Clone, Default)]
pub(crate) struct Cost {
    bytes: u64,
    charged_bytes: u64,
    /// The most work during one put.
    wait_ms: u64,
    free_wait_ms: u64,
    work_ms: u64,
    has_died: bool,
    answer: String,
}

impl Cost {
    /// The cost beyond the charge, divided by what is free.
    pub(crate) fn ratio(&self) -> f64 {
        if self.has_died { f64::INFINITY } else { self.memory_ratio().max(self.work_ratio()) }
    }

    pub(crate) fn measure(&self) -> &'static str {
        if self.memory_ratio() < self.work_ratio() { "work" } else { "memory" }
    }

    /// The allocator may add a quarter to what is charged.
    fn memory_ratio(&self) -> f64 {
        self.bytes.saturating_sub(self.charged_bytes * 5 / 4) as f64 / FREE_BYTES as f64
    }

    fn work_ratio(&self) -> f64 {
        self.wait_ms as f64 / self.free_wait_ms.max(1) as f64
    }

    fn deserves_more_time(&self) -> bool {
        let most_ms = self.free_wait_ms as f64 * (0.25 + 2.0 * self.ratio());
        self.ratio() < MOST_RATIO && (self.work_ms as f64) < most_ms
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { wait_ms, work_ms, answer, .. } = self;
        let (cost, charge) = (self.bytes / MIB, self.charged_bytes / MIB);
        let end = if self.has_died { "the node DIED; " } else { "" };
        write!(f, "ratio {:.1}; {end}took {cost} MiB, charged {charge}; ", self.ratio())?;
        write!(f, "a put waited for {wait_ms} of {work_ms} ms of work; answer: {answer}")
    }
}

/// Starts nodes. It keeps a node for the next case if that has the same store, and the node is as before.
pub(crate) struct Rig {
    binary: PathBuf,
    node: Option<Node>,
    /// The client's and the peers' address.
    addresses: Vec<String>,
    /// Belongs to this process, and nobody listens on it.
    pub(crate) spare_address: String,
    /// How long a put may wait: half as long as this build needs, on this machine, to start with many keys.
    pub(crate) free_wait_ms: u64,
}

impl Rig {
    pub(crate) async fn new(binary: PathBuf) -> Self {
        let mut addresses = free_addresses(3);
        let spare_address = addresses.remove(2);
        let mut rig = Self { binary, node: None, addresses, spare_address, free_wait_ms: 0 };
        rig.free_wait_ms = Node::start(&rig, Store::ManyKeys).await.process.work_ms() / 2;
        rig
    }

    pub(crate) fn stop_node(&mut self) {
        self.node = None;
    }

    pub(crate) async fn measure(&mut self, plan: &Plan) -> Cost {
        let kept = self.node.take().filter(|node| node.store == plan.store);
        let node = match kept {
            Some(node) => node,
            None => Node::start(self, plan.store).await,
        };
        let cost = node.measure(plan).await;
        if !cost.has_died && timeout(TIMEOUT / 10, node.is_as_new()).await == Ok(true) {
            self.node = Some(node);
        }
        cost
    }
}

struct Node {
    process: Process,
    target: Target,
    /// The modest client.
    client: Grpc,
    store: Store,
    /// The memory and the data, right after the store was filled.
    first_bytes: (u64, u64),
    free_wait_ms: u64,
}

/// What a node says about its memory.
#[derive(Clone, Copy, Default)]
struct Charge {
    /// With the history.
    data_bytes: u64,
    /// For streams, requests and replies.
    held_bytes: u64,
    all_bytes: u64,
}

/// The figures of a running case.
#[derive(Default)]
struct Gauges {
    peak_charge: AtomicU64,
    held_bytes: AtomicU64,
    wait_ms: AtomicU64,
    /// The node's CPU time when the current put was sent, or 0.
    put_since_ms: AtomicU64,
}

impl Node {
    async fn start(rig: &Rig, store: Store) -> Self {
        let (process, address) = (Process::start(rig), rig.addresses[0].as_str());
        let began = Instant::now();
        while get(address, "/readyz").await.is_none() {
            assert!(began.elapsed() < 4 * TIMEOUT, "the node did not start: {}", process.log());
            sleep(PAUSE).await;
        }
        let client = Grpc::at(address).await;
        let opened = async {
            let open = || client.start("/quorate.Session/Open", &()).only::<Session>();
            loop {
                match open().await {
                    Ok(session) => break session.id,
                    Err(_) => sleep(PAUSE).await,
                }
            }
        };
        let session = timeout(4 * TIMEOUT, opened).await.expect("a session");
        let address = address.parse().expect("an address");
        let target = Target { address, store: status(address, "store").await, session };
        let mut node = Self {
            process,
            target,
            client,
            store,
            first_bytes: (0, 0),
            free_wait_ms: rig.free_wait_ms,
        };
        let grants = (1..).take(LEASES).map(|id| LeaseGrantRequest { ttl: 3_600, id });
        join_all(grants.map(|it| node.call("/etcdserverpb.Lease/LeaseGrant", it))).await;
        node.fill().await;
        node.settle(&[], &Gauges::default()).await;
        node.first_bytes =
            (node.process.bytes(), node.charge().await.unwrap_or_default().data_bytes);
        node
    }

    async fn call(&self, path: &str, request: impl Message) -> bool {
        let Ok(mut call) = self.client.try_start(path, &request) else { return false };
        call.message().await.is_ok()
    }

    /// Writes the store's keys, until the node refuses.
    async fn fill(&self) {
        for family in Family::all_of(self.store) {
            let put = |index: usize| {
                let (key, value) =
                    (family.key(index).into(), vec![b'v'; family.value_bytes].into());
                let lease = family.lease(index).try_into().expect("a small number");
                let request_put = Some(PutRequest { key, value, lease, ..Default::default() });
                RequestOp { request_put, ..Default::default() }
            };
            let batch = ((1 << 20) / (family.name_bytes + family.value_bytes)).clamp(1, 128);
            for first in (0..family.keys).step_by(batch) {
                let success = (first..family.keys).take(batch).map(put).collect();
                let request = TxnRequest { success, ..Default::default() };
                if !self.call("/etcdserverpb.KV/Txn", request).await {
                    return;
                }
            }
        }
    }

    async fn charge(&self) -> Option<Charge> {
        let metrics = get(&self.target.address.to_string(), "/metrics").await?;
        let (_, parts) = metrics.split_once("\nquorate_memory_part_bytes")?;
        let mut charge = Charge::default();
        for line in parts.lines().take_while(|line| line.contains("{part=")) {
            let (part, bytes) = line.split_once('"')?.1.split_once("\"} ")?;
            let bytes: u64 = bytes.trim_end_matches(".0").parse().ok()?;
            match part {
                // Nobody is charged for the first, and the second is the kernel's memory.
                "other" | "sockets" => continue,
                "data" | "history" => charge.data_bytes += bytes,
                "connections" => {}
                _ => charge.held_bytes += bytes,
            }
            charge.all_bytes += bytes;
        }
        Some(charge)
    }

    async fn measure(&self, plan: &Plan) -> Cost {
        let clients: Vec<_> =
            plan.steps.iter().map(|step| Clients::of(step, self.target)).collect();
        let (gauges, mut tasks) = (Gauges::default(), JoinSet::new());
        let charged_bytes = self.charge().await.unwrap_or_default().all_bytes;
        let (bytes, began_ms) = (self.process.bytes(), self.process.work_ms());
        self.process.watch.peak_bytes.store(bytes, Relaxed);
        let cost_so_far = || Cost {
            bytes: self.process.watch.peak_bytes.load(Relaxed).saturating_sub(bytes),
            charged_bytes: gauges.peak_charge.load(Relaxed).saturating_sub(charged_bytes),
            wait_ms: self.longest_wait_ms(&gauges),
            free_wait_ms: self.free_wait_ms,
            work_ms: self.process.work_ms().saturating_sub(began_ms),
            has_died: self.process.bytes() == 0,
            answer: clients[0].answer.lock().clone(),
        };
        let steps = async {
            for step in &clients {
                step.start(&mut tasks);
                self.settle(&clients, &gauges).await;
            }
        };
        let is_charge_known = tokio::select! {
            () = steps => true,
            () = self.scrape(&gauges) => false,
            () = async { while cost_so_far().deserves_more_time() { sleep(PAUSE).await; } } => true,
            () = sleep(TIMEOUT / 2) => true,
        };
        let mut cost = cost_so_far();
        // A busy node answers late, so the last charge may be older than the peak.
        if let Ok(Some(last)) = timeout(TIMEOUT / 2, self.charge()).await {
            cost.charged_bytes =
                cost.charged_bytes.max(last.all_bytes.saturating_sub(charged_bytes));
        }
        // A turnover takes long, and shows nothing if no call is open.
        let is_open = gauges.held_bytes.load(Relaxed) > 8 << 10
            || clients.iter().any(|it| it.have_stopped_reading());
        if !is_charge_known {
            cost.bytes = 0;
        } else if plan.way == Way::Held && is_open && cost.ratio() < 1.0 {
            let kept = self.uncharged_after_turnover(bytes.saturating_sub(charged_bytes));
            (cost.bytes, cost.charged_bytes) = (timeout(TIMEOUT, kept).await.unwrap_or(0), 0);
        }
        cost.has_died = self.process.bytes() == 0;
        tasks.shutdown().await;
        cost
    }

    /// Follows the charge. It returns only if the metrics are refused, as after a call has required tokens.
    async fn scrape(&self, gauges: &Gauges) {
        let mut refusals = 0;
        while refusals < 20 {
            refusals += 1;
            if let Some(charge) = self.charge().await {
                gauges.peak_charge.fetch_max(charge.all_bytes, Relaxed);
                gauges.held_bytes.store(charge.held_bytes, Relaxed);
                refusals = 0;
            }
            sleep(2 * PAUSE).await;
        }
    }

    /// Deletes the store and its history, and writes it again. Returns how much more memory than `before`
    /// has no charge, if that stays too much after a checkpoint has had the time to let go of the deleted keys.
    async fn uncharged_after_turnover(&self, before: u64) -> u64 {
        let all = DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: false };
        self.call("/etcdserverpb.KV/DeleteRange", all).await;
        self.call(PUT, entry("modest", 1)).await;
        let revision = status(self.target.address, "revision").await.cast_signed();
        self.call("/etcdserverpb.KV/Compact", CompactionRequest { revision, ..Default::default() })
            .await;
        self.fill().await;
        let mut bytes = 0;
        for _ in 0..100 {
            self.call(PUT, entry("modest", 1)).await;
            let Some(charge) = self.charge().await else { return 0 };
            bytes = self.process.bytes().saturating_sub(before + charge.all_bytes);
            if bytes < FREE_BYTES {
                return 0;
            }
            sleep(2 * PAUSE).await;
        }
        bytes
    }

    /// Makes small puts until nothing else happens. They are the clock, so a slow node gets more time.
    async fn settle(&self, clients: &[Arc<Clients>], gauges: &Gauges) {
        let (mut quiet_rounds, mut before) = (0, None);
        loop {
            sleep(PAUSE).await;
            if quiet_rounds >= QUIET_ROUNDS && !self.process.has_work() {
                return;
            }
            gauges.put_since_ms.store(self.process.work_ms(), Relaxed);
            self.call(PUT, entry("modest", 1)).await;
            gauges.wait_ms.store(self.longest_wait_ms(gauges), Relaxed);
            gauges.put_since_ms.store(0, Relaxed);
            let now = Some((
                clients.iter().map(|it| it.progress.load(Relaxed)).sum::<usize>(),
                self.process.watch.peak_bytes.load(Relaxed) / MIB,
                gauges.held_bytes.load(Relaxed) >> 14,
            ));
            quiet_rounds = if now == before { quiet_rounds + 1 } else { 0 };
            before = now;
        }
    }

    fn longest_wait_ms(&self, gauges: &Gauges) -> u64 {
        let current_ms = match gauges.put_since_ms.load(Relaxed) {
            0 => 0,
            since_ms => self.process.work_ms().saturating_sub(since_ms),
        };
        gauges.wait_ms.load(Relaxed).max(current_ms)
    }

    /// Waits until the node has let go of the calls, and compares it with what it was.
    async fn is_as_new(&self) -> bool {
        let (bytes, data_bytes) = self.first_bytes;
        while self.call(PUT, entry("modest", 1)).await
            && let Some(charge) = self.charge().await
            && charge.data_bytes.abs_diff(data_bytes) < MIB
        {
            if charge.held_bytes < MIB {
                return self.process.bytes() < bytes + FREE_BYTES / 2;
            }
            sleep(PAUSE).await;
        }
        false
    }
}

/// A number of the node's status, or 0.
async fn status(address: SocketAddr, field: &str) -> u64 {
    let status = get(&address.to_string(), "/v1/status").await.unwrap_or_default();
    let status: serde_json::Value = serde_json::from_str(&status).unwrap_or_default();
    status[field].as_u64().unwrap_or(0)
}

/// The body of a successful answer.
async fn get(address: &str, path: &str) -> Option<String> {
    let (mut socket, mut answer) = (TcpStream::connect(address).await.ok()?, String::new());
    let request = format!("GET {path} HTTP/1.0\r\nhost: {address}\r\n\r\n");
    socket.write_all(request.as_bytes()).await.ok()?;
    socket.read_to_string(&mut answer).await.ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    (head.split(' ').nth(1) == Some("200")).then(|| body.to_owned())
}

/// A node's process, with limits on its memory and its time. Dropping it kills it.
struct Process {
    child: Child,
    watch: Arc<Watch>,
    watcher: Option<JoinHandle<()>>,
    folder: TempDir,
}

#[derive(Default)]
struct Watch {
    peak_bytes: AtomicU64,
    has_ended: AtomicBool,
}

impl Process {
    fn start(rig: &Rig) -> Self {
        let folder = TempDir::new().expect("a temporary folder");
        let config = format!(
            "cluster.name = 'search'\nruntime.memory_bytes = {MEMORY_BYTES}\nruntime.threads = 2\n\
             limits.key_bytes = 65536\n[[node]]\nid = 1\nclient = '{}'\npeer = '{}'\ndata_dir = 'n1'\n",
            rig.addresses[0], rig.addresses[1]
        );
        std::fs::write(folder.path().join("config.toml"), config).expect("the folder is writable");
        let child = Command::new(rig.binary.canonicalize().expect("the binary exists"))
            .args(["node", "--id", "1", "--with-parent", "--config", "config.toml"])
            .current_dir(&folder)
            // The allocator returns free pages at once, so that resident memory is the heap.
            .env("MIMALLOC_PURGE_DELAY", "0")
            .stdout(Stdio::null())
            .stderr(std::fs::File::create(folder.path().join("log")).expect("a file"))
            .spawn()
            .expect("the binary runs");
        let pid = Pid::from_child(&child);
        // These hold even if the watcher does not get to run. The allocator reserves 1 GiB at its start.
        for (resource, most) in [(Resource::Data, 2_560 * MIB), (Resource::Cpu, 600)] {
            let limit = Rlimit { current: Some(most), maximum: Some(most) };
            prlimit(Some(pid), resource, limit).expect("a lower limit");
        }
        let watch = Arc::new(Watch::default());
        let (shared, id) = (Arc::clone(&watch), child.id());
        let watcher = std::thread::spawn(move || {
            while !shared.has_ended.load(Relaxed) {
                if shared.peak_bytes.fetch_max(anonymous_bytes(id), Relaxed) > MEMORY_BYTES {
                    _ = kill_process(pid, Signal::KILL);
                }
                std::thread::sleep(Duration::from_millis(6));
            }
        });
        Self { child, watch, watcher: Some(watcher), folder }
    }

    /// The resident memory without mapped files, or 0 once the process has ended.
    fn bytes(&self) -> u64 {
        anonymous_bytes(self.child.id())
    }

    /// The CPU time: `utime` and `stime` in proc(5).
    fn work_ms(&self) -> u64 {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id()));
        let stat = stat.expect("the process is not reaped yet");
        let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let ticks: u64 = fields.skip(11).take(2).filter_map(|it| it.parse::<u64>().ok()).sum();
        ticks * 1_000 / rustix::param::clock_ticks_per_second()
    }

    /// Whether a thread runs, or waits for a CPU or the disk: `state` in proc(5).
    fn has_work(&self) -> bool {
        let threads = std::fs::read_dir(format!("/proc/{}/task", self.child.id()));
        threads.into_iter().flatten().flatten().any(|thread| {
            let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
            stat.contains(") R ") || stat.contains(") D ")
        })
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("log")).unwrap_or_default()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The watcher must end while the id still belongs to this process.
        self.watch.has_ended.store(true, Relaxed);
        drop(self.watcher.take().map(JoinHandle::join));
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

fn anonymous_bytes(pid: u32) -> u64 {
    let statm = std::fs::read_to_string(format!("/proc/{pid}/statm")).unwrap_or_default();
    let pages: Vec<u64> = statm.split(' ').filter_map(|it| it.parse().ok()).collect();
    let [_, resident, shared, ..] = pages[..] else { return 0 };
    resident.saturating_sub(shared) * rustix::param::page_size() as u64
}

//! Runs a plan on a node of 256 MiB, and measures what it costs and what the node charges.
//!
//! * **Memory.** The cost is the rise of the process's peak, from `/proc`. The charge is the rise of the
//!   peak of the parts that the node's metrics name.
//! * **Work.** The cost is the processor time that the node spends while one small put of another client
//!   waits. That does not grow when the machine is busy. Nothing excuses it, so it has no charge.

use std::fmt;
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
    DeleteRangeRequest, LeaseGrantRequest, PutRequest, RequestOp, Session, TxnRequest,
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
use crate::plan::{Family, LEASES, Plan, Turnover};

const MIB: u64 = 1 << 20;
/// The node is told that it has this much, and is killed if it uses more.
const MEMORY_BYTES: u64 = 256 * MIB;
/// What any case may cost beyond its charge: a node plans 16 MiB for its log.
const FREE_BYTES: u64 = 16 * MIB;
const FREE_WAIT_MS: u64 = 500;
/// A case ends once the node has worked this long for it.
const MOST_WORK_MS: u64 = 5_000;
/// A step ends after this many puts in a row during which nothing else has happened.
const QUIET_ROUNDS: usize = 3;
const PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Default)]
pub(crate) struct Cost {
    bytes: u64,
    charged_bytes: u64,
    /// The most work during one put.
    wait_ms: u64,
    work_ms: u64,
    has_died: bool,
    answer: String,
}

impl Cost {
    /// The cost, divided by the charge and by what is free.
    pub(crate) fn ratio(&self) -> f64 {
        self.ratio_with(1.0)
    }

    /// The ratio with less for free, which shows the same fault in a small case.
    pub(crate) fn promise(&self) -> f64 {
        self.ratio_with(0.25)
    }

    fn ratio_with(&self, free: f64) -> f64 {
        let memory = self.bytes as f64 / (self.charged_bytes as f64 + free * FREE_BYTES as f64);
        let work = self.wait_ms as f64 / (free * FREE_WAIT_MS as f64);
        if self.has_died { f64::INFINITY } else { memory.max(work) }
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
}

impl Rig {
    pub(crate) fn new(binary: PathBuf) -> Self {
        let mut addresses = free_addresses(3);
        let spare_address = addresses.remove(2);
        Self { binary, node: None, addresses, spare_address }
    }

    pub(crate) fn stop_node(&mut self) {
        self.node = None;
    }

    pub(crate) async fn measure(&mut self, plan: &Plan) -> Cost {
        let kept = self.node.take().filter(|node| node.store == plan.store);
        let node = match kept {
            Some(node) => node,
            None => Node::start(Process::start(self), &self.addresses[0], &plan.store).await,
        };
        let (cost, has_settled) = node.measure(plan).await;
        if has_settled && timeout(TIMEOUT, node.is_as_new()).await == Ok(true) {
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
    store: Vec<Family>,
    /// The memory and the data, right after the store was filled.
    first_bytes: (u64, u64),
}

/// What a node says about its memory.
#[derive(Clone, Copy, Default)]
struct Charge {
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
    /// The node's processor time when the current put was sent, or 0.
    put_since_ms: AtomicU64,
}

impl Node {
    async fn start(process: Process, address: &str, store: &[Family]) -> Self {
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
        let status = get(address, "/v1/status").await.expect("the status");
        let status: serde_json::Value = serde_json::from_str(&status).expect("JSON");
        let address = address.parse().expect("an address");
        let target = Target { address, store: status["store"].as_u64().unwrap_or(0), session };
        let mut node = Self { process, target, client, store: store.to_vec(), first_bytes: (0, 0) };
        let grants = (1..).take(LEASES).map(|id| LeaseGrantRequest { ttl: 3_600, id });
        join_all(grants.map(|it| node.call("/etcdserverpb.Lease/LeaseGrant", it))).await;
        node.fill(0).await;
        node.settle(&[], &Gauges::default()).await;
        node.first_bytes =
            (node.process.bytes(), node.charge().await.unwrap_or_default().data_bytes);
        node
    }

    async fn call(&self, path: &str, request: impl Message) -> bool {
        let Ok(mut call) = self.client.try_start(path, &request) else { return false };
        call.message().await.is_ok()
    }

    /// Writes the store's keys, with other names for each `generation`, until the node refuses.
    async fn fill(&self, generation: usize) {
        for family in &self.store {
            let family = Family { number: family.number + 10 * generation, ..*family };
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
                "data" => charge.data_bytes = bytes,
                "history" | "connections" => {}
                _ => charge.held_bytes += bytes,
            }
            charge.all_bytes += bytes;
        }
        Some(charge)
    }

    /// Returns the cost, and whether the node came to rest.
    async fn measure(&self, plan: &Plan) -> (Cost, bool) {
        let clients: Vec<_> =
            plan.steps.iter().map(|step| Clients::of(step, self.target)).collect();
        let (gauges, mut tasks) = (Gauges::default(), JoinSet::new());
        let charged_bytes = self.charge().await.expect("the metrics").all_bytes;
        let (bytes, began_ms) = (self.process.bytes(), self.process.work_ms());
        self.process.watch.peak_bytes.store(bytes, Relaxed);
        let steps = async {
            for (index, step) in plan.steps.iter().enumerate() {
                clients[index].start(&mut tasks);
                self.settle(&clients, &gauges).await;
                // A turnover takes long, and shows nothing if no call is open.
                let is_open = step.distrusts_node || gauges.held_bytes.load(Relaxed) > 8 << 10;
                if step.then != Turnover::Nothing && is_open {
                    self.turn_over(step.then, index + 1).await;
                    self.settle(&clients, &gauges).await;
                }
            }
        };
        let is_running =
            || self.process.bytes() > 0 && self.process.work_ms() < began_ms + MOST_WORK_MS;
        let (mut is_known, scrapes) = (true, self.scrape(&gauges));
        let has_settled = tokio::select! {
            () = steps => true,
            () = scrapes => { is_known = false; false }
            () = async { while is_running() { sleep(PAUSE).await; } } => false,
            () = sleep(TIMEOUT / 2) => false,
        };
        self.end_wait(&gauges);
        let peak_bytes = self.process.watch.peak_bytes.load(Relaxed);
        let cost = Cost {
            bytes: if is_known { peak_bytes.saturating_sub(bytes) } else { 0 },
            charged_bytes: gauges.peak_charge.load(Relaxed).saturating_sub(charged_bytes),
            wait_ms: gauges.wait_ms.load(Relaxed),
            work_ms: self.process.work_ms().saturating_sub(began_ms),
            has_died: peak_bytes > MEMORY_BYTES || self.process.bytes() == 0,
            answer: clients[0].answer.lock().clone(),
        };
        tasks.shutdown().await;
        (cost, has_settled)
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
            sleep(PAUSE).await;
        }
    }

    async fn turn_over(&self, turnover: Turnover, generation: usize) {
        if turnover == Turnover::NewValues {
            return self.fill(0).await;
        }
        let all = DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: false };
        self.call("/etcdserverpb.KV/DeleteRange", all).await;
        self.fill(generation).await;
    }

    /// Makes small puts until nothing else happens. They are the clock, so a slow node gets more time.
    async fn settle(&self, clients: &[Arc<Clients>], gauges: &Gauges) {
        let (mut quiet_rounds, mut before) = (0, None);
        while quiet_rounds < QUIET_ROUNDS {
            sleep(PAUSE).await;
            gauges.put_since_ms.store(self.process.work_ms(), Relaxed);
            self.call(PUT, entry("modest", 1)).await;
            self.end_wait(gauges);
            let now = Some((
                clients.iter().map(|it| it.progress.load(Relaxed)).sum::<usize>(),
                self.process.watch.peak_bytes.load(Relaxed) / MIB,
                gauges.held_bytes.load(Relaxed) >> 14,
            ));
            quiet_rounds = if now == before { quiet_rounds + 1 } else { 0 };
            before = now;
        }
    }

    fn end_wait(&self, gauges: &Gauges) {
        if let since_ms @ 1.. = gauges.put_since_ms.swap(0, Relaxed) {
            gauges.wait_ms.fetch_max(self.process.work_ms().saturating_sub(since_ms), Relaxed);
        }
    }

    async fn is_as_new(&self) -> bool {
        let (bytes, data_bytes) = self.first_bytes;
        let is_as_before =
            |it: Charge| it.data_bytes.abs_diff(data_bytes) < MIB && it.held_bytes < MIB;
        self.call(PUT, entry("modest", 1)).await
            && self.charge().await.is_some_and(is_as_before)
            && self.process.bytes() < bytes + FREE_BYTES
    }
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
                std::thread::sleep(Duration::from_millis(3));
            }
        });
        Self { child, watch, watcher: Some(watcher), folder }
    }

    /// The resident memory without mapped files, or 0 once the process has ended.
    fn bytes(&self) -> u64 {
        anonymous_bytes(self.child.id())
    }

    /// The processor time: `utime` and `stime` in proc(5).
    fn work_ms(&self) -> u64 {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", self.child.id()));
        let stat = stat.expect("the process is not reaped yet");
        let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let ticks: u64 = fields.skip(11).take(2).filter_map(|it| it.parse::<u64>().ok()).sum();
        ticks * 1_000 / rustix::param::clock_ticks_per_second()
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

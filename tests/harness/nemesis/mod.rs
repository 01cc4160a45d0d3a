//! Runs a fault plan: starts and ends each fault on schedule, and checks that nodes exit only
//! because of injected faults.
//!
//! Faults overlap as planned, with two exceptions. A node gets only one process or disk fault at a
//! time, and such a fault is postponed while it would leave less than a quorum. Link, clock and
//! client faults have no such limit, so the quorum is still lost now and then.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use quorate_client::Client;
use quorate_raft::Random;
use quorate_sim::plan::Power;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use crate::cluster::{Cluster, ask};
use crate::plan::{Any, Plan};
use crate::proxy::{Rules, Way};
use power_cut::PowerCut;

mod begin;
mod links;
mod power_cut;

/// How long to wait for a node that is expected to exit.
const EXIT_TIME: Duration = Duration::from_secs(30);

/// How long to postpone a fault that cannot start yet.
const PUT_OFF: Duration = Duration::from_millis(100);

/// How long a node that ended by itself stays down.
const DOWN: Duration = Duration::from_millis(300);

/// The length of one run-and-pause cycle of a slow node.
const SLICE: Duration = Duration::from_millis(20);

/// The exit codes of a node whose disk fails or is full.
const DISK_CODES: [i32; 2] = [74, 75];

/// The report of a finished plan.
#[derive(Clone, Debug, Default)]
pub struct Happened {
    /// How many faults of each kind.
    pub kinds: BTreeMap<&'static str, u64>,
    /// The nodes that lost power, each with a moment at which it was down.
    pub power_cuts: Vec<(u64, std::time::Instant)>,
    /// How many unsynced writes to files were lost.
    pub undone_writes: usize,
    /// Unexpected events, each of which fails the test.
    pub failures: Vec<String>,
}

impl Happened {
    /// How many faults there were.
    #[must_use]
    pub fn faults(&self) -> u64 {
        self.kinds.values().sum()
    }
}

/// A scheduled action.
#[derive(Debug)]
enum Step {
    Begin(Any),
    Kill(u64, Power),
    /// Stops the syncs of the nodes that are about to lose power.
    StopSyncs(PowerCut),
    CutPower(PowerCut),
    /// Starts a former leader once another node leads, or at the deadline.
    StartAsFollower(u64, Instant),
    Start(u64),
    Resume(u64),
    /// Pauses or resumes a slow node.
    Slice {
        node: u64,
        factor: u64,
        until: Instant,
    },
    /// Clears a node's disk faults.
    HealDisk(u64),
    /// Ends a link fault.
    EndLinks(u64),
    /// Makes a node available for the next fault.
    Free(u64),
}

/// A node that is expected to exit.
#[derive(Debug)]
struct Awaited {
    code: i32,
    by: Instant,
    undo: Undo,
}

/// How to repair a node before restarting it.
#[derive(Clone, Debug)]
enum Undo {
    /// No repair is needed. The node restarts after the given milliseconds.
    Start(u64),
    PutBack(PathBuf),
    Swap(u64),
}

/// Injects the faults of a plan into a cluster.
#[derive(Debug)]
pub struct Nemesis<'a> {
    cluster: &'a mut Cluster,
    random: Random,
    steps: BTreeMap<(Instant, u64), Step>,
    next: u64,
    /// The active link faults.
    links: BTreeMap<u64, Vec<(Way, Rules)>>,
    /// The nodes with an active process or disk fault.
    busy: BTreeSet<u64>,
    awaited: BTreeMap<u64, Awaited>,
    /// For each node, how many disk failures have already been used to explain an exit.
    excused: BTreeMap<u64, i64>,
    happened: Happened,
    leader: Arc<AtomicU64>,
    watcher: JoinHandle<()>,
}

impl<'a> Nemesis<'a> {
    /// Creates a nemesis. The cluster must be set up with proxies and disk faults. `leader` is the
    /// last known one.
    #[must_use]
    pub fn new(cluster: &'a mut Cluster, seed: u64, leader: u64) -> Self {
        cluster.ids().into_iter().for_each(|id| cluster.disk(id).track_writes());
        let leader = Arc::new(AtomicU64::new(leader));
        let addresses = cluster.addresses.values().cloned().collect();
        let watcher = tokio::spawn(watch_leader(addresses, Arc::clone(&leader)));
        Self {
            cluster,
            random: Random::new(seed),
            steps: BTreeMap::new(),
            next: 0,
            links: BTreeMap::new(),
            busy: BTreeSet::new(),
            awaited: BTreeMap::new(),
            excused: BTreeMap::new(),
            happened: Happened::default(),
            leader,
            watcher,
        }
    }

    /// Runs a plan, then clears all faults and starts every node.
    pub async fn run(mut self, plan: &Plan) -> Happened {
        self.spread(plan.distance_ms);
        let started = Instant::now();
        for (at_ms, fault) in plan.in_order() {
            self.at(started + Duration::from_millis(at_ms), Step::Begin(fault));
        }
        while let Some(((at, _), _)) = self.steps.first_key_value() {
            let now = Instant::now();
            if *at > now {
                let at = *at;
                sleep_until(at.min(now + SLICE)).await;
            } else if let Some((_, step)) = self.steps.pop_first() {
                self.take(step);
            }
            self.reap();
        }
        self.settle().await
    }

    /// Clears all faults and starts every stopped node.
    async fn settle(mut self) -> Happened {
        self.links.clear();
        self.cluster.net().heal();
        for id in self.cluster.ids() {
            self.cluster.disk(id).heal();
        }
        while !self.awaited.is_empty() || !self.steps.is_empty() || self.is_any_down() {
            self.reap();
            if let Some(entry) = self.steps.first_entry()
                && entry.key().0 <= Instant::now()
            {
                let step = entry.remove();
                self.take(step);
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        self.watcher.abort();
        self.happened
    }

    fn is_any_down(&mut self) -> bool {
        let ids = self.cluster.ids();
        ids.into_iter().any(|id| !self.cluster.is_started(id))
    }

    fn at(&mut self, at: Instant, step: Step) {
        self.next += 1;
        self.steps.insert((at, self.next), step);
    }

    fn after(&mut self, time: Duration, step: Step) {
        self.at(Instant::now() + time, step);
    }

    fn take(&mut self, step: Step) {
        match step {
            Step::Begin(fault) => {
                let kind = fault.kind();
                match self.begin(&fault) {
                    Some(()) => *self.happened.kinds.entry(kind).or_default() += 1,
                    None => self.after(PUT_OFF, Step::Begin(fault)),
                }
            }
            Step::Kill(node, power) => self.kill(node, power),
            Step::StopSyncs(cut) => self.stop_syncs(cut),
            Step::CutPower(cut) => self.cut_power(&cut),
            Step::StartAsFollower(node, by) => self.start_as_follower(node, by),
            Step::Start(node) => {
                if !self.cluster.is_started(node) {
                    self.cluster.start_node(node);
                }
            }
            Step::Resume(node) if self.cluster.is_running(node) => self.cluster.resume(node),
            Step::Resume(_) => {}
            Step::Slice { node, factor, until } => self.slice(node, factor, until),
            Step::HealDisk(node) => {
                let disk = self.cluster.disk(node);
                disk.stall(false);
                disk.delay_us(0);
                disk.space(None);
            }
            Step::EndLinks(number) => {
                self.links.remove(&number);
                self.apply_links();
            }
            Step::Free(node) => {
                self.busy.remove(&node);
            }
        }
    }

    /// Lets a slow node run for only `1 / factor` of the time.
    fn slice(&mut self, node: u64, factor: u64, until: Instant) {
        if !self.cluster.is_running(node) {
            return;
        }
        self.cluster.resume(node);
        if Instant::now() >= until {
            return;
        }
        // Each slice starts with the pause. The node then runs until the next slice.
        let stand = SLICE.mul_f64(1.0 - 1.0 / f64::from(u32::try_from(factor).unwrap_or(1).max(1)));
        self.cluster.pause(node);
        self.after(stand, Step::Resume(node));
        self.after(SLICE, Step::Slice { node, factor, until });
    }

    /// Finds nodes that have exited, and checks that a fault explains each exit.
    fn reap(&mut self) {
        for id in self.cluster.ids() {
            if let Some(code) = self.cluster.ended(id) {
                self.judge_end(id, code);
            } else if let Some(awaited) = self.awaited.get(&id)
                && Instant::now() > awaited.by
            {
                let sentence = format!("node {id} should have ended with {}", awaited.code);
                self.happened.failures.push(sentence);
                self.cluster.kill(id);
                self.undo(id);
            }
        }
    }

    fn judge_end(&mut self, id: u64, code: i32) {
        if let Some(awaited) = self.awaited.get(&id) {
            if awaited.code != code {
                let lines = self.cluster.last_lines(id, 5);
                let wanted = awaited.code;
                let sentence =
                    format!("node {id} ended with {code} instead of {wanted}; it said:\n{lines}");
                self.happened.failures.push(sentence);
            }
            return self.undo(id);
        }
        let done = self.cluster.disk(id).done();
        let failed = done.syncs_failed + done.writes_failed + done.writes_full;
        let excused = self.excused.insert(id, failed).unwrap_or(0);
        if failed == excused || !DISK_CODES.contains(&code) {
            let lines = self.cluster.last_lines(id, 8);
            let sentence = format!("node {id} ended with {code} for no reason; it said:\n{lines}");
            self.happened.failures.push(sentence);
        }
        self.after(DOWN, Step::Start(id));
    }

    /// Repairs and restarts a node that exited as expected.
    fn undo(&mut self, id: u64) {
        let Some(awaited) = self.awaited.remove(&id) else { return };
        let mut pause = Duration::ZERO;
        match awaited.undo {
            Undo::Start(down_ms) => pause = Duration::from_millis(down_ms),
            Undo::PutBack(aside) => self.cluster.put_back(id, &aside),
            // Swap the directories back only after both nodes have exited.
            Undo::Swap(other) if self.awaited.contains_key(&other) => return,
            Undo::Swap(other) => {
                self.cluster.swap(id, other);
                self.after(Duration::ZERO, Step::Start(other));
                self.after(Duration::from_secs(1), Step::Free(other));
            }
        }
        self.after(pause, Step::Start(id));
        self.after(pause + Duration::from_secs(1), Step::Free(id));
    }
}

/// Tracks the current leader until the task is aborted.
async fn watch_leader(addresses: Vec<String>, leader: Arc<AtomicU64>) {
    loop {
        let ask = |one: &String| tokio::spawn(ask(Client::builder().endpoint(one)));
        let asked: Vec<_> = addresses.iter().map(ask).collect();
        let mut newest = (0, 0);
        for answer in asked {
            if let Ok(Some(status)) = answer.await
                && status.role == "leader"
            {
                newest = newest.max((status.term, status.node));
            }
        }
        if newest.1 > 0 {
            leader.store(newest.1, Ordering::Relaxed);
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

//! Helpers for the MIT 6.5840 test scenarios. They do to real processes what the course's
//! test harness does to goroutines, but need no minimum speed.
//!
//! A node that is *cut* cannot reach other nodes, but clients can still reach it. This lets a
//! client talk to a deposed leader. Each command is a `put` to a new key.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use quorate_client::{Client, Error, Pending};
use quorate_protocol::wire::client::{Get, Op, Put, Success};
use quorate_raft::Random;
use tokio::time::{Instant, sleep};

use crate::cluster::{Cluster, Setup};
use crate::proxy::{Party, Rules, Way};
use crate::{TIMEOUT, wait_for};

/// The election timeout of [`Lab::steady`].
pub const STEADY_TIMEOUT: Duration = Duration::from_secs(3);

/// How long to wait before retrying an agreement.
const TRY_TIME: Duration = Duration::from_secs(2);

/// Whether `QUORATE_MIT=full` is set, which runs the tests at the course's full length.
#[must_use]
pub fn is_full() -> bool {
    std::env::var("QUORATE_MIT").is_ok_and(|text| text == "full")
}

/// Returns `full` if `QUORATE_MIT=full` is set, and `short` otherwise.
#[must_use]
pub fn length(full: u64, short: u64) -> u64 {
    if is_full() { full } else { short }
}

/// A cluster under test.
#[derive(Debug)]
pub struct Lab {
    /// The nodes.
    pub cluster: Cluster,
    /// The source of random choices.
    pub random: Random,
    cut: BTreeSet<u64>,
    clients: BTreeMap<u64, Client>,
    commands: u64,
    /// How long a command may take.
    try_time: Duration,
    /// Commands that were acknowledged.
    acked: BTreeSet<u64>,
}

impl Lab {
    /// Starts a cluster of `size` nodes.
    #[must_use]
    pub fn start(program: &Path, size: u64, more: &str) -> Self {
        let cluster = Setup::new(program, size).proxies(size).more(more).start();
        // A first start waits for all nodes, so the scenario's faults must come after it.
        let has_begun = |id| {
            let log = std::fs::read_to_string(cluster.log_of(id)).unwrap_or_default();
            log.contains("the listed nodes agree")
        };
        crate::wait_until("first start", || size == 1 || (1..=size).all(has_begun));
        Self {
            cluster,
            random: Random::new(size),
            cut: BTreeSet::new(),
            clients: BTreeMap::new(),
            commands: 0,
            try_time: TRY_TIME,
            acked: BTreeSet::new(),
        }
    }

    /// Starts a cluster for a scenario that counts terms, entries or messages. A stall of the
    /// machine causes no election there, and no command is given up.
    #[must_use]
    pub fn steady(program: &Path, size: u64) -> Self {
        let more = format!("[raft]\nelection_timeout_ms = {}\n", STEADY_TIMEOUT.as_millis());
        Self { try_time: TIMEOUT, ..Self::start(program, size, &more) }
    }

    /// Applies rules to every link between nodes that is not cut.
    pub fn network(&self, rules: &Rules) {
        let ids = self.cluster.ids();
        for (a, b) in ids.iter().flat_map(|a| ids.iter().map(move |b| (*a, *b))) {
            let cut = self.cut.contains(&a) || self.cut.contains(&b);
            self.cluster.net().set(Way::nodes(a, b), Rules { cut, ..rules.clone() });
        }
    }

    /// Applies rules to the links between clients and nodes.
    pub fn client_network(&self, rules: &Rules) {
        for id in self.cluster.ids() {
            let way = Way::new(Party::Clients, Party::Node(id));
            self.cluster.net().set(way, rules.clone());
            self.cluster.net().set(way.back(), rules.clone());
        }
    }

    /// Cuts a node off from all others.
    pub fn cut(&mut self, id: u64) {
        self.cut.insert(id);
        self.apply_cuts();
    }

    /// Connects a node with all others that are not cut off.
    pub fn connect(&mut self, id: u64) {
        self.cut.remove(&id);
        self.apply_cuts();
    }

    /// Connects every node.
    pub fn connect_all(&mut self) {
        self.cut.clear();
        self.apply_cuts();
    }

    fn apply_cuts(&self) {
        let ids = self.cluster.ids();
        for (a, b) in ids.iter().flat_map(|a| ids.iter().map(move |b| (*a, *b))) {
            let cut = self.cut.contains(&a) || self.cut.contains(&b);
            self.cluster.net().change(Way::nodes(a, b), |rules| rules.cut = cut);
        }
    }

    /// Whether a node is cut off.
    #[must_use]
    pub fn is_cut(&self, id: u64) -> bool {
        self.cut.contains(&id)
    }

    /// The nodes that run and are not cut off.
    pub fn connected(&mut self) -> Vec<u64> {
        let ids = self.cluster.ids().into_iter();
        ids.filter(|id| !self.cut.contains(id) && self.cluster.is_running(*id)).collect()
    }

    /// All nodes but one.
    #[must_use]
    pub fn others(&self, id: u64) -> Vec<u64> {
        self.cluster.ids().into_iter().filter(|other| *other != id).collect()
    }

    /// Kills a node with SIGKILL.
    pub fn crash(&mut self, id: u64) {
        self.cluster.kill(id);
        self.clients.remove(&id);
    }

    /// Restarts a killed node and connects it.
    pub fn revive(&mut self, id: u64) {
        if !self.cluster.is_started(id) {
            self.cluster.start_node(id);
        }
        self.connect(id);
    }

    /// Returns the newest leader among the connected nodes, and its term. Fails if a term has two
    /// leaders, or if none is elected.
    pub async fn check_one_leader(&mut self) -> (u64, u64) {
        let connected = self.connected();
        // The course's pause, in which a deposed leader hears of its successor.
        sleep(Duration::from_millis(450 + self.random.below(100))).await;
        wait_for("leader", TIMEOUT, async || self.leader_now(&connected).await).await
    }

    /// The newest leader among `ids` and its term, without waiting for one.
    pub async fn leader_now(&self, ids: &[u64]) -> Option<(u64, u64)> {
        let mut leaders: BTreeMap<u64, u64> = BTreeMap::new();
        for status in self.cluster.statuses_of(ids).await {
            if status.role == "leader" {
                let before = leaders.insert(status.term, status.node);
                assert_eq!(before, None, "two leaders of term {}", status.term);
            }
        }
        leaders.pop_last().map(|(term, node)| (node, term))
    }

    /// Asserts that no connected node is the leader.
    pub async fn check_no_leader(&mut self) {
        let connected = self.connected();
        let leader = self.leader_now(&connected).await;
        assert_eq!(leader, None, "a leader without a quorum");
    }

    /// Waits until the connected nodes agree on a term, and returns it.
    pub async fn check_terms(&mut self) -> u64 {
        let connected = self.connected();
        wait_for("common term", TIMEOUT, async || {
            let statuses = self.cluster.statuses_of(&connected).await;
            let term = statuses.first()?.term;
            let agreeing = statuses.iter().filter(|status| status.term == term);
            (agreeing.count() == connected.len()).then_some(term)
        })
        .await
    }

    /// Sends a command to one node, leader or not, and returns the command's number.
    pub fn offer(&mut self, id: u64) -> (u64, Pending) {
        self.offer_of(id, 0)
    }

    /// Like [`Lab::offer`], with a value of `bytes` bytes.
    pub fn offer_of(&mut self, id: u64, bytes: usize) -> (u64, Pending) {
        self.commands += 1;
        let number = self.commands;
        let value = format!("{number}{}", "x".repeat(bytes)).into();
        let put = Put { key: key(number).into(), value, ..Put::default() };
        let address = self.cluster.addresses.get(&id).expect("a node of the cluster").clone();
        let client = self.clients.entry(id).or_insert_with(|| {
            let builder = Client::builder().endpoint(address).pinned(true);
            builder.deadline(self.try_time).start().expect("there is an endpoint")
        });
        (number, client.submit(Op::Put(put), None))
    }

    /// Records a command's outcome. Returns its index if it was acknowledged.
    pub fn note(&mut self, number: u64, ended: &Result<Success, Error>) -> Option<u64> {
        let Ok(Success::Put { index, .. }) = ended else { return None };
        self.acked.insert(number);
        Some(*index)
    }

    /// Reaches one agreement: a connected node accepts a new command, and at least `expected`
    /// nodes apply it. Returns its index.
    pub async fn one(&mut self, expected: usize) -> u64 {
        self.one_of(expected, 0).await
    }

    /// Like [`Lab::one`], with a value of `bytes` bytes.
    pub async fn one_of(&mut self, expected: usize, bytes: usize) -> u64 {
        let by = Instant::now() + TIMEOUT;
        while Instant::now() < by {
            for id in self.connected() {
                let (number, pending) = self.offer_of(id, bytes);
                let ended = pending.await;
                let Some(index) = self.note(number, &ended) else { continue };
                if self.applied_by(index, expected, self.try_time).await {
                    return index;
                }
            }
            sleep(Duration::from_millis(50)).await;
        }
        panic!("no agreement of {expected} within {TIMEOUT:?}");
    }

    /// Whether `expected` nodes apply an index in time.
    pub async fn applied_by(&self, index: u64, expected: usize, within: Duration) -> bool {
        let by = Instant::now() + within;
        let mut pause = Duration::from_millis(20);
        while Instant::now() < by {
            if self.applied(index).await >= expected {
                return true;
            }
            sleep(pause).await;
            pause = (2 * pause).min(Duration::from_millis(160));
        }
        false
    }

    /// How many nodes have applied an index.
    pub async fn applied(&self, index: u64) -> usize {
        let statuses = self.cluster.statuses().await;
        statuses.iter().filter(|status| status.applied_index >= index).count()
    }

    /// A command offered to a leader without a quorum must not be acknowledged in two seconds.
    pub async fn never(&mut self, id: u64) {
        let commit = self.commit_of(id).await;
        let (number, pending) = self.offer(id);
        let ended = pending.await;
        assert_eq!(self.note(number, &ended), None, "acknowledged without a quorum");
        assert_eq!(self.commit_of(id).await, commit, "committed without a quorum");
    }

    async fn commit_of(&self, id: u64) -> u64 {
        wait_for("a status", TIMEOUT, async || self.cluster.status(id).await).await.commit_index
    }

    /// Ends a test: starts and connects all nodes, then checks that they have the same state and
    /// every acknowledged command.
    pub async fn finish(mut self) {
        for id in self.cluster.ids() {
            self.revive(id);
        }
        self.cluster.net().heal();
        self.cluster.leader().await;
        let client = self.cluster.client().await;
        self.cluster.settled().await;
        let read = |number: &u64| {
            let get = Get { key: key(*number).into(), ..Get::default() };
            (*number, client.submit(Op::Get(get), None))
        };
        let reads: Vec<(u64, Pending)> = self.acked.iter().map(read).collect();
        for (number, pending) in reads {
            let Ok(Success::Get { entry: Some(entry), .. }) = pending.await else {
                panic!("command {number} was acknowledged and is lost");
            };
            let value = String::from_utf8_lossy(&entry.value).into_owned();
            assert_eq!(value.trim_end_matches('x'), number.to_string());
            assert_eq!(entry.version, 1, "command {number} was executed more than once");
        }
    }
}

fn key(number: u64) -> String {
    format!("command/{number}")
}

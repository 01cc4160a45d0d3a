//! Who uses this node, and for what: the figures of `quorate top`.
//!
//! ```text
//! accept ──── bytes ──────────┐
//! gateway ─── requests, waits ┼─► Meter ─► ClientStats ─► Top, merged with the other nodes'
//! watchers ── watches ────────┘   for each for each
//!                                 socket   thread
//! ```
//!
//! Requests and bytes are counted exactly, and keys are sampled. Rates cover the current period and
//! the one before it. A closed connection is added to the others of its host, token and program, so
//! a program that connects for each request is seen too.
//!
//! Nothing is stored, and only `connection_owner` and `memory_shedding` decide how a client is served.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use quorate_protocol::types::Moment;
use quorate_state::kv::ReadOp;
use quorate_sync::{Mutex, Published};

use crate::applied_state::SharedState;
use crate::budget::ConnectionSlots;
use crate::node_status::NodeStatus;
use crate::runtime::tasks;

mod access_pattern;
mod close_connection;
mod cluster_report;
mod connection_owner;
mod counters;
mod group_by_program;
mod hot_keys;
mod memory_report;
pub(crate) mod memory_shedding;
mod meter;
mod node_report;
mod printable;
mod ranking;
mod report;
mod request_summary;
mod samples;
#[cfg(test)]
mod tests;
mod watch_count;

use counters::{Identity, Slow, Tally};
pub use meter::Meter;
pub use report::{
    AccessPattern, Busy, ClientRow, Holder, MemoryRow, Order, Question, Rates, Scope, SlowRow, Top,
    Who,
};
pub(crate) use request_summary::Activity;
pub(crate) use watch_count::WatchCount;

/// How long a period lasts.
const PERIOD: Duration = Duration::from_secs(5);
/// How long a slow request is remembered.
const SLOW_TIME: Duration = Duration::from_secs(60);
/// The most slow requests that a thread keeps of one period.
const SLOW_PER_PERIOD: usize = 10;
/// The most groups of closed connections on a thread. All further connections share one extra
/// group.
const GROUPS: usize = 256;
/// How many meters start their new period in one step, before the task yields to the thread's
/// clients.
const METERS_PER_TURN: usize = 64;

/// The client connections of one thread, with access to those of the node's other threads.
#[derive(Clone)]
pub struct ClientStats {
    own: Arc<Register>,
    all: Arc<Published<Vec<Arc<Register>>>>,
}

/// The connections of one thread. Other threads lock it only to make a report.
struct Register {
    node_status: Arc<NodeStatus>,
    state: Arc<SharedState>,
    connections: Gauge,
    slots: Arc<ConnectionSlots>,
    entries: Mutex<Entries>,
}

struct Entries {
    open: HashMap<SocketAddr, Weak<Meter>>,
    closed: BTreeMap<Identity, Tally>,
    /// The slowest requests of the finished periods.
    slow: Vec<Slow>,
    /// When the previous and the current period began.
    began: [Moment; 2],
}

impl ClientStats {
    /// Creates the statistics of a node's first thread. `connections` is the gauge of open connections.
    pub(crate) fn new(
        node_status: &Arc<NodeStatus>,
        state: &Arc<SharedState>,
        connections: &Gauge,
        slots: &Arc<ConnectionSlots>,
    ) -> Self {
        Self { own: Register::new(node_status, state, connections, slots), all: Arc::default() }
    }

    /// Starts the statistics of the calling thread, which serves clients.
    pub(crate) fn for_this_thread(&self) -> Self {
        let own = Register::new(
            &self.own.node_status,
            &self.own.state,
            &self.own.connections,
            &self.own.slots,
        );
        self.all.update(|all| all.push(Arc::clone(&own)));
        tasks::spawn(Arc::clone(&own).keep_time());
        Self { own, all: Arc::clone(&self.all) }
    }

    /// Begins to measure a connection that this thread has accepted.
    #[must_use]
    pub fn accept(&self, from: SocketAddr) -> Arc<Meter> {
        let meter = Arc::new(Meter::new(from, Arc::clone(&self.own)));
        self.own.entries.lock().open.insert(from, Arc::downgrade(&meter));
        meter
    }

    /// The meter of this thread's connection from an address.
    #[must_use]
    pub fn meter(&self, from: Option<SocketAddr>) -> Option<Arc<Meter>> {
        self.own.entries.lock().open.get(&from?)?.upgrade()
    }

    /// Closes the connection from an address, on any thread. Returns whether such a connection
    /// exists in `scope`. The caller has checked the rights.
    pub async fn close(&self, address: String, scope: Scope) -> bool {
        let registers = self.registers();
        let close = move || {
            let meters = registers.iter().flat_map(|register| register.meters());
            let mut named = meters.filter(|meter| meter.address() == address && meter.is_in(scope));
            let Some(meter) = named.next() else { return false };
            meter.close();
            true
        };
        // The caller may be Raft's thread, which must not wait for the locks of client threads.
        tasks::spawn_blocking(close).await.unwrap_or(false)
    }

    fn registers(&self) -> Vec<Arc<Register>> {
        self.all.copy()
    }
}

impl Register {
    fn new(
        node_status: &Arc<NodeStatus>,
        state: &Arc<SharedState>,
        connections: &Gauge,
        slots: &Arc<ConnectionSlots>,
    ) -> Arc<Self> {
        let began = [node_status.clock.now(); 2];
        let entries =
            Entries { open: HashMap::new(), closed: BTreeMap::new(), slow: Vec::new(), began };
        let connections = connections.clone();
        Arc::new(Self {
            node_status: Arc::clone(node_status),
            state: Arc::clone(state),
            connections,
            slots: Arc::clone(slots),
            entries: Mutex::new(entries),
        })
    }

    /// The open connections. Dropping a meter locks `entries`, so never drop one under that lock.
    fn meters(&self) -> Vec<Arc<Meter>> {
        self.entries.lock().open.values().filter_map(Weak::upgrade).collect()
    }

    /// Takes over what a closed connection has counted.
    fn depart(&self, from: SocketAddr, tally: Tally) {
        let mut entries = self.entries.lock();
        // A new connection may have the address already.
        if entries.open.get(&from).is_some_and(|meter| meter.strong_count() == 0) {
            entries.open.remove(&from);
        }
        if tally.is_idle() {
            return;
        }
        let has_room = entries.closed.len() < GROUPS || entries.closed.contains_key(&tally.who);
        let who = if has_room { tally.who.clone() } else { Identity::others() };
        entries.closed.entry(who).or_insert_with_key(|who| Tally::of(who.clone())).add(tally);
    }

    async fn keep_time(self: Arc<Self>) {
        loop {
            tokio::time::sleep(PERIOD).await;
            let mut slow = self.end_period_of_closed();
            for meters in self.meters().chunks(METERS_PER_TURN) {
                for meter in meters {
                    slow.extend(meter.end_period());
                    meter.forget_leases(|lease| !self.has_lease(lease));
                }
                tokio::task::yield_now().await;
            }
            self.remember(slow);
        }
    }

    /// Begins a new period. Returns the slowest request of each group of closed connections.
    fn end_period_of_closed(&self) -> Vec<Slow> {
        let mut entries = self.entries.lock();
        entries.began = [entries.began[1], self.node_status.clock.now()];
        let slow = entries.closed.values_mut().filter_map(Tally::end_period).collect();
        entries.closed.retain(|_, tally| !tally.is_idle());
        slow
    }

    fn remember(&self, mut slow: Vec<Slow>) {
        slow.sort_by_key(|it| std::cmp::Reverse(it.took));
        slow.truncate(SLOW_PER_PERIOD);
        let now = self.node_status.clock.now();
        let mut entries = self.entries.lock();
        entries.slow.retain(|it| now.since(it.ended) < SLOW_TIME);
        entries.slow.extend(slow);
    }

    fn has_lease(&self, lease: u64) -> bool {
        self.state.read().read(&ReadOp::Lease(lease, false)).is_ok()
    }
}

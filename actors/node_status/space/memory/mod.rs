//! Follows the node's memory while it runs: its limit, which may be changed, and its use.
//!
//! Its [table](MemoryTable) should keep a node well below its limit. If the node still nears the limit,
//! it [repacks](crate::background::repack_memory) its memory, allows its clients less, and slows writes if it leads. Nearer
//! still, it reports that to the leader, which then slows writes and treats the store as full.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread::Thread;

use quorate_core::capacity::Capacity;
use quorate_core::repack_schedule::Reading;
use quorate_protocol::types::Moment;
use quorate_state::kv::in_words;

use super::POLL_INTERVAL;
use super::memory_pressure::Pressure;
use crate::budget::{Pool, Purpose};
use crate::node_status::NodeStatus;
use crate::runtime::logging::Repeated;
use crate::runtime::tasks;
use crate::settings::{InUse, MemoryTable};
use crate::settings::{Memory, Room};

/// How many times as often a node measures its memory once half of it is used.
const CLOSE_LOOKS: u32 = 8;

/// The node's memory.
#[derive(Debug)]
pub(crate) struct MemoryGauge {
    room: Room,
    limit_bytes: AtomicU64,
    /// The process's own pages, its sockets, and all that the kernel would charge it.
    used_bytes: AtomicU64,
    socket_bytes: AtomicU64,
    charged_bytes: AtomicU64,
    pool: Arc<Pool>,
    pub(crate) pressure: Pressure,
    /// A copy of [`Capacity::lacks_memory`] that is cheap enough to read for each message.
    is_lacking: AtomicBool,
    is_repack_asked: AtomicBool,
    pub(crate) repack_thread: OnceLock<Thread>,
    warnings: Repeated,
}

impl MemoryGauge {
    pub(crate) fn new(room: Room) -> Self {
        Self {
            room,
            limit_bytes: AtomicU64::new(room.table.total),
            used_bytes: AtomicU64::new(0),
            socket_bytes: AtomicU64::new(0),
            charged_bytes: AtomicU64::new(0),
            pool: Arc::default(),
            pressure: Pressure::default(),
            is_lacking: AtomicBool::new(false),
            is_repack_asked: AtomicBool::new(false),
            repack_thread: OnceLock::new(),
            warnings: Repeated::default(),
        }
    }

    pub(crate) fn is_lacking(&self) -> bool {
        self.is_lacking.load(Ordering::Acquire)
    }

    /// The table for the current limit.
    pub(crate) fn table(&self) -> MemoryTable {
        self.room.table.resized(self.limit_bytes.load(Ordering::Relaxed))
    }

    /// All that the kernel would charge the node; 0 if it cannot measure that.
    pub(crate) fn charged_bytes(&self) -> u64 {
        self.charged_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn socket_bytes(&self) -> u64 {
        self.socket_bytes.load(Ordering::Relaxed).max(self.pool.bytes(Purpose::Sockets))
    }

    /// What the kernel charges for sockets beyond what the pool has counted.
    pub(crate) fn uncounted_socket_bytes(&self) -> u64 {
        self.socket_bytes().saturating_sub(self.pool.bytes(Purpose::Sockets))
    }

    /// Whether [`NodeStatus::repack_now`] was called since the last call of this.
    pub(crate) fn take_request(&self) -> bool {
        self.is_repack_asked.swap(false, Ordering::Relaxed)
    }

    fn wake_repack(&self) {
        if let Some(thread) = self.repack_thread.get() {
            thread.unpark();
        }
    }

    fn uses_tenths(&self, tenths: u64) -> bool {
        self.charged_bytes() > self.limit_bytes.load(Ordering::Relaxed) / 10 * tenths
    }

    fn is_tight(&self) -> bool {
        self.uses_tenths(8)
    }

    /// Whether the memory could run out before the next regular measurement.
    fn needs_close_looks(&self) -> bool {
        let is_measured = self.room.measure.is_some();
        self.uses_tenths(5) || (is_measured && self.pool.held() > self.table().least())
    }

    /// Takes a new limit, and returns the node's capacity with it.
    fn follow_limit(&self, mut own: Capacity, limit_bytes: Option<u64>) -> Capacity {
        let limit = limit_bytes.unwrap_or(self.room.table.total);
        if self.limit_bytes.swap(limit, Ordering::Relaxed) != limit {
            log::info!("memory: the limit is now {}", in_words(limit));
            if !self.room.policy.has_own_quota {
                own.quota_bytes = Capacity::of_memory(limit).quota_bytes;
            }
        }
        own
    }

    /// Stores a measurement, and returns all that is charged.
    fn follow_use(&self, memory: Memory) -> u64 {
        let sockets = memory.socket_bytes.unwrap_or_else(|| self.pool.bytes(Purpose::Sockets));
        let charged = memory.used_bytes + memory.kernel_bytes + sockets;
        self.socket_bytes.store(sockets, Ordering::Relaxed);
        self.charged_bytes.store(charged, Ordering::Relaxed);
        if self.used_bytes.swap(memory.used_bytes, Ordering::Relaxed) < memory.used_bytes {
            self.wake_repack();
        }
        charged
    }

    /// Sets the clients' allowance, and has connections closed if that is needed. Returns how many
    /// bytes could be freed that way, which must not make the store full.
    fn follow_clients(&self, used: InUse, now: Moment) -> u64 {
        let table = self.table();
        let allowance = table.allowance(used);
        self.pool.resize(allowance, table.least() / 2, table.is_tight(used.total));
        self.pool.set_headroom(table.headroom(used.total));
        self.pool.allow_input(table.input(used.total));
        let held = self.pool.held() + self.uncounted_socket_bytes();
        self.pressure.judge(&table, used.total, held.saturating_sub(allowance));
        self.pool.held().saturating_sub(table.least()) + self.pressure.returning_bytes(now)
    }
}

impl NodeStatus {
    pub(crate) fn memory(&self) -> &MemoryGauge {
        &self.identity.memory
    }

    /// The memory that clients cause.
    pub fn pool(&self) -> &Arc<Pool> {
        &self.memory().pool
    }

    /// Starts a pass that repacks the memory. If one is under way, another follows it.
    pub fn repack_now(&self) {
        self.memory().is_repack_asked.store(true, Ordering::Relaxed);
        self.memory().wake_repack();
    }

    /// The latest measurement, with the size of the data.
    pub(crate) fn memory_reading(&self) -> Reading {
        let applied = self.shared.applied_summary();
        Reading {
            used_bytes: self.memory().used_bytes.load(Ordering::Relaxed),
            data_bytes: applied.summary.state_bytes + applied.history.memory_bytes,
            limit_bytes: self.memory_bytes(),
            revision: applied.summary.revision,
        }
    }

    /// Whether writes should be slowed.
    pub(crate) fn is_memory_tight(&self) -> bool {
        self.memory().is_tight()
            || self.shared.capacities().lacking_memory(&self.raft().membership).is_some()
    }

    /// Measures the memory periodically. It has its own thread, because clients may send only so much
    /// between two measurements, and a measurement of the disk may hang.
    pub(crate) fn watch_memory(self: &Arc<Self>) {
        let node_status = Arc::clone(self);
        tasks::spawn_thread("pressure", move || {
            loop {
                node_status.measure_memory();
                let looks = if node_status.memory().needs_close_looks() { CLOSE_LOOKS } else { 1 };
                if !tasks::pause(POLL_INTERVAL / looks) {
                    return;
                }
            }
        });
    }

    /// How much memory the node may use.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.identity.memory.limit_bytes.load(Ordering::Relaxed)
    }

    fn measure_memory(&self) {
        let gauge = &self.identity.memory;
        let memory = gauge.room.measure.map(|measure| measure());
        let own = self.shared.capacities().own();
        let own = gauge.follow_limit(own, memory.and_then(|it| it.limit_bytes));
        let applied = self.shared.applied_summary();
        let used = InUse {
            total: memory.map_or(0, |memory| gauge.follow_use(memory)),
            data: applied.summary.state_bytes,
            history: applied.history.memory_bytes,
            connections: gauge.pool.bytes(Purpose::Connections),
        };
        let of_clients = gauge.follow_clients(used, self.clock.now());
        let limit = self.memory_bytes();
        let of_quota = applied.summary.size_bytes + applied.history.removal_memory_bytes;
        let own = gauge.room.with_history(own, limit, of_quota);
        self.report_memory(match memory {
            Some(_) => own.measured(used.total.saturating_sub(of_clients), limit),
            None => own,
        });
    }

    fn report_memory(&self, own: Capacity) {
        let (gauge, limit) = (self.memory(), self.memory_bytes());
        self.shared.change_capacities(|all| {
            // The thread that measures the disk owns this field.
            let history_disk_bytes = all.own().history_disk_bytes;
            all.learn(self.node(), Capacity { history_disk_bytes, ..own });
        });
        gauge.is_lacking.store(own.lacks_memory, Ordering::Release);
        if gauge.is_tight() && self.shared.leads() && gauge.warnings.is_due("tight") {
            log::warn!(
                "memory: {} of {} are used, so writes are slowed. If this lasts, give the node more \
                 memory",
                in_words(gauge.charged_bytes()),
                in_words(limit)
            );
        }
        let low = own.lacks_memory.then_some(limit);
        if self.findings.get().low_memory_of != low {
            self.findings.update(|found| found.low_memory_of = low);
        }
    }
}

#[cfg(test)]
mod tests;

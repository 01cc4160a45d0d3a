//! Follows the node's memory while it runs: its limit, which may be changed, and its use.
//!
//! The quota should keep a node well below its limit. If the node still nears the limit, it
//! [repacks](crate::repack) its memory, and slows writes if it leads. Nearer still, it reports that to
//! the leader, which then slows writes and treats the store as full.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::Thread;
use std::time::Duration;

use quorate_core::capacity::Capacity;
use quorate_core::waste::Reading;
use quorate_state::kv::in_words;

use crate::board::Board;
use crate::runtime::logging::Repeated;
use crate::runtime::tasks;
use crate::settings::{Memory, Room};

/// How many times as often a node measures its memory once half of it is used.
const CLOSE_LOOKS: u32 = 8;

/// The node's memory.
#[derive(Debug)]
pub(crate) struct MemoryGauge {
    room: Room,
    limit_bytes: AtomicU64,
    used_bytes: AtomicU64,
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
            limit_bytes: AtomicU64::new(room.memory_bytes),
            used_bytes: AtomicU64::new(0),
            is_lacking: AtomicBool::new(false),
            is_repack_asked: AtomicBool::new(false),
            repack_thread: OnceLock::new(),
            warnings: Repeated::default(),
        }
    }

    pub(crate) fn is_lacking(&self) -> bool {
        self.is_lacking.load(Ordering::Acquire)
    }

    /// Whether [`Board::repack_now`] was called since the last call of this.
    pub(crate) fn take_request(&self) -> bool {
        self.is_repack_asked.swap(false, Ordering::Relaxed)
    }

    fn wake_repack(&self) {
        self.repack_thread.get().inspect(|thread| thread.unpark());
    }

    fn uses_tenths(&self, tenths: u64) -> bool {
        self.used_bytes.load(Ordering::Relaxed)
            > self.limit_bytes.load(Ordering::Relaxed) / 10 * tenths
    }

    fn is_tight(&self) -> bool {
        self.uses_tenths(8)
    }

    /// The node's capacity after a measurement, and the limit of its memory.
    fn follow(
        &self,
        mut own: Capacity,
        Memory { used_bytes, limit_bytes }: Memory,
    ) -> (Capacity, u64) {
        let limit = limit_bytes.unwrap_or(self.room.memory_bytes);
        if self.limit_bytes.swap(limit, Ordering::Relaxed) != limit {
            log::info!("memory: the limit is now {}", in_words(limit));
            let default = Capacity::of_memory(limit);
            own.history_memory_bytes = default.history_memory_bytes;
            if !self.room.policy.has_own_quota {
                own.quota_bytes = default.quota_bytes;
            }
        }
        (own.measured(used_bytes, limit), limit)
    }
}

impl Board {
    pub(crate) fn memory(&self) -> &MemoryGauge {
        &self.identity.memory
    }

    /// Starts a pass that repacks the memory. If one is under way, another follows it.
    pub fn repack_now(&self) {
        self.memory().is_repack_asked.store(true, Ordering::Relaxed);
        self.memory().wake_repack();
    }

    /// The latest measurement, with the size of the data.
    pub(crate) fn memory_reading(&self) -> Reading {
        let mark = self.shared.mark();
        Reading {
            used_bytes: self.memory().used_bytes.load(Ordering::Relaxed),
            data_bytes: mark.summary.state_bytes + mark.history.memory_bytes,
            limit_bytes: self.memory_bytes(),
            revision: mark.summary.revision,
        }
    }

    /// Whether writes should be slowed.
    pub(crate) fn is_memory_tight(&self) -> bool {
        self.memory().is_tight()
            || self.shared.capacities().lacking_memory(&self.raft().membership).is_some()
    }

    /// Like [`tasks::pause`], but measures the memory meanwhile if it could run out.
    pub(super) fn follow_memory_for(&self, time: Duration) -> bool {
        let looks = if self.memory().uses_tenths(5) { CLOSE_LOOKS } else { 1 };
        (0..looks).all(|look| {
            if look > 0 {
                self.measure_memory();
            }
            tasks::pause(time / looks)
        })
    }

    /// How much memory the node may use.
    pub(crate) fn memory_bytes(&self) -> u64 {
        self.identity.memory.limit_bytes.load(Ordering::Relaxed)
    }

    /// Measures the memory. Only the thread that measures the disk changes the node's capacity.
    pub(super) fn measure_memory(&self) {
        let gauge = &self.identity.memory;
        let Some(measure) = gauge.room.measure else { return };
        let node = self.node();
        let own = self.shared.capacities().own();
        let memory = measure();
        let (own, limit) = gauge.follow(own, memory);
        self.shared.change_capacities(|all| all.learn(node, own));
        gauge.is_lacking.store(own.lacks_memory, Ordering::Release);
        if gauge.used_bytes.swap(memory.used_bytes, Ordering::Relaxed) < memory.used_bytes {
            gauge.wake_repack();
        }
        if gauge.is_tight() && self.shared.leads() && gauge.warnings.is_due("tight") {
            log::warn!(
                "memory: {} of {} are used, so writes are slowed. If this lasts, give the node more \
                 memory",
                in_words(memory.used_bytes),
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
mod tests {
    use quorate_core::capacity::Policy;

    use super::*;

    #[test]
    fn a_lowered_limit_lowers_a_default_quota_and_counts_for_the_shortage() {
        for (has_own_quota, quota_bytes) in [(false, 80 << 20), (true, 464 << 20)] {
            let capacity = Capacity::of_memory(1 << 30);
            let policy = Policy { has_own_quota, ..Policy::UNLIMITED };
            let gauge =
                MemoryGauge::new(Room { memory_bytes: 1 << 30, capacity, policy, measure: None });
            let follow = |limit_bytes| {
                gauge.follow(capacity, Memory { used_bytes: 240 << 20, limit_bytes }).0
            };
            assert_eq!(follow(None), capacity);
            let lowered = follow(Some(256 << 20));
            assert_eq!((lowered.quota_bytes, lowered.lacks_memory), (quota_bytes, true));
        }
    }
}

//! Follows the node's memory while it runs: its limit, which may be changed, and its use.
//!
//! The quota should keep a node well below its limit. If the node still nears the limit, it reports
//! that to the leader, which then treats the store as full.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_core::capacity::Capacity;
use quorate_state::kv::in_words;

use crate::board::Board;
use crate::settings::{Memory, Room};

/// The node's memory.
#[derive(Debug)]
pub(crate) struct MemoryGauge {
    room: Room,
    limit_bytes: AtomicU64,
}

impl MemoryGauge {
    pub(crate) fn new(room: Room) -> Self {
        Self { room, limit_bytes: AtomicU64::new(room.memory_bytes) }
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
        let (own, limit) = gauge.follow(own, measure());
        self.shared.change_capacities(|all| all.learn(node, own));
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

//! The members' capacities ([`quorate_core::capacity`]), and the quota that follows from them.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use quorate_core::capacity::{Capacities, Capacity, in_words, quota_shortage};
use quorate_core::kv::{Reach, Retention};
use quorate_core::types::NodeId;

use super::View;
use crate::settings::Room;

/// What this node knows of the cluster's quota.
#[derive(Debug)]
pub struct Quota {
    known: Mutex<Capacities>,
    bytes: AtomicU64,
    /// Whether the log says that the quota is reached.
    is_logged: AtomicBool,
    /// How much memory this node may use.
    pub(crate) memory_bytes: u64,
}

impl Quota {
    pub(super) fn new(node: NodeId, room: &Room) -> Self {
        Self {
            known: Mutex::new(Capacities::new(node, room.capacity, room.policy)),
            bytes: AtomicU64::new(room.capacity.quota_bytes),
            is_logged: AtomicBool::new(false),
            memory_bytes: room.memory_bytes,
        }
    }

    /// The quota, as of the last tick.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// What this node reports.
    pub(crate) fn own(&self) -> Capacity {
        self.known().own()
    }

    /// Records a node's report.
    pub fn learn(&self, node: NodeId, capacity: Capacity) {
        self.known().learn(node, capacity);
    }

    /// Records that a node's connection has ended.
    pub fn forget(&self, node: NodeId) {
        self.known().forget(node);
    }

    fn known(&self) -> MutexGuard<'_, Capacities> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl View {
    /// Updates the quota, and returns the limits that the cluster should have. Call it at each tick.
    pub(crate) fn follow_capacities(&self, size: u64, history: &Reach) -> Retention {
        let raft = self.lock();
        let wanted = self.quota.known().wanted(&raft.membership, history);
        drop(raft);
        let quota = wanted.quota_bytes;
        if self.quota.bytes.swap(quota, Ordering::Relaxed) != quota {
            log::info!("quota: {}, the lowest of the members", in_words(quota));
        }
        // A store may cross its quota with every write, so the log waits for some room.
        let was_logged = self.quota.is_logged.load(Ordering::Relaxed);
        if !was_logged && size >= quota {
            self.quota.is_logged.store(true, Ordering::Relaxed);
            log::warn!(
                "quota: the store has {} of data, and its quota is {} (storage.quota_bytes): writes \
                 that add data are refused. Delete keys, or raise the quota",
                in_words(size),
                in_words(quota)
            );
        } else if was_logged && size < quota - quota / 32 {
            self.quota.is_logged.store(false, Ordering::Relaxed);
            log::info!("quota: the store has room again");
        }
        wanted
    }

    /// Why writes that add data are refused, if the store has reached its quota.
    pub(crate) fn quota_shortage(&self) -> Option<String> {
        quota_shortage(self.state.mark().summary.size_bytes, self.quota.bytes())
    }
}

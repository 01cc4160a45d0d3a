//! Counts what applying costs, in bytes touched: hashed, compared, copied or returned.
//!
//! The count depends on what a node has in memory, so replicas need not agree on it. It decides when a
//! batch is cut and whose turn it is, and never a result.

use std::sync::atomic::{AtomicU64, Ordering};

/// Visiting one key of a range counts as this many bytes.
pub const KEY_WORK: u64 = 1 << 10;

/// The most work that readers wait for. It takes up to a millisecond.
pub(super) const BRIEF_WORK: u64 = 1 << 20;

/// The work of all entries that a state has applied.
#[derive(Debug, Default)]
pub(super) struct Work(AtomicU64);

impl Clone for Work {
    fn clone(&self) -> Self {
        Self(self.total().into())
    }
}

impl Work {
    pub(super) fn touch(&self, bytes: usize) {
        self.0.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(super) fn visit(&self, keys: u64) {
        self.0.fetch_add(keys * KEY_WORK, Ordering::Relaxed);
    }

    pub(super) fn total(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

//! The part of a meter that the state's thread changes.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// How many watches a connection has. The state's thread counts them. It must not hold the whole
/// meter, because dropping that takes a lock of a client thread.
#[derive(Clone, Default)]
pub(crate) struct WatchCount(Arc<AtomicUsize>);

impl WatchCount {
    /// Counts the watches that have begun and ended.
    pub(crate) fn change(&self, change: isize) {
        self.0.store(self.get().saturating_add_signed(change), Relaxed);
    }

    pub(crate) fn get(&self) -> usize {
        self.0.load(Relaxed)
    }
}

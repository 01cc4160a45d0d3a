//! The tokens that this node has applied, shared with the code that authenticates callers.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use quorate_protocol::types::Position;
use quorate_state::kv::Access;

/// The newest tokens, and how many times they have changed.
#[derive(Debug, Default)]
pub struct AppliedAccess {
    newest: Mutex<Newest>,
    changes: AtomicU64,
}

#[derive(Debug, Default)]
struct Newest {
    access: Arc<Access>,
    /// A log entry that changes the tokens and is not applied yet.
    awaited: Option<Position>,
}

impl AppliedAccess {
    fn lock(&self) -> MutexGuard<'_, Newest> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Withholds the tokens until `entry` is applied. At startup the state is older than the log.
    pub(crate) fn wait_for(&self, entry: Option<Position>) {
        self.lock().awaited = entry;
    }

    /// Publishes the applied tokens. Call it before answering any request from the new state.
    pub(crate) fn show(&self, access: &Arc<Access>, applied: Position) {
        let mut newest = self.lock();
        let has_come = newest.awaited.take_if(|awaited| *awaited <= applied).is_some();
        if has_come || !Arc::ptr_eq(&newest.access, access) {
            newest.access.clone_from(access);
            self.changes.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// How many times the tokens have changed.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::SeqCst)
    }

    /// The tokens and their change counter; `None` if they are not known yet.
    pub fn get(&self) -> Option<(Arc<Access>, u64)> {
        let newest = self.lock();
        newest.awaited.is_none().then(|| (Arc::clone(&newest.access), self.changes()))
    }
}

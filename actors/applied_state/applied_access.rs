//! The tokens that this node has applied, shared with the code that authenticates callers.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_protocol::types::Position;
use quorate_state::kv::Access;
use quorate_sync::Published;

/// The newest tokens, and how many times they have changed.
#[derive(Debug, Default)]
pub struct AppliedAccess {
    newest: Published<Newest>,
    changes: AtomicU64,
}

#[derive(Clone, Debug, Default)]
struct Newest {
    /// `None` until the node has a store.
    access: Option<Arc<Access>>,
    /// A log entry that changes the tokens and is not applied yet.
    awaited: Option<Position>,
    changes: u64,
}

impl AppliedAccess {
    /// Withholds the tokens until `entry` is applied. At startup the state is older than the log.
    pub(crate) fn wait_for(&self, entry: Option<Position>) {
        self.newest.update(|newest| newest.awaited = entry);
    }

    /// Publishes the store's tokens. Call it before answering any request from the new state.
    pub(crate) fn show(&self, access: &Arc<Access>, applied: Position) {
        let old = self.newest.get();
        let awaited = old.awaited.filter(|awaited| *awaited > applied);
        if awaited != old.awaited
            || !old.access.as_ref().is_some_and(|old| Arc::ptr_eq(old, access))
        {
            let changes = old.changes + 1;
            self.newest.set(Newest { access: Some(Arc::clone(access)), awaited, changes });
            self.changes.store(changes, Ordering::SeqCst);
        }
    }

    /// How many times the tokens have changed.
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::SeqCst)
    }

    /// The tokens and their change counter; `None` if they are not known yet.
    pub fn get(&self) -> Option<(Arc<Access>, u64)> {
        let newest = self.newest.get();
        let access = newest.access.as_ref().filter(|_| newest.awaited.is_none())?;
        Some((Arc::clone(access), newest.changes))
    }
}

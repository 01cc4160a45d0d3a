//! Makes the [`Outline`] of a state from the keys, leases and history of another store.

use std::sync::Arc;

use quorate_protocol::types::{Index, LeaseId, Position, Term};

use super::outline::Outline;
use crate::kv::access::Access;
use crate::kv::copy::Version;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::record::LeaseRecord;
use crate::kv::state::StateMachine;

/// Collects an outline. It keeps the history and the leases in memory, but no key.
#[derive(Debug)]
pub struct Assembler(Outline);

impl Assembler {
    /// Starts a state at `revision`, as if the log's first entry had created it.
    #[must_use]
    pub fn new(revision: u64, access: Access) -> Self {
        let mut state = StateMachine::new();
        state.applied = Position { term: Term(1), index: Index(1) };
        state.access = Arc::new(access.with_digest());
        state.data.set_revision(revision);
        Self(Outline { state, keys: 0 })
    }

    /// Counts a key that the store has now. Each key must be added once.
    pub fn add_key(&mut self, key: &Version) {
        self.0.state.data.tally_only(&key.key, &key.item());
        self.0.keys += 1;
    }

    /// Adds a lease, which gets its whole time to live. Each lease must be added once.
    pub fn add_lease(&mut self, lease: u64, ttl_ms: u64) {
        let Some(lease) = LeaseId::new(lease) else { return };
        self.0.state.data.leases.insert(lease, &LeaseRecord { ttl_ms, ..LeaseRecord::default() });
    }

    /// Starts a history of at most `bytes`. All changes after `revision` must then be added.
    pub fn begin_history(&mut self, revision: u64, bytes: u64) {
        self.0.state.changes.history.share(bytes, revision);
    }

    /// Adds the next change, with the version that it replaced.
    pub fn add_change(&mut self, change: &Version, before: Option<&Version>) {
        let history = &mut self.0.state.changes.history;
        let Version { key, mod_revision, .. } = change;
        let key = &SmallBytes::copied(key);
        match (change.is_removal(), before.map(Version::item)) {
            (false, before) => history.written(key, &change.item(), before),
            (true, Some(before)) => history.removed(key, *mod_revision, &before, None),
            (true, None) => history.removed_unknown(key, *mod_revision),
        }
        history.trim();
    }

    /// The outline.
    #[must_use]
    pub fn finish(self) -> Outline {
        self.0
    }
}

//! Makes the [`Outline`] of a state from the keys, leases and history of another store.

use std::sync::Arc;

use quorate_protocol::types::{Index, LeaseId, Position, Term};

use super::outline::Outline;
use crate::kv::access::Access;
use crate::kv::applied::Applied;
use crate::kv::copy::Version;
use crate::kv::data::Data;
use crate::kv::dirty_records::Changes;
use crate::kv::identity::Identity;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::overwrite_budget::Overwrites;
use crate::kv::record::LeaseRecord;
use crate::kv::sessions::Sessions;
use crate::kv::state_machine::StateMachine;

/// Collects an outline. It keeps the history and the leases in memory, but no key.
#[derive(Debug)]
pub struct Assembler {
    data: Data,
    access: Arc<Access>,
    changes: Changes,
    keys: u64,
}

impl Assembler {
    /// Starts a state at `revision`, as if the log's first entry had created it.
    #[must_use]
    pub fn new(revision: u64, access: Access) -> Self {
        let mut data = Data::default();
        let changes = Changes::since(data.revision());
        data.set_revision(revision);
        Self { data, access: Arc::new(access.with_digest()), changes, keys: 0 }
    }

    /// Counts a key that the store has now. Each key must be added once.
    pub fn add_key(&mut self, key: &Version) {
        self.data.tally_only(&key.key, &key.item());
        self.keys += 1;
    }

    /// Adds a lease, which gets its whole time to live. Each lease must be added once.
    pub fn add_lease(&mut self, lease: u64, ttl_ms: u64) {
        let Some(lease) = LeaseId::new(lease) else { return };
        self.data.leases_mut().insert(lease, &LeaseRecord { ttl_ms, ..LeaseRecord::default() });
    }

    /// Starts a history of at most `bytes`. All changes after `revision` must then be added.
    pub fn begin_history(&mut self, revision: u64, bytes: u64) {
        self.changes.history.share(bytes, revision);
    }

    /// Adds the next change, with the version that it replaced.
    pub fn add_change(&mut self, change: &Version, before: Option<&Version>) {
        let history = &mut self.changes.history;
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
        let Self { data, access, changes, keys } = self;
        let applied = Applied::new(Position { term: Term(1), index: Index(1) }, None);
        let state = StateMachine::of_parts(
            applied,
            Identity::Unnamed,
            data,
            Sessions::default(),
            access,
            Overwrites::default(),
            changes,
        );
        Outline { state, keys }
    }
}

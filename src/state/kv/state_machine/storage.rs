//! What the owner of a [`StateMachine`] needs to store it: its records, the checks before they leave
//! memory, and its conversion for a restore.

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::types::{Index, Membership};

use super::StateMachine;
use crate::kv::access::Access;
use crate::kv::applied::Applied;
use crate::kv::bit_flip::BitFlip;
use crate::kv::data::leases::Leases;
use crate::kv::dirty_records::Changes;
use crate::kv::identity::Identity;
use crate::kv::item::{ENTRY_OVERHEAD_BYTES, Item};
use crate::kv::key_map::KeyMap;
use crate::kv::overwrite_budget::Overwrites;
use crate::kv::record::Record;
use crate::kv::sessions::Sessions;
use crate::kv::snapshot::restored::Jump;
use crate::kv::snapshot::writer::Chunk;
use crate::kv::value::files::LargeValues;
use crate::kv::verifier::Mismatch;

impl StateMachine {
    /// About how much memory this [copy](Self::point_in_time) keeps alive that `live` no longer has.
    /// It visits the keys that have changed. Leases and sessions count in full once anything has.
    #[must_use]
    pub fn bytes_beyond(&self, live: &Self) -> u64 {
        if live.applied() == self.applied() {
            return 0;
        }
        let keys = self.data.map().unshared(live.data.map()).map(|((key, item), now)| {
            let key = key.bytes_beyond(now.map(|(key, _)| key));
            let value = item.value.bytes_beyond(now.map(|(_, item)| &item.value));
            ENTRY_OVERHEAD_BYTES + (key + value) as u64
        });
        let history = self.history().reach();
        let revisions = (self.revision() + 1).saturating_sub(history.oldest).max(1);
        let evicted = live.history().oldest().saturating_sub(history.oldest).min(revisions);
        let account = self.summary().account;
        let others = account.leases + account.sessions + account.replies;
        keys.sum::<u64>() + history.memory_bytes / revisions * evicted + others
    }

    /// Returns the records that changed since the last call.
    pub fn take_changes(&mut self) -> Changes {
        self.changes.take(self.data.revision())
    }

    /// Iterates in order over the records after the name `after`. An empty name gives all records.
    pub fn records<'a>(&'a self, after: &'a Bytes) -> impl Iterator<Item = Record> + 'a {
        self.writer().records(after)
    }

    /// The records of all keys, in order.
    pub fn key_records(&self) -> impl Iterator<Item = Record> {
        self.writer().key_records()
    }

    /// The record with this name, if it exists.
    #[must_use]
    pub fn record(&self, name: &Bytes) -> Option<Record> {
        self.writer().record(name)
    }

    /// How many records there are.
    #[must_use]
    pub fn record_count(&self) -> u64 {
        self.writer().record_count()
    }

    /// Counts the records up to and including `name`. Takes linear time.
    #[must_use]
    pub fn records_until(&self, name: &Bytes) -> u64 {
        self.writer().records_until(name)
    }

    /// Encodes about `max_bytes` of the records after the name `after`. A larger record gets a
    /// chunk to itself. The same state and arguments always give the same chunk.
    #[must_use]
    pub fn chunk(&self, after: &Bytes, max_bytes: usize) -> Chunk {
        self.writer().chunk(after, max_bytes)
    }

    /// All records, for a checkpoint. A large value that is in a file is stored as a reference.
    pub fn checkpoint_records(&self) -> impl Iterator<Item = Record> {
        self.writer().checkpoint_records()
    }

    /// The values to write to files before [`Self::checkpoint_records`] are encoded. A state without
    /// a retention has none, because its records contain all values.
    #[must_use]
    pub fn checkpoint_values(&self) -> LargeValues {
        self.writer().checkpoint_values()
    }

    /// The large values of the keys.
    #[must_use]
    pub fn current_values(&self) -> LargeValues {
        self.data.current_values()
    }

    /// Loads the keys' large values, and returns the keys whose values cannot be read.
    #[must_use]
    pub fn unreadable_keys(&self) -> Vec<Bytes> {
        self.data.unreadable_keys()
    }

    /// Whether the value of a key could not be read from its file. That can happen to a copy of the
    /// state, whose values leave memory when they are replaced.
    #[must_use]
    pub fn has_lost_value(&self) -> bool {
        self.data.has_lost_value()
    }

    /// The damage that a write, or a read of the history, has found. From then on the state may differ
    /// from its replicas, even if it matches its hashes again.
    #[must_use]
    pub fn damage(&self) -> Option<Mismatch> {
        self.verifier().damage()
    }

    /// Checks all that a snapshot or a backup takes from memory, in linear time.
    ///
    /// # Errors
    /// If memory is damaged.
    pub fn verify(&self) -> Result<(), Mismatch> {
        self.verifier().verify()
    }

    /// Like [`verify`](Self::verify), but does not read the values that are in files already.
    ///
    /// # Errors
    /// If memory is damaged.
    pub fn verify_for_checkpoint(&self) -> Result<(), Mismatch> {
        self.verifier().verify_for_checkpoint()
    }

    /// Checks everything but the keys' bytes and the history's changes: that the keys' cached hashes
    /// add up, the history's totals, and the sessions, leases, members, tokens and quotas.
    ///
    /// # Errors
    /// If memory is damaged.
    pub fn verify_totals(&self) -> Result<(), Mismatch> {
        self.verifier().verify_totals()
    }

    /// Returns a check of the sessions, their replies and the leases. It takes linear time, so it
    /// works on a copy.
    pub fn check_of_sessions_and_leases(&self) -> impl FnOnce() -> Result<(), Mismatch> + use<> {
        self.verifier().check_of_sessions_and_leases()
    }

    /// Removes the store id and history, so that a new store can start from this state.
    #[must_use]
    pub fn nameless(mut self) -> Self {
        self.data.set_copy(None);
        let changes = Changes::since(self.data.revision());
        Self { identity: Identity::Unnamed, changes, ..self }
    }

    /// Removes all tokens and turns access control off.
    #[must_use]
    pub fn without_tokens(self) -> Self {
        self.with_access(Access::default())
    }

    pub(in crate::kv) fn with_access(self, access: Access) -> Self {
        Self { access: Arc::new(access), ..self }
    }

    /// Turns this state into the initial state of a restored cluster with the given members. Drops
    /// the store id, the sessions and the history, which belong to the old cluster.
    #[must_use]
    pub fn restored(self, membership: Membership, jump: Jump) -> Self {
        let Self { applied, mut data, access, .. } = self;
        if let Jump::By(jump) = jump {
            data.set_revision(data.revision() + jump);
        }
        data.set_copy(None);
        data.leases_mut().restart_all();
        let changes = Changes::since(data.revision());
        let applied = Applied::new(applied.position(), Some(membership));
        let identity = match jump {
            Jump::ToClock => Identity::AwaitsRevision,
            Jump::By(_) => Identity::Unnamed,
        };
        let sessions = Sessions::default();
        Self::of_parts(applied, identity, data, sessions, access, Overwrites::default(), changes)
    }

    /// Like [`restored`](Self::restored), but keeps the revision and the history.
    pub(in crate::kv) fn continued(mut self, membership: Membership) -> Self {
        let history = std::mem::take(&mut self.changes.history);
        let mut state = self.restored(membership, Jump::By(0));
        state.changes.history = history;
        state
    }

    /// Drops a history of which parts could not be loaded.
    pub(in crate::kv) fn forget_history(&mut self) {
        self.changes = Changes::since(self.data.revision());
    }

    /// The hash of the history that a restore has kept; `None` once a later entry is applied. The
    /// state hash does not cover the history, so the cluster's id does not either. Only a restored
    /// state can have a shared history at its first entry.
    #[must_use]
    pub fn restored_history(&self) -> Option<u64> {
        let history = self.history();
        let is_restored = self.applied.index() == Index(1) && history.shared_bound().is_some();
        is_restored.then(|| history.contents_hash())
    }

    /// The owner counts as a copy of the state, so that a [`Repack`](crate::kv::Repack) does not
    /// double the memory that it shares.
    pub(in crate::kv) fn sharer(&self) -> Arc<()> {
        Arc::clone(&self.changes.sharers)
    }

    /// The parts whose memory a [`Repack`](crate::kv::Repack) moves. Their contents must stay equal.
    pub(in crate::kv) fn memory_mut(&mut self) -> (&mut KeyMap<Item>, &mut Leases, &mut Changes) {
        let (map, leases) = self.data.memory_mut();
        (map, leases, &mut self.changes)
    }

    /// The keys, for damaging them. A change bypasses their hashes.
    pub(in crate::kv) fn map_mut(&mut self) -> &mut KeyMap<Item> {
        self.data.memory_mut().0
    }

    /// The memory of the buffers of all large values, current and old, in linear time.
    #[doc(hidden)]
    #[must_use]
    pub fn buffer_bytes(&self) -> u64 {
        let current = self.data.map().iter().map(|(_, item)| &item.value);
        LargeValues::from_iter(current.chain(self.history().all_values())).buffer_bytes()
    }

    /// Flips a bit of a key's value. Returns whether the key has a value that is not empty.
    #[doc(hidden)]
    pub fn flip_bit(&mut self, key: &[u8], bit: usize) -> bool {
        let Some((_, _, item)) = self.map_mut().get_mut(key) else { return false };
        BitFlip::among(bit as u64, |flip| {
            if let Some(bytes) = item.value.with(|bytes| flip.bytes(bytes)) {
                item.value = item.value.with_damage(&bytes);
            }
        })
    }

    /// Flips a bit of the shared history's changes at these revisions, or of their chunks. Returns
    /// whether any of them is retained.
    #[doc(hidden)]
    pub fn flip_bit_in_history(&mut self, revisions: &RangeInclusive<u64>, bit: u64) -> bool {
        BitFlip::among(bit, |flip| self.changes.history.flip_bit(revisions, flip))
    }
}

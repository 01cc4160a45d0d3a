//! The keys, their values and their leases.
//!
//! Only this file changes keys. Each change also updates the sums, the keys' leases, the history and
//! the records for the next checkpoint. The [executor](super::executor) decides what to change.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::OnceLock;

use bytes::Bytes;
use quorate_protocol::types::{Index, LeaseId};
use quorate_protocol::wire::client::{ErrorCode, Failure, Grant, KeyRange, OpResult, Success};

use super::command::write::WriteOp;
use super::copy::{CopyState, Stage, Version, takes_no_writes};
use super::digest::Tally;
use super::dirty_records::Changes;
use super::history::Rewrite;
use super::item::{FIRST_REVISION, Item};
use super::key_map::small_bytes::SmallBytes;
use super::key_map::{KeyMap, Slot};
use super::queues::index::QueueIndex;
use super::quotas::Quotas;
use super::record;
use super::value::Value;
use super::value::encoding::Form;
use super::value::files::LargeValues;
use super::verifier::Mismatch;
use super::work::Work;
use hash_checks::HashChecks;
use leases::Leases;
use ranges::{Ranges, is_before};
use sums::Sums;

pub(super) mod hash_checks;
pub(super) mod leases;
pub(super) mod places;
pub(super) mod ranges;
pub(super) mod reply_size;
pub(super) mod sums;
pub(super) mod touches;

/// The most keys to reserve memory for in advance, because a header's key count may be wrong.
const ROOM_AT_MOST: u64 = 1 << 20;

/// The size of a CPU cache line, in bytes.
const LINE: usize = 64;

/// All keys, all leases, and the store's revision.
#[derive(Clone, Debug)]
pub(super) struct Data {
    map: KeyMap<Item>,
    leases: Leases,
    revision: u64,
    sums: Sums,
    /// The latest copy of another store.
    copy: Option<CopyState>,
    /// The first mismatch between memory and its hashes that a write has found.
    damage: OnceLock<Mismatch>,
    work: Work,
    /// The grant of the current transaction, if it names a queue, lock or election.
    pub(super) confined_to: Option<Grant>,
}

impl Default for Data {
    fn default() -> Self {
        let map = KeyMap::default();
        let leases = Leases::default();
        let damage = OnceLock::new();
        Self {
            map,
            leases,
            revision: FIRST_REVISION,
            sums: Sums::default(),
            copy: None,
            damage,
            work: Work::default(),
            confined_to: None,
        }
    }
}

/// A key's metadata after a write.
pub(super) struct WriteOutcome {
    pub(super) create_revision: u64,
    pub(super) version: u64,
    pub(super) lease: Option<LeaseId>,
}

/// What a write does to its key's lease.
#[derive(Clone, Copy)]
pub(super) enum Attachment {
    Keep,
    /// `None` detaches the key.
    Set(Option<LeaseId>),
}

impl Attachment {
    /// The lease of a key that had the lease `current`.
    fn after(self, current: Option<LeaseId>) -> Option<LeaseId> {
        match self {
            Self::Keep => current,
            Self::Set(lease) => lease,
        }
    }
}

impl Data {
    pub(super) fn map(&self) -> &KeyMap<Item> {
        &self.map
    }

    pub(super) fn leases(&self) -> &Leases {
        &self.leases
    }

    pub(super) fn leases_mut(&mut self) -> &mut Leases {
        &mut self.leases
    }

    /// The keys and leases, for moving them in memory. A change bypasses the sums.
    pub(super) fn memory_mut(&mut self) -> (&mut KeyMap<Item>, &mut Leases) {
        (&mut self.map, &mut self.leases)
    }

    pub(super) fn ranges(&self) -> Ranges<'_> {
        Ranges::new(&self.map)
    }

    /// What the current transaction sees of `keys`.
    pub(super) fn ranges_for(&self, keys: &KeyRange) -> Ranges<'_> {
        self.ranges().only(self.confined_to.as_ref().and_then(|grant| grant.listing(keys)))
    }

    pub(super) fn checks(&self) -> HashChecks<'_> {
        HashChecks::new(&self.map, &self.damage, &self.work)
    }

    pub(super) fn work(&self) -> &Work {
        &self.work
    }

    pub(super) fn damage(&self) -> Option<Mismatch> {
        self.damage.get().copied()
    }

    /// Keeps `cause`, unless other damage was found earlier.
    pub(super) fn note_damage(&self, cause: Mismatch) {
        _ = self.damage.set(cause);
    }

    /// See [`HashChecks::require_intact`].
    pub(super) fn require_intact(&self) -> Result<(), Failure> {
        self.checks().require_intact()
    }

    pub(super) fn copy(&self) -> Option<CopyState> {
        self.copy
    }

    pub(super) fn set_copy(&mut self, copy: Option<CopyState>) {
        self.copy = copy;
    }

    /// The copy that is under way.
    pub(super) fn copying(&self) -> Option<CopyState> {
        self.copy.filter(|copy| copy.stage != Stage::Done)
    }

    /// Refuses a write of a client while a copy is under way.
    pub(super) fn require_open(&self) -> Result<(), Failure> {
        if self.copying().is_some() { Err(takes_no_writes()) } else { Ok(()) }
    }

    pub(super) fn sums(&self) -> &Sums {
        &self.sums
    }

    pub(super) fn value_length(&self, key: &[u8]) -> Option<usize> {
        self.map.get(key).map(|item| item.value.len())
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision
    }

    pub(super) fn tally(&self) -> Tally {
        self.sums.tally
    }

    pub(super) fn quotas(&self) -> &Quotas {
        &self.sums.quotas
    }

    pub(super) fn queues(&self) -> &QueueIndex {
        &self.sums.queues
    }

    /// Sets the quotas of a state that is being loaded. Call this before loading its keys.
    pub(super) fn set_quotas(&mut self, quotas: Quotas) {
        self.sums.quotas = quotas;
    }

    /// Recomputes the tally from every item.
    pub(super) fn recount(&self) -> Tally {
        let mut tally = Tally::default();
        for (key, item) in self.map.iter() {
            tally.add(item.rehashed(key).tally(key));
        }
        tally
    }

    /// Iterates over the keys and items in order, starting at `from`.
    pub(super) fn from<'a>(
        &'a self,
        from: Bound<&[u8]>,
    ) -> impl Iterator<Item = (&'a SmallBytes, &'a Item)> + use<'a> {
        // Values are not prefetched: the caller may share a long value without reading it.
        self.map.from(from, |item| item.hash)
    }

    /// Iterates over the keys' encoded records in order, starting at `from`.
    pub(super) fn records<'a>(
        &'a self,
        from: Bound<&[u8]>,
        form: Form,
    ) -> impl Iterator<Item = record::Record> + use<'a> {
        let lines = |value: &[u8]| value.iter().step_by(LINE).fold(0, |sum, at| sum ^ at);
        let records =
            self.map.from(from, move |item| item.value.as_small().map_or(0, lines).into());
        records.map(move |(key, item)| record::Record {
            name: record::key_name(key),
            value: item.encode(form),
        })
    }

    /// The encoded record of `key`, if the key exists.
    pub(super) fn record(&self, key: &[u8]) -> Option<Bytes> {
        self.map.get(key).map(|item| item.encode(Form::Whole))
    }

    pub(super) fn current_values(&self) -> LargeValues {
        self.map.iter().map(|(_, item)| &item.value).collect()
    }

    pub(super) fn unreadable_keys(&self) -> Vec<Bytes> {
        if self.current_values().load().is_ok() {
            return Vec::new();
        }
        let keys = self.map.iter();
        keys.filter(|(_, item)| LargeValues::from_iter([&item.value]).load().is_err())
            .map(|(key, _)| key.bytes())
            .collect()
    }

    pub(super) fn has_lost_value(&self) -> bool {
        self.from(Bound::Unbounded).any(|(_, item)| item.value.is_lost())
    }

    /// Adds a key from another store, without recording a change in the history.
    pub(super) fn insert(&mut self, key: &[u8], item: Item) -> Slot {
        let key = SmallBytes::copied(key);
        self.sums.add(&key, &item);
        self.leases.reattach(&key, None, item.lease);
        self.map.insert(key, item)
    }

    /// Adds stored keys, which must be sorted and come after all existing keys. This empties
    /// `entries`.
    pub(super) fn load(&mut self, entries: &mut Vec<(SmallBytes, Item)>) {
        for (key, item) in &*entries {
            self.sums.add(key, item);
            self.leases.reattach(key, None, item.lease);
        }
        self.map.append(entries.drain(..));
    }

    /// Adds a stored key to the tally without keeping it; see [`Outline`](super::Outline).
    pub(super) fn tally_only(&mut self, key: &[u8], item: &Item) {
        self.sums.count(key, item);
    }

    /// Reserves memory for `keys` keys before a state is loaded.
    pub(super) fn reserve(&mut self, keys: u64) {
        self.map.reserve(usize::try_from(keys.min(ROOM_AT_MOST)).unwrap_or(0));
    }

    /// Sets the store's revision: for a load, a restore, a copy, or between the steps of a transaction.
    pub(super) fn set_revision(&mut self, revision: u64) {
        self.revision = revision;
    }

    /// Prefetches the items of `keys` into the CPU's cache.
    pub(super) fn fetch<'a>(&self, keys: impl Iterator<Item = &'a Bytes>) {
        self.map.fetch(keys.map(|key| &key[..]), |item| item.hash ^ item.mod_revision);
    }

    /// Sets `key` to the value that `decide` computes from the current item, and raises the
    /// revision. Nothing changes if `decide` fails. An existing key is looked up only once.
    pub(super) fn write<E>(
        &mut self,
        key: &[u8],
        lease: Attachment,
        rewrite: Rewrite,
        changes: &mut Changes,
        decide: impl FnOnce(Option<&Item>) -> Result<Value, E>,
    ) -> Result<WriteOutcome, E> {
        let revision = self.revision + 1;
        let written = if let Some((slot, key, item)) = self.map.get_mut(key) {
            let new_lease = lease.after(item.lease);
            let next = item.rewritten(key, decide(Some(item))?, revision, new_lease);
            self.leases.reattach(key, item.lease, new_lease);
            changes.written(slot, item.mod_revision);
            self.sums.replace(key, item, &next);
            let create_revision = next.create_revision;
            let version = next.version;
            let previous = std::mem::replace(item, next);
            changes.history.rewritten(key, item, Some(previous), rewrite);
            WriteOutcome { create_revision, version, lease: new_lease }
        } else {
            let new_lease = lease.after(None);
            let item = Item::created(key, decide(None)?, revision, new_lease);
            let key = SmallBytes::copied(key);
            self.leases.reattach(&key, None, new_lease);
            self.sums.add(&key, &item);
            changes.history.written(&key, &item, None);
            changes.written(self.map.insert(key, item), 0);
            WriteOutcome { create_revision: revision, version: 1, lease: new_lease }
        };
        self.revision = revision;
        Ok(written)
    }

    /// Makes the tentative appends to a key real. Its bytes and hashes stay the same.
    pub(super) fn commit_appends(&mut self, key: &[u8]) {
        let Some((_, _, item)) = self.map.get_mut(key) else { return };
        match item.value.committed() {
            Some(Ok(appended)) => {
                self.work.touch(appended.touched);
                item.value = appended.value;
            }
            Some(Err(cause)) => self.note_damage(cause),
            None => {}
        }
    }

    /// Removes `key`, and raises the revision if it was there.
    pub(super) fn remove(&mut self, key: &[u8], changes: &mut Changes) -> Option<Item> {
        self.remove_with(key, None, changes)
    }

    /// Like [`remove`](Self::remove). `ended` is the lease whose end caused the removal.
    fn remove_with(
        &mut self,
        key: &[u8],
        ended: Option<LeaseId>,
        changes: &mut Changes,
    ) -> Option<Item> {
        let (key, item) = self.map.remove(key)?;
        self.leases.reattach(&key, item.lease, None);
        changes.removed(&key, item.create_revision);
        self.sums.remove(&key, &item);
        self.revision += 1;
        changes.history.removed(&key, self.revision, &item, ended);
        Some(item)
    }

    /// Ends a lease and deletes all its keys at one revision. Returns the number of deleted keys,
    /// or `None` if the lease does not exist.
    pub(super) fn end_lease(&mut self, lease: LeaseId, changes: &mut Changes) -> Option<u64> {
        let keys = self.leases.end(lease, changes)?;
        if keys.iter().any(|key| self.checks().check_leased(key, lease).is_err()) {
            return Some(0);
        }
        self.work.visit(keys.len() as u64);
        let revision = self.revision;
        for key in &keys {
            self.revision = revision;
            self.remove_with(key, Some(lease), changes);
        }
        self.revision = revision + u64::from(!keys.is_empty());
        Some(keys.len() as u64)
    }

    /// The item of a key that must exist.
    pub(super) fn existing(&self, key: &[u8]) -> Result<&Item, Failure> {
        let message = "the key does not exist, so it has no value or lease to keep";
        self.map.get(key).ok_or_else(|| Failure::new(ErrorCode::BadRequest, message))
    }

    /// Refuses a write that attaches one more key to a lease that is full.
    pub(super) fn check_lease_room(&self, op: &WriteOp) -> Result<(), Failure> {
        let (WriteOp::Put { key, lease, .. } | WriteOp::Update { key, lease: Some(lease), .. }) =
            op
        else {
            return Ok(());
        };
        let Some(lease) = LeaseId::new(*lease) else { return Ok(()) };
        if self.map.get(key).is_some_and(|item| item.lease == Some(lease)) {
            return Ok(());
        }
        self.leases.check_room(lease)
    }

    /// Builds the result of a range delete before it runs. `room` limits the returned entries' bytes.
    pub(super) fn result_of_removal(
        &self,
        keys: &KeyRange,
        deleted: u64,
        room: Option<u64>,
        index: Index,
    ) -> OpResult {
        let previous = room.map(|room| self.ranges().entries(keys, room)).transpose()?;
        let revision = self.revision + u64::from(deleted > 0);
        Ok(Success::DeleteRange { revision, index: index.0, deleted, previous })
    }

    /// Removes the keys of a range, all at the next revision.
    pub(super) fn remove_range(&mut self, keys: &KeyRange, changes: &mut Changes) {
        let end = keys.end();
        let revision = self.revision + 1;
        // Keep these keys' leases even if they become empty, so that `quorate rollback` can undo
        // the delete of a prefix.
        let emptied = self.leases.take_emptied();
        let found = self.map.from(Bound::Included(keys.start()), |item| item.hash);
        for (key, item) in found.take_while(|(key, _)| is_before(key, end.as_deref())) {
            self.leases.reattach(key, item.lease, None);
            changes.removed(key, item.create_revision);
            self.sums.remove(key, item);
            changes.history.removed(key, revision, item, None);
            self.revision = revision;
        }
        self.leases.set_emptied(emptied);
        self.map.remove_between(keys.start(), end.as_deref());
    }

    /// Counts the keys of a range for removal. Fails if that count plus `used` exceeds `limit`.
    pub(super) fn count_for_removal(
        &self,
        keys: &KeyRange,
        limit: usize,
        used: usize,
    ) -> Result<u64, Failure> {
        let most = limit.saturating_sub(used);
        self.checks().check_range(keys, most);
        self.require_intact()?;
        let end = keys.end();
        let found = self.map.slots_between(keys.start(), end.as_deref());
        let count = found.take(most.saturating_add(1)).count();
        if count <= most {
            return Ok(count as u64);
        }
        let message = format!(
            "the range has more than {most} keys, and at most {limit} are removed at once: remove a \
             part at a time"
        );
        Err(Failure::new(ErrorCode::TooLarge, message))
    }

    /// Sets the quota of a prefix, or removes it if `bytes` is 0. It visits the keys of a new prefix.
    pub(super) fn set_quota(&mut self, prefix: &[u8], bytes: u64) -> Result<(), Failure> {
        if bytes == 0 {
            self.sums.quotas.remove(prefix);
            return Ok(());
        }
        let keys = self.map.from(Bound::Included(prefix), |item| item.hash);
        let keys = keys.take_while(|(key, _)| key.starts_with(prefix));
        let keys = keys.inspect(|_| self.work.visit(1));
        self.sums.quotas.set(prefix, bytes, keys.map(|(key, item)| (&key[..], item.value.len())))
    }

    /// Checks the quotas of the keys that were written and exist now. `earlier` has the sizes
    /// from before those writes. With `may_create`, new keys may use a reserve as overwrites do.
    pub(super) fn check_quotas(
        &mut self,
        undo_log: &[(SmallBytes, Option<Item>)],
        earlier: &Quotas,
        has_appended: bool,
        may_create: bool,
    ) -> Result<(), Failure> {
        if self.sums.quotas.is_empty() {
            return Ok(());
        }
        let mut seen = BTreeSet::new();
        // A key's first item in the undo log is the one from before the transaction.
        let mut written =
            undo_log.iter().filter(|(key, _)| self.map.get(key).is_some() && seen.insert(key));
        written.try_for_each(|(key, before)| {
            let is_overwrite = (before.is_some() || may_create) && !has_appended;
            self.sums.quotas.check(key, earlier, is_overwrite)
        })
    }

    /// Undoes a write: gives `key` its earlier item, or removes it if it had none. The caller then
    /// calls [`reset`](Self::reset).
    pub(super) fn put_back(&mut self, key: SmallBytes, item: Option<Item>, changes: &mut Changes) {
        if !self.checks().can_restore(&key) {
            return;
        }
        let lease = |item: Option<&Item>| item.and_then(|item| item.lease);
        self.leases.reattach(&key, lease(self.map.get(&key)), lease(item.as_ref()));
        let Some(item) = item else {
            self.map.remove(&key);
            return;
        };
        let slot = match self.map.get_mut(&key) {
            Some((slot, _, there)) => {
                *there = item;
                slot
            }
            None => self.map.insert(key, item),
        };
        // A deleted and restored key may be in a different slot, which is not tracked yet.
        changes.written(slot, 0);
    }

    /// Ends a rollback, with the revision and the sums from before the writes.
    pub(super) fn reset(&mut self, revision: u64, sums: Sums) {
        self.revision = revision;
        self.sums = sums;
    }

    /// Removes all keys, without events.
    pub(super) fn clear_keys(&mut self, changes: &mut Changes) {
        for (key, item) in std::mem::take(&mut self.map).iter() {
            self.leases.reattach(key, item.lease, None);
            changes.removed(key, item.create_revision);
            self.sums.remove(key, item);
        }
    }

    /// Applies a change that another store has made, with that store's revisions.
    pub(super) fn copy_change(&mut self, version: &Version, changes: &mut Changes) {
        let key = &version.key;
        if version.is_removal() {
            self.revision = version.mod_revision - 1;
            // At the compacted revision, the source has the removal but not the removed value.
            if self.remove(key, changes).is_none() {
                changes.history.removed_unknown(key, version.mod_revision);
            }
            return;
        }
        let item = version.item();
        if let Some((slot, key, current)) = self.map.get_mut(key) {
            self.leases.reattach(key, current.lease, item.lease);
            self.sums.replace(key, current, &item);
            changes.written(slot, current.mod_revision);
            let before = std::mem::replace(current, item);
            changes.history.written(key, current, Some(before));
        } else {
            let key = SmallBytes::copied(key);
            self.leases.reattach(&key, None, item.lease);
            self.sums.add(&key, &item);
            changes.history.written(&key, &item, None);
            changes.written(self.map.insert(key, item), 0);
        }
    }
}

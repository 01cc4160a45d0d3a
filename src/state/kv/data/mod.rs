//! The keys and their values, and the writes that change them.

use std::ops::Bound;
use std::sync::OnceLock;

use bytes::Bytes;
use quorate_protocol::types::{Index, LeaseId};
use quorate_protocol::wire::client::{ErrorCode, Expect, Failure, KeyValue, OpResult, Success};

use super::command::write::WriteOp;
use super::copy::CopyState;
use super::digest::Tally;
use super::dirty_records::Changes;
use super::item::{FIRST_REVISION, Item};
use super::key_map::small_bytes::SmallBytes;
use super::key_map::{KeyMap, Slot};
use super::quotas::Quotas;
use super::record;
use super::value::Value;
use super::value::encoding::Form;
use super::verify::Mismatch;
use leases::{Leases, named_lease, no_lease};
use running_totals::Sums;

mod conditions;
mod cost_estimate;
mod growth_estimate;
mod hash_checks;
mod lease_repack;
pub(super) mod leases;
mod migration_steps;
pub(super) mod ranges;
pub(super) mod reply_size;
mod running_totals;
mod scan_limit;
mod transaction;

/// The most keys to reserve memory for in advance, because a header's key count may be wrong.
const ROOM_AT_MOST: u64 = 1 << 20;

/// The size of a processor cache line, in bytes.
const LINE: usize = 64;

/// All keys, all leases, and the store's revision.
#[derive(Clone, Debug)]
pub(super) struct Data {
    pub(super) map: KeyMap<Item>,
    pub(super) leases: Leases,
    revision: u64,
    sums: Sums,
    /// The latest copy of another store.
    pub(super) copy: Option<CopyState>,
    /// What a write has found in a key that it depends on.
    pub(super) damage: OnceLock<Mismatch>,
}

impl Default for Data {
    fn default() -> Self {
        let map = KeyMap::default();
        let leases = Leases::default();
        let damage = OnceLock::new();
        Self { map, leases, revision: FIRST_REVISION, sums: Sums::default(), copy: None, damage }
    }
}

/// A key's metadata after a write.
struct WriteOutcome {
    create_revision: u64,
    version: u64,
    lease: Option<LeaseId>,
}

/// What a write does to its key's lease.
#[derive(Clone, Copy)]
enum Attachment {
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
        self.sums.add(key, item);
    }

    /// Reserves memory for `keys` keys before a state is loaded.
    pub(super) fn reserve(&mut self, keys: u64) {
        self.map.reserve(usize::try_from(keys.min(ROOM_AT_MOST)).unwrap_or(0));
    }

    /// Sets the store's revision when a state is loaded or restored.
    pub(super) fn set_revision(&mut self, revision: u64) {
        self.revision = revision;
    }

    /// Prefetches the items of `keys` into the processor's cache.
    pub(super) fn fetch<'a>(&self, keys: impl Iterator<Item = &'a Bytes>) {
        self.map.fetch(keys.map(|key| &key[..]), |item| item.hash ^ item.mod_revision);
    }

    /// Executes one write.
    pub(super) fn execute(
        &mut self,
        op: WriteOp,
        value_bytes: u64,
        index: Index,
        changes: &mut Changes,
    ) -> OpResult {
        self.require_open()?;
        self.check_write(&op)?;
        self.check_lease_room(&op)?;
        // A failed write or a copy may have left entries in the list of emptied leases.
        self.leases.set_emptied(Vec::new());
        let success = if self.sums.quotas.may_refuse(&op) {
            self.try_write(op, value_bytes, index, changes)?
        } else {
            self.execute_unlimited(op, value_bytes, index, changes)?
        };
        self.leases.end_emptied(changes);
        Ok(success)
    }

    /// Like [`Self::execute`], without the limit on the keys of a lease.
    fn execute_unlimited(
        &mut self,
        op: WriteOp,
        value_bytes: u64,
        index: Index,
        changes: &mut Changes,
    ) -> OpResult {
        match op {
            WriteOp::Put { key, value, return_previous, lease } => {
                let lease = LeaseId::new(lease);
                self.leases.check_exists(lease)?;
                Ok(self.put(&key, &value, lease, return_previous, index, changes))
            }
            WriteOp::Update { key, value, lease, return_previous } => {
                self.leases.check_exists(lease.and_then(LeaseId::new))?;
                let item = self.existing(&key)?;
                let value = value.unwrap_or_else(|| item.value.read_or_exit());
                let lease = lease.map_or(item.lease, LeaseId::new);
                Ok(self.put(&key, &value, lease, return_previous, index, changes))
            }
            WriteOp::Append { key, value } => {
                self.append(&key, &value, value_bytes, index, changes)
            }
            WriteOp::Delete { key, return_previous } => {
                Ok(self.delete(&key, return_previous, index, changes))
            }
            WriteOp::CompareAndSwap { key, expect, value } => {
                Ok(self.compare_and_swap(copied(&key), &expect, value, index, changes))
            }
            WriteOp::Increment { key, by } => self.increment(&key, by, index, changes),
            WriteOp::DeleteRange { keys, return_previous } => {
                let room = return_previous.then(|| reply_size::answer_bytes(value_bytes));
                let count = self.count_for_removal(&keys, ranges::REMOVED, 0)?;
                let success = self.result_of_removal(&keys, count, room, index)?;
                self.remove_range(&keys, changes);
                Ok(success)
            }
            WriteOp::Transaction(transaction) => {
                self.transact(*transaction, value_bytes, index, changes)
            }
            WriteOp::GrantLease { lease, ttl_ms } => {
                // The node that took the request has replaced 0 by a random number.
                let unnumbered = || Failure::new(ErrorCode::BadRequest, "a lease has the number 0");
                let lease = LeaseId::new(lease).ok_or_else(unnumbered)?;
                self.leases.grant(lease, ttl_ms, changes).map(Success::Lease)
            }
            WriteOp::RevokeLease { lease } => {
                let deleted =
                    self.end_lease(named_lease(lease)?, changes).ok_or_else(|| no_lease(lease))?;
                let revision = self.revision;
                let index = index.0;
                let previous = None;
                Ok(Success::Delete { revision, index, deleted, previous })
            }
            WriteOp::EndLeaseWhenEmpty { lease } => {
                self.leases.end_when_empty(named_lease(lease)?, changes).map(Success::Lease)
            }
            WriteOp::Access(_) | WriteOp::Users(_) | WriteOp::Copy(_) => {
                Err(Failure::new(ErrorCode::Internal, "this write cannot be in a transaction"))
            }
            WriteOp::SetQuota { prefix, bytes } => {
                self.set_quota(&prefix, bytes)?;
                Ok(Success::Put { revision: self.revision, index: index.0, previous: None })
            }
            WriteOp::Compact { revision } => {
                let oldest = changes.history.compact(revision, self.revision)?;
                Ok(Success::Compact { revision: self.revision, index: index.0, oldest })
            }
        }
    }

    /// The item of a key that must exist.
    fn existing(&self, key: &[u8]) -> Result<&Item, Failure> {
        let message = "the key does not exist, so it has no value or lease to keep";
        self.map.get(key).ok_or_else(|| Failure::new(ErrorCode::BadRequest, message))
    }

    /// Refuses a write that attaches one more key to a lease that is full.
    fn check_lease_room(&self, op: &WriteOp) -> Result<(), Failure> {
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

    /// Ends a lease and deletes all its keys at one revision. Returns the number of deleted keys,
    /// or `None` if the lease does not exist.
    pub(super) fn end_lease(&mut self, lease: LeaseId, changes: &mut Changes) -> Option<u64> {
        let keys = self.leases.end(lease, changes)?;
        if keys.iter().any(|key| self.check_leased(key, lease).is_err()) {
            return Some(0);
        }
        let revision = self.revision;
        for key in &keys {
            self.revision = revision;
            self.remove_with(key, Some(lease), changes);
        }
        self.revision = revision + u64::from(!keys.is_empty());
        Some(keys.len() as u64)
    }

    fn put(
        &mut self,
        key: &[u8],
        value: &[u8],
        lease: Option<LeaseId>,
        return_previous: bool,
        index: Index,
        changes: &mut Changes,
    ) -> Success {
        let mut previous = None;
        let Ok(_) = self.write(key, Attachment::Set(lease), changes, |item| {
            let asked = return_previous.then(|| copied(key));
            previous = asked.map(|key| item.map(|item| item.entry(key)));
            Ok::<_, std::convert::Infallible>(Value::copied(value))
        });
        Success::Put { revision: self.revision, index: index.0, previous }
    }

    fn append(
        &mut self,
        key: &[u8],
        tail: &[u8],
        limit: u64,
        index: Index,
        changes: &mut Changes,
    ) -> OpResult {
        let mut length = 0;
        self.write(key, Attachment::Keep, changes, |item| {
            let head = item.map(|item| &item.value);
            length = head.map_or(0, Value::len) as u64 + tail.len() as u64;
            if length > limit {
                return Err(too_large(length, limit));
            }
            let joined = head.map(|head| head.with(|head| Value::joined(head, tail)));
            Ok(joined.unwrap_or_else(|| Value::copied(tail)))
        })?;
        Ok(Success::Append { revision: self.revision, index: index.0, length })
    }

    fn delete(
        &mut self,
        key: &Bytes,
        return_previous: bool,
        index: Index,
        changes: &mut Changes,
    ) -> Success {
        let removed = self.remove(key, changes);
        let deleted = u64::from(removed.is_some());
        let previous = return_previous.then(|| removed.map(|item| item.entry(copied(key))));
        Success::Delete { revision: self.revision, index: index.0, deleted, previous }
    }

    fn compare_and_swap(
        &mut self,
        key: Bytes,
        expect: &Expect,
        value: Option<Bytes>,
        index: Index,
        changes: &mut Changes,
    ) -> Success {
        let (swapped, entry) = match value {
            Some(value) => match self.swap(key.clone(), expect, &value, changes) {
                Ok(entry) => (true, Some(entry)),
                Err(found) => (false, found.map(|item| item.entry(key))),
            },
            None => match self.map.get(&key) {
                found if !is_expected(expect, found) => (false, found.map(|item| item.entry(key))),
                _ => {
                    self.remove(&key, changes);
                    (true, None)
                }
            },
        };
        Success::CompareAndSwap { revision: self.revision, index: index.0, swapped, entry }
    }

    /// Writes `key` if it matches `expect`, and returns the new entry. Otherwise returns the
    /// current item as the error.
    fn swap(
        &mut self,
        key: Bytes,
        expect: &Expect,
        value: &[u8],
        changes: &mut Changes,
    ) -> Result<KeyValue, Option<Item>> {
        let held = Value::copied(value);
        // The session caches the reply, which should not hold a second copy of the value.
        let value = held.read_or_exit();
        let written = self.write(&key, Attachment::Keep, changes, |item| {
            if is_expected(expect, item) { Ok(held) } else { Err(item.cloned()) }
        })?;
        Ok(KeyValue {
            key,
            value,
            create_revision: written.create_revision,
            mod_revision: self.revision,
            version: written.version,
            lease: LeaseId::or_zero(written.lease),
        })
    }

    fn increment(&mut self, key: &[u8], by: i64, index: Index, changes: &mut Changes) -> OpResult {
        let mut number = 0;
        self.write(key, Attachment::Keep, changes, |item| {
            let found = item.map_or(Some(0), |item| item.value.with(parse_number));
            let found = found.ok_or_else(not_a_number)?;
            number = found.checked_add(by).ok_or_else(|| overflow(found, by))?;
            Ok(Value::copied(number.to_string().as_bytes()))
        })?;
        Ok(Success::Increment { revision: self.revision, index: index.0, number })
    }

    /// Sets `key` to the value that `decide` computes from the current item, and raises the
    /// revision. Nothing changes if `decide` fails. An existing key is looked up only once.
    fn write<E>(
        &mut self,
        key: &[u8],
        lease: Attachment,
        changes: &mut Changes,
        decide: impl FnOnce(Option<&Item>) -> Result<Value, E>,
    ) -> Result<WriteOutcome, E> {
        let revision = self.revision + 1;
        let written = if let Some((slot, key, item)) = self.map.get_mut(key) {
            let new_lease = lease.after(item.lease);
            let next = item.rewritten(key, decide(Some(item))?, revision, new_lease);
            self.leases.reattach(key, item.lease, new_lease);
            changes.written(slot, item.mod_revision);
            self.sums.add(key, &next);
            self.sums.remove(key, item);
            let create_revision = next.create_revision;
            let version = next.version;
            let previous = std::mem::replace(item, next);
            changes.history.written(key, item, Some(previous));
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

    /// Removes `key`, and raises the revision if it was there.
    fn remove(&mut self, key: &[u8], changes: &mut Changes) -> Option<Item> {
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
}

/// Copies a key for a reply. The session keeps the reply, and a slice would keep the whole batch in
/// memory.
fn copied(key: &[u8]) -> Bytes {
    Bytes::copy_from_slice(key)
}

fn is_expected(expect: &Expect, found: Option<&Item>) -> bool {
    match expect {
        Expect::Absent | Expect::ModRevision(0) => found.is_none(),
        Expect::Value(value) => found.is_some_and(|item| item.value.with(|own| own == value)),
        Expect::ModRevision(revision) => found.is_some_and(|item| item.mod_revision == *revision),
    }
}

/// Parses an `i64` written as ASCII digits with an optional leading `-`. Rejects a `+`, spaces and
/// an empty value. Accepts leading zeros and `-0`, although an increment never writes them.
fn parse_number(value: &[u8]) -> Option<i64> {
    if value.first() == Some(&b'+') {
        return None;
    }
    std::str::from_utf8(value).ok()?.parse().ok()
}

fn not_a_number() -> Failure {
    let message = "the value is not a decimal integer of 64 bits, so nothing can be added to \
                   it: put a number first";
    Failure::new(ErrorCode::BadRequest, message)
}

fn overflow(found: i64, by: i64) -> Failure {
    let message = format!("{found} plus {by} overflows a 64-bit integer: use a `by` closer to 0");
    Failure::new(ErrorCode::BadRequest, message)
}

fn too_large(size: u64, limit: u64) -> Failure {
    let message =
        format!("the value would be {size} bytes long, the limit is {limit}: append less");
    Failure::new(ErrorCode::TooLarge, message)
}

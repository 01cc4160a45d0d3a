//! Client leases and the keys attached to them. (The leader's read lease is in
//! `src/raft/leader/reads.rs`.)
//!
//! A lease expires when the cluster clock has advanced by its time to live since its last renewal.
//! The clock never runs ahead of real time (see [`ClockProposer`](crate::kv::ClockProposer)), and a
//! renewal counts from the clock's next advance. So no lease expires early, whatever happens to
//! leaders and their clocks. A lease may expire late, by about one advance.
//!
//! A renewal updates only the lease itself. Its position in the expiry queue is corrected when its
//! old deadline is reached.
//!
//! # How a lease expires
//!
//! 1. The leader proposes a `Clock` command (`clock_proposer.rs`).
//! 2. Every replica applies the command in `StateMachine::advance` (`state_machine/mod.rs`).
//! 3. [`Leases::advance`] returns the expired leases.
//! 4. `Data::end_lease` (`data/mod.rs`) removes each of them and deletes its keys.

use std::ops::Bound;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};
use quorate_protocol::types::{LeaseId, TokenId};
use quorate_protocol::wire::client::{ErrorCode, Failure, Grant, Lease};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::fair_shares::Shares;
use crate::kv::command::drawn;
use crate::kv::digest::{self, Tally};
use crate::kv::dirty_records::Changes;
use crate::kv::item::Item;
use crate::kv::key_map::KeyMap;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::record::{self, LeaseRecord, Record};
use crate::kv::repack::mover::Mover;
use crate::kv::repack::trees;

/// The estimated memory of a lease, including its share of the maps.
pub const LEASE_BYTES: u64 = 192;

/// The most keys that one lease may have, unless a transaction lifts the limit. They are deleted at
/// one revision, while nothing else is applied. Replicas must agree on this constant and the next, so they must never change.
const MOST_KEYS: u64 = 10_000;

/// Once this many keys have expired in one log entry, further leases wait for the next advance.
const ENDED_KEYS: u64 = 10_000;

/// The most leases in one page of the lease list.
const PAGE: usize = 10_000;

/// The deadline of a lease that was just granted or renewed: the next clock advance sets the real
/// one. This value is stored and hashed.
const DEADLINE_PENDING: u64 = 0;

/// The `queued_ms` of a lease that is not in the expiry queue.
const NOT_QUEUED: u64 = 0;

/// All leases.
#[derive(Clone, Debug, Default)]
pub(in crate::kv) struct Leases {
    map: OrdMap<LeaseId, LeaseState>,
    /// The expiry queue, as (time to check, lease number). The time may be before the deadline.
    queue: OrdSet<(u64, LeaseId)>,
    /// The leases that get their deadline at the next clock advance.
    renewed: Vec<LeaseId>,
    /// All attached keys, as (lease number, key). Long keys are shared with the map of keys.
    keys: OrdSet<(LeaseId, SmallBytes)>,
    /// The leases that end when they are empty, and have lost their last key in the current write.
    emptied: Vec<LeaseId>,
    /// The leases that the current write has granted to single keys. A rollback ends them.
    granted: Vec<LeaseId>,
    tally: Tally,
    /// How many leases were granted since the state was loaded.
    grants: u64,
    /// The token of the current write, which owns the leases that it grants.
    pub(in crate::kv) caller: Option<TokenId>,
    /// Whether the current write reserves them; see [`Leases::reserved_for`].
    pub(in crate::kv) reserves: bool,
    /// How many leases each token has.
    pub(in crate::kv) shares: Shares,
}

#[derive(Clone, Debug)]
pub(super) struct LeaseState {
    ttl_ms: u64,
    /// The expiry time on the cluster clock, or [`DEADLINE_PENDING`].
    deadline_ms: u64,
    /// The lease's time in the expiry queue, or [`NOT_QUEUED`].
    queued_ms: u64,
    keys: u64,
    /// See [`Leases::end_when_empty`]. Stored hashes leave it out, so it must stay unhashed.
    ends_when_empty: bool,
    /// The token that granted it. Unless the lease is reserved, one replica's stored lease may lack
    /// it. It must then stay unhashed, and no entry's outcome may depend on it.
    owner: Option<TokenId>,
    /// See [`Leases::reserved_for`].
    is_reserved: bool,
    /// The period of the lease's last change; see [`Changes`].
    period: u64,
    /// The sequence number of its grant; 0 if it was loaded. Not stored, and only used for sorting.
    serial: u64,
}

impl LeaseState {
    fn tally(&self, number: LeaseId) -> Tally {
        let hash = digest::lease([number.get(), self.ttl_ms, self.deadline_ms]);
        let owner = digest::lease_owner(number, self.owner.filter(|_| self.is_reserved));
        Tally { hash: hash.wrapping_add(owner), bytes: LEASE_BYTES }
    }

    /// Sets the deadline, and updates the tally of all leases, whose hash covers it.
    fn set_deadline(&mut self, number: LeaseId, deadline_ms: u64, total: &mut Tally) {
        total.remove(self.tally(number));
        self.deadline_ms = deadline_ms;
        total.add(self.tally(number));
    }

    fn encode(&self) -> Bytes {
        let Self { ttl_ms, deadline_ms, ends_when_empty, owner, is_reserved, .. } = *self;
        let owner = TokenId::or_zero(owner);
        LeaseRecord { ttl_ms, deadline_ms, ends_when_empty, owner, is_reserved }.encode()
    }
}

impl Leases {
    pub(in crate::kv) fn len(&self) -> u64 {
        self.map.len() as u64
    }

    pub(in crate::kv) fn tally(&self) -> Tally {
        self.tally
    }

    /// Recomputes the tally from every lease.
    pub(in crate::kv) fn recount(&self) -> Tally {
        let mut tally = Tally::default();
        self.map.iter().for_each(|(number, lease)| tally.add(lease.tally(*number)));
        tally
    }

    /// Iterates over the leases' encoded records in order, starting at `from`.
    pub(in crate::kv) fn records(&self, from: Bound<LeaseId>) -> impl Iterator<Item = Record> + '_ {
        self.map.range((from, Bound::Unbounded)).map(|(number, lease)| Record {
            name: record::lease_name(*number),
            value: lease.encode(),
        })
    }

    /// The encoded record of a lease, if the lease exists.
    pub(in crate::kv) fn record(&self, number: LeaseId) -> Option<Bytes> {
        self.map.get(&number).map(LeaseState::encode)
    }

    /// Loads a lease from its stored record. Its keys must already be loaded.
    pub(in crate::kv) fn insert(&mut self, number: LeaseId, record: &LeaseRecord) {
        let LeaseRecord { ttl_ms, deadline_ms, ends_when_empty, owner, is_reserved } = *record;
        let owner = TokenId::new(owner);
        let keys = self.keys_of(number).count() as u64;
        let lease = LeaseState {
            ttl_ms,
            deadline_ms,
            queued_ms: deadline_ms,
            keys,
            ends_when_empty,
            owner,
            is_reserved,
            period: 0,
            serial: 0,
        };
        self.tally.add(lease.tally(number));
        self.shares.add(owner.into(), 1);
        if deadline_ms == DEADLINE_PENDING {
            self.renewed.push(number);
        } else {
            self.queue.insert((deadline_ms, number));
        }
        self.map.insert(number, lease);
    }

    /// Creates a lease. Fails if the number is in use.
    pub(in crate::kv) fn grant(
        &mut self,
        number: LeaseId,
        ttl_ms: u64,
        changes: &mut Changes,
    ) -> Result<Lease, Failure> {
        if self.map.contains_key(&number) {
            let message =
                format!("lease {number} already exists: leave `lease` out to get a new one");
            return Err(Failure::new(ErrorCode::BadRequest, message));
        }
        let period = changes.lease(number, 0);
        self.grants += 1;
        self.shares.add(self.caller.into(), 1);
        let lease = LeaseState {
            serial: self.grants,
            ttl_ms,
            deadline_ms: DEADLINE_PENDING,
            queued_ms: NOT_QUEUED,
            // A copy may bring keys before their lease.
            keys: self.keys_of(number).count() as u64,
            ends_when_empty: false,
            owner: self.caller,
            is_reserved: self.reserves,
            period,
        };
        self.tally.add(lease.tally(number));
        self.map.insert(number, lease);
        self.renewed.push(number);
        Ok(Lease { lease: number.get(), ttl_ms, ..Lease::default() })
    }

    /// An unused number for the lease of a key that is written at `revision`.
    pub(in crate::kv) fn number_for(&self, key: &[u8], revision: u64) -> LeaseId {
        let numbers = (0..).filter_map(|attempt| LeaseId::new(own_lease(key, revision, attempt)));
        let mut unused = numbers.filter(|number| !self.map.contains_key(number));
        unused.next().expect("there are more numbers than leases")
    }

    /// Creates the lease that a key was just attached to. It ends when it is empty.
    pub(in crate::kv) fn grant_own(
        &mut self,
        number: LeaseId,
        ttl_ms: u64,
        changes: &mut Changes,
    ) -> Result<(), Failure> {
        self.grant(number, ttl_ms, changes)?;
        self.granted.push(number);
        self.end_when_empty(number, changes).map(drop)
    }

    /// Forgets what earlier writes have emptied and granted.
    pub(in crate::kv) fn begin_write(&mut self) {
        self.emptied = Vec::new();
        self.granted.clear();
    }

    /// Undoes the grants of the current write, whose keys are restored.
    pub(in crate::kv) fn roll_back(&mut self, changes: &mut Changes) {
        while let Some(number) = self.granted.pop() {
            self.end(number, changes);
        }
    }

    /// Ends a lease after the current write, unless it has keys then.
    pub(in crate::kv) fn end_if_empty(&mut self, number: LeaseId) {
        self.emptied.push(number);
    }

    /// Gives every lease its full time to live again. A restore needs this, because it resets the
    /// clock. Also clears `ends_when_empty`, as 0.9.0 does: all nodes must restore the same state.
    pub(in crate::kv) fn restart_all(&mut self) {
        let numbers: Vec<LeaseId> = self.map.keys().copied().collect();
        self.queue.clear();
        self.renewed.clone_from(&numbers);
        for number in numbers {
            let Some(lease) = self.map.get_mut(&number) else { continue };
            lease.set_deadline(number, DEADLINE_PENDING, &mut self.tally);
            lease.queued_ms = NOT_QUEUED;
            lease.ends_when_empty = false;
        }
    }

    /// Like [`Self::restart_all`] for some leases, which may have just expired.
    pub(in crate::kv) fn restart(&mut self, numbers: &[LeaseId], changes: &mut Changes) {
        self.renew(numbers.iter().copied(), changes);
        for number in numbers {
            let Some(lease) = self.map.get_mut(number) else { continue };
            self.queue.remove(&(std::mem::replace(&mut lease.queued_ms, NOT_QUEUED), *number));
        }
    }

    /// The number of each lease, and its time to live in milliseconds.
    pub(in crate::kv) fn times(&self) -> impl Iterator<Item = (LeaseId, u64)> {
        self.map.iter().map(|(number, lease)| (*number, lease.ttl_ms))
    }

    /// The number of each lease, and the token that granted it.
    pub(in crate::kv) fn owners(&self) -> impl Iterator<Item = (LeaseId, Option<TokenId>)> {
        self.map.iter().map(|(number, lease)| (*number, lease.owner))
    }

    pub(in crate::kv) fn owner(&self, number: LeaseId) -> Option<TokenId> {
        self.map.get(&number)?.owner
    }

    /// The token that granted a lease, if the lease is reserved and has no keys that protect it.
    pub(in crate::kv) fn reserved_for(&self, number: LeaseId) -> Option<TokenId> {
        self.map.get(&number).filter(|lease| lease.is_reserved && lease.keys == 0)?.owner
    }

    /// Restarts the time to live of these leases at the next clock advance. Leases that no longer
    /// exist are skipped; the node reports that to the renewing client.
    pub(in crate::kv) fn renew(
        &mut self,
        numbers: impl Iterator<Item = LeaseId>,
        changes: &mut Changes,
    ) {
        for number in numbers {
            let Some(lease) = self.map.get_mut(&number) else { continue };
            if lease.deadline_ms != DEADLINE_PENDING {
                lease.set_deadline(number, DEADLINE_PENDING, &mut self.tally);
                lease.period = changes.lease(number, lease.period);
                self.renewed.push(number);
            }
        }
    }

    /// Sets the pending deadlines from `clock_ms`, and returns the expired leases in order.
    pub(in crate::kv) fn advance(&mut self, clock_ms: u64, changes: &mut Changes) -> Vec<LeaseId> {
        for number in std::mem::take(&mut self.renewed) {
            let Some(lease) =
                self.map.get_mut(&number).filter(|lease| lease.deadline_ms == DEADLINE_PENDING)
            else {
                continue;
            };
            lease.set_deadline(number, clock_ms.saturating_add(lease.ttl_ms), &mut self.tally);
            lease.period = changes.lease(number, lease.period);
            if lease.queued_ms == NOT_QUEUED {
                lease.queued_ms = lease.deadline_ms;
                self.queue.insert((lease.deadline_ms, number));
            }
        }
        let mut ended = Vec::new();
        let mut keys = 0;
        while let Some((at, number)) = self.queue.get_min().copied()
            && at <= clock_ms
            && keys < ENDED_KEYS
        {
            self.queue.remove(&(at, number));
            let lease = self.map.get_mut(&number).expect("a queued lease exists");
            lease.queued_ms = lease.deadline_ms;
            if lease.deadline_ms > at {
                self.queue.insert((lease.deadline_ms, number));
            } else {
                keys += lease.keys;
                ended.push(number);
            }
        }
        ended
    }

    /// Removes a lease and returns its keys, which the caller must delete. Returns `None` if the
    /// lease does not exist.
    pub(in crate::kv) fn end(
        &mut self,
        number: LeaseId,
        changes: &mut Changes,
    ) -> Option<Vec<SmallBytes>> {
        let lease = self.map.remove(&number)?;
        self.tally.remove(lease.tally(number));
        self.shares.remove(lease.owner.into(), 1);
        self.queue.remove(&(lease.queued_ms, number));
        changes.lease(number, lease.period);
        Some(self.keys_of(number).cloned().collect())
    }

    /// Makes a lease end as soon as a write leaves it without keys. Each write of a key with a time
    /// to live creates its own lease, which would otherwise remain until that time is over.
    pub(in crate::kv) fn end_when_empty(
        &mut self,
        number: LeaseId,
        changes: &mut Changes,
    ) -> Result<Lease, Failure> {
        let lease = self.map.get_mut(&number).ok_or_else(|| no_lease(number.get()))?;
        lease.ends_when_empty = true;
        lease.period = changes.lease(number, lease.period);
        self.emptied.push(number);
        Ok(Lease { lease: number.get(), ttl_ms: lease.ttl_ms, ..Lease::default() })
    }

    /// Takes the leases that have become empty since the last call.
    pub(super) fn take_emptied(&mut self) -> Vec<LeaseId> {
        std::mem::take(&mut self.emptied)
    }

    /// Replaces the list of leases that have become empty.
    pub(super) fn set_emptied(&mut self, emptied: Vec<LeaseId>) {
        self.emptied = emptied;
    }

    /// Ends the leases that a write has left empty. A transaction may have given them keys again.
    pub(in crate::kv) fn end_emptied(&mut self, changes: &mut Changes) {
        while let Some(number) = self.emptied.pop() {
            if self.key_count(number) == 0 {
                self.end(number, changes);
            }
        }
    }

    /// The cluster-clock time until the next lease might expire; 0 if a lease has no deadline yet.
    pub(in crate::kv) fn next_end_ms(&self, clock_ms: u64) -> Option<u64> {
        let granted = self.renewed.first().map(|_| 0);
        granted.or_else(|| self.queue.get_min().map(|(at, _)| at.saturating_sub(clock_ms)))
    }

    /// Whether a lease may end when the cluster's clock reaches `clock_ms`.
    pub(in crate::kv) fn may_end_by(&self, clock_ms: u64) -> bool {
        self.queue.get_min().is_some_and(|(at, _)| *at <= clock_ms)
    }

    /// How many keys a lease has; 0 if it does not exist.
    pub(in crate::kv) fn key_count(&self, number: LeaseId) -> u64 {
        self.map.get(&number).map_or(0, |lease| lease.keys)
    }

    /// Checks that a key's new lease exists, if it gets one.
    pub(in crate::kv) fn check_exists(&self, number: Option<LeaseId>) -> Result<(), Failure> {
        match number {
            Some(number) if !self.map.contains_key(&number) => Err(no_lease(number.get())),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that the lease has room for another key.
    pub(super) fn check_room(&self, number: LeaseId) -> Result<(), Failure> {
        if self.key_count(number) < MOST_KEYS {
            return Ok(());
        }
        let message =
            format!("lease {number} has reached the limit of {MOST_KEYS} keys: grant another one");
        Err(Failure::new(ErrorCode::TooLarge, message))
    }

    /// Detaches `key` from lease `from` and attaches it to lease `to`.
    pub(super) fn reattach(
        &mut self,
        key: &SmallBytes,
        from: Option<LeaseId>,
        to: Option<LeaseId>,
    ) {
        if from == to {
            return;
        }
        for (number, is_new) in [(from, false), (to, true)] {
            let Some(number) = number else { continue };
            let place = (number, key.clone());
            let changed = match is_new {
                true => self.keys.insert(place).is_none(),
                false => self.keys.remove(&place).is_some(),
            };
            if let Some(lease) = self.map.get_mut(&number).filter(|_| changed) {
                lease.keys = if is_new { lease.keys + 1 } else { lease.keys - 1 };
                if lease.ends_when_empty && lease.keys == 0 {
                    self.emptied.push(number);
                }
            }
        }
    }

    /// Whether `grant` covers all keys of a lease. The keys are sorted, so if the first and the
    /// last share a prefix, all of them have it. Replay needs the rule of 0.8.0: only the state machine
    /// checks this, so logs hold writes that it has refused.
    pub(in crate::kv) fn grant_covers_keys(&self, number: LeaseId, grant: &Grant) -> bool {
        let mut keys = self.keys_of(number);
        let first = keys.next();
        let last = keys.next_back();
        let begin =
            |prefix: &Bytes| [first, last].into_iter().flatten().all(|key| key.starts_with(prefix));
        grant.is_for_all_keys()
            || grant.prefixes.iter().any(begin)
            || self.keys_of(number).all(|key| grant.had_key_in_0_8(key))
    }

    pub(in crate::kv) fn keys_of(
        &self,
        number: LeaseId,
    ) -> impl DoubleEndedIterator<Item = &SmallBytes> {
        let first = |number| (number, SmallBytes::copied(&[]));
        let next = number.get().checked_add(1).and_then(LeaseId::new);
        let end = next.map(first).map_or(Bound::Unbounded, Bound::Excluded);
        self.keys.range((Bound::Included(first(number)), end)).map(|(_, key)| key)
    }

    /// Describes a lease for a reply. `with_keys` adds its keys and its remaining time.
    pub(in crate::kv) fn info(
        &self,
        number: LeaseId,
        clock_ms: u64,
        with_keys: bool,
    ) -> Result<Lease, Failure> {
        let lease = self.map.get(&number).ok_or_else(|| no_lease(number.get()))?;
        let (left_ms, keys) = if with_keys {
            let keys = self.keys_of(number).map(SmallBytes::bytes).collect();
            (Some(time_left_ms(lease, clock_ms)), Some(keys))
        } else {
            (None, None)
        };
        Ok(Lease { lease: number.get(), ttl_ms: lease.ttl_ms, left_ms, keys })
    }

    /// Describes a lease with its remaining time. The cost does not depend on its keys.
    pub(in crate::kv) fn time(&self, number: LeaseId, clock_ms: u64) -> Result<Lease, Failure> {
        let left_ms = self.map.get(&number).map(|lease| time_left_ms(lease, clock_ms));
        Ok(Lease { left_ms, ..self.info(number, clock_ms, false)? })
    }

    /// See [`StateMachine::leases_by_expiry`](crate::kv::StateMachine::leases_by_expiry).
    pub(in crate::kv) fn by_expiry(&self, clock_ms: u64) -> Vec<LeaseId> {
        let mut all: Vec<_> = self.map.iter().collect();
        all.sort_by_cached_key(|(_, lease)| (time_left_ms(lease, clock_ms), lease.serial));
        all.into_iter().map(|(number, _)| *number).collect()
    }

    /// Lists one page of the leases whose numbers are greater than `after`, or of all.
    pub(in crate::kv) fn list(&self, after: Option<LeaseId>, clock_ms: u64) -> Vec<Lease> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let page = self.map.range((from, Bound::Unbounded)).take(PAGE);
        let info = page.map(|(number, lease)| {
            let left_ms = Some(time_left_ms(lease, clock_ms));
            Lease { lease: number.get(), ttl_ms: lease.ttl_ms, left_ms, keys: None }
        });
        info.collect()
    }
}

/// The leases' part of a [pass](crate::kv::Repack); see [`trees`].
impl Leases {
    /// The attached keys share their blocks with `keys` again, where those have moved.
    pub(in crate::kv) fn rebuild_keys(
        &mut self,
        end: &mut Option<(LeaseId, SmallBytes)>,
        keys: &KeyMap<Item>,
        mover: &mut Mover,
    ) -> bool {
        trees::rebuild_set(&mut self.keys, end, mover, |(lease, key)| {
            (*lease, keys.get_with_key(key).map_or(key, |(current, _)| current).clone())
        })
    }

    pub(in crate::kv) fn rebuild_map(
        &mut self,
        end: &mut Option<LeaseId>,
        mover: &mut Mover,
    ) -> bool {
        trees::rebuild_map(&mut self.map, end, mover, |number, lease| (*number, lease.clone()))
    }

    pub(in crate::kv) fn rebuild_queue(
        &mut self,
        end: &mut Option<(u64, LeaseId)>,
        mover: &mut Mover,
    ) -> bool {
        trees::rebuild_set(&mut self.queue, end, mover, |entry| *entry)
    }
}

fn time_left_ms(lease: &LeaseState, clock_ms: u64) -> u64 {
    if lease.deadline_ms == DEADLINE_PENDING {
        lease.ttl_ms
    } else {
        lease.deadline_ms.saturating_sub(clock_ms)
    }
}

/// The number of the lease that `key` gets for itself at `revision`. `attempt` counts the numbers that
/// were in use already. Replicas must agree on it, so it must never change.
#[must_use]
pub fn own_lease(key: &[u8], revision: u64, attempt: u64) -> u64 {
    drawn(xxh3_64_with_seed(key, revision ^ attempt.rotate_right(24)))
}

/// The lease that a request names. No lease has the number 0.
pub(in crate::kv) fn named_lease(number: u64) -> Result<LeaseId, Failure> {
    LeaseId::new(number).ok_or_else(|| no_lease(number))
}

pub(in crate::kv) fn no_lease(number: u64) -> Failure {
    let message = format!("lease {number} does not exist, or has ended: grant a new one");
    Failure::new(ErrorCode::NotFound, message)
}

pub(in crate::kv) fn no_key() -> Failure {
    Failure::new(ErrorCode::NotFound, "the key does not exist, or has expired")
}

//! The leases, and the keys that hang on them.
//!
//! A lease ends when the cluster clock has advanced by its time to live since it was last renewed. The
//! clock lags behind time and never runs ahead (see [`Pacemaker`](super::Pacemaker)), and what is renewed
//! between two of its advances counts from the later one. So no lease ends early, whatever becomes of
//! leaders and of their clocks; it may end later, by about one advance.
//!
//! To renew one costs no more than its own record: its place in the queue is looked at again when its old
//! deadline has come.

use std::ops::Bound;

use bytes::Bytes;
use imbl::{OrdMap, OrdSet};

use super::changes::Changes;
use super::digest::{self, Tally};
use super::record::{self, LeaseRecord, Record};
use crate::wire::client::{ErrorCode, Failure, Grant, Lease};

/// What a lease is counted with: its numbers, and its share of the maps.
const OVERHEAD_BYTES: u64 = 192;

/// How many keys may hang on one lease: they go at one revision, and nothing else is applied meanwhile.
/// Part of what replicas must agree on, as the next one: they never change.
const MOST_KEYS: u64 = 10_000;

/// Behind so many removed keys no further lease ends in the same entry.
const ENDED_KEYS: u64 = 10_000;

/// How many leases a page of their list has.
const PAGE: usize = 10_000;

/// How many keys are told of a lease.
const LISTED_KEYS: usize = 10_000;

/// The deadline of a lease that was just granted or renewed: the next clock advance sets the real
/// one. This value is stored and hashed.
const DEADLINE_PENDING: u64 = 0;

/// The `queued_ms` of a lease that is not in the expiry queue.
const NOT_QUEUED: u64 = 0;

/// All leases.
#[derive(Clone, Debug, Default)]
pub(super) struct Leases {
    map: OrdMap<u64, LeaseState>,
    /// Each as (when it is looked at, its number); that may be before its deadline.
    queue: OrdSet<(u64, u64)>,
    /// Those whose deadline counts from the next advance of the clock.
    renewed: Vec<u64>,
    /// Which keys hang on which lease.
    keys: OrdSet<(u64, Bytes)>,
    tally: Tally,
}

#[derive(Clone, Debug)]
struct LeaseState {
    ttl_ms: u64,
    /// On the cluster clock; 0 until it next advances.
    deadline_ms: u64,
    /// Where it is in the queue; 0 where it is not.
    queued_ms: u64,
    keys: u64,
    /// In which period it last changed ([`Changes`]).
    period: u64,
}

impl LeaseState {
    fn tally(&self, number: u64) -> Tally {
        let hash = digest::lease([number, self.ttl_ms, self.deadline_ms]);
        Tally { hash, bytes: OVERHEAD_BYTES }
    }

    /// Sets the deadline, and updates the tally of all leases, whose hash covers it.
    fn set_deadline(&mut self, number: u64, deadline_ms: u64, total: &mut Tally) {
        total.remove(self.tally(number));
        self.deadline_ms = deadline_ms;
        total.add(self.tally(number));
    }

    fn encode(&self) -> Bytes {
        record::encode(&LeaseRecord { ttl_ms: self.ttl_ms, deadline_ms: self.deadline_ms })
    }
}

impl Leases {
    pub(super) fn len(&self) -> u64 {
        self.map.len() as u64
    }

    pub(super) fn tally(&self) -> Tally {
        self.tally
    }

    /// The tally, counted anew.
    pub(super) fn recount(&self) -> Tally {
        let mut tally = Tally::default();
        self.map.iter().for_each(|(number, lease)| tally.add(lease.tally(*number)));
        tally
    }

    /// The records of the leases from there on, in order.
    pub(super) fn records(&self, from: Bound<u64>) -> impl Iterator<Item = Record> + '_ {
        self.map.range((from, Bound::Unbounded)).map(|(number, lease)| Record {
            name: record::lease_name(*number),
            value: lease.encode(),
        })
    }

    /// The value of a lease's record, if it is there.
    pub(super) fn record(&self, number: u64) -> Option<Bytes> {
        self.map.get(&number).map(LeaseState::encode)
    }

    /// Puts one in as its record says. Its keys are there.
    pub(super) fn insert(&mut self, number: u64, record: &LeaseRecord) {
        let LeaseRecord { ttl_ms, deadline_ms } = *record;
        let keys = self.keys_of(number).count() as u64;
        let lease = LeaseState { ttl_ms, deadline_ms, queued_ms: deadline_ms, keys, period: 0 };
        self.tally.add(lease.tally(number));
        if deadline_ms == DEADLINE_PENDING {
            self.renewed.push(number);
        } else {
            self.queue.insert((deadline_ms, number));
        }
        self.map.insert(number, lease);
    }

    /// Makes one.
    pub(super) fn grant(
        &mut self,
        number: u64,
        ttl_ms: u64,
        changes: &mut Changes,
    ) -> Result<Lease, Failure> {
        if self.map.contains_key(&number) {
            let message =
                format!("lease {number} is there already: leave `lease` out to get a new one");
            return Err(Failure::new(ErrorCode::BadRequest, message));
        }
        let period = changes.lease(number, 0);
        let lease = LeaseState {
            ttl_ms,
            deadline_ms: DEADLINE_PENDING,
            queued_ms: NOT_QUEUED,
            keys: 0,
            period,
        };
        self.tally.add(lease.tally(number));
        self.map.insert(number, lease);
        self.renewed.push(number);
        Ok(Lease { lease: number, ttl_ms, ..Lease::default() })
    }

    /// All of them are as if they were granted now, for a clock that begins anew.
    pub(super) fn restart_all(&mut self) {
        let numbers: Vec<u64> = self.map.keys().copied().collect();
        self.queue.clear();
        self.renewed.clone_from(&numbers);
        for number in numbers {
            let Some(lease) = self.map.get_mut(&number) else { continue };
            lease.set_deadline(number, DEADLINE_PENDING, &mut self.tally);
            lease.queued_ms = NOT_QUEUED;
        }
    }

    /// Lets these last for their time to live from the next advance of the clock on. One that has ended is
    /// left out: whoever renews it is told so.
    pub(super) fn renew(&mut self, numbers: &[u64], changes: &mut Changes) {
        for number in numbers {
            let Some(lease) = self.map.get_mut(number) else { continue };
            if lease.deadline_ms != DEADLINE_PENDING {
                lease.set_deadline(*number, DEADLINE_PENDING, &mut self.tally);
                lease.period = changes.lease(*number, lease.period);
                self.renewed.push(*number);
            }
        }
    }

    /// The clock has advanced to there. Gives the leases that end, in order.
    pub(super) fn advance(&mut self, clock_ms: u64, changes: &mut Changes) -> Vec<u64> {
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

    /// Ends one, and gives its keys, which are to be removed; nothing where it is not there.
    pub(super) fn end(&mut self, number: u64, changes: &mut Changes) -> Option<Vec<Bytes>> {
        let lease = self.map.remove(&number)?;
        self.tally.remove(lease.tally(number));
        self.queue.remove(&(lease.queued_ms, number));
        changes.lease(number, lease.period);
        Some(self.keys_of(number).cloned().collect())
    }

    /// How long it is until a lease may end, by the cluster clock.
    pub(super) fn next_end_ms(&self, clock_ms: u64) -> Option<u64> {
        let renewed = self.renewed.first().map(|_| 0);
        let queued = self.queue.get_min().map(|(at, _)| at.saturating_sub(clock_ms));
        queued.or(renewed)
    }

    /// Whether a key may hang on a lease, which has `more` keys less where it hangs there already.
    pub(super) fn check_attach(&self, number: u64, is_attached: bool) -> Result<(), Failure> {
        let Some(lease) = self.map.get(&number) else { return Err(no_lease(number)) };
        if lease.keys < MOST_KEYS || is_attached {
            return Ok(());
        }
        let message = format!("lease {number} has its {MOST_KEYS} keys already: grant another one");
        Err(Failure::new(ErrorCode::TooLarge, message))
    }

    /// A key that hung on one lease hangs on another now; 0 is none.
    pub(super) fn reattach(&mut self, key: &[u8], from: u64, to: u64) {
        if from == to {
            return;
        }
        for (number, is_new) in [(from, false), (to, true)] {
            if number == 0 {
                continue;
            }
            // A copy: the key is a part of a batch.
            let place = (number, Bytes::copy_from_slice(key));
            let changed = match is_new {
                true => self.keys.insert(place).is_none(),
                false => self.keys.remove(&place).is_some(),
            };
            if let Some(lease) = self.map.get_mut(&number).filter(|_| changed) {
                lease.keys = if is_new { lease.keys + 1 } else { lease.keys - 1 };
            }
        }
    }

    /// Whether all keys that hang on one are among those of a grant. They are in order: where the first and the last
    /// begin alike, all do.
    pub(super) fn grant_covers_keys(&self, number: u64, grant: &Grant) -> bool {
        let end = (number.saturating_add(1), Bytes::new());
        let mut keys = self.keys.range((number, Bytes::new())..end).map(|(_, key)| key);
        let first = keys.next();
        let last = keys.next_back();
        let begin =
            |prefix: &Bytes| [first, last].into_iter().flatten().all(|key| key.starts_with(prefix));
        grant.is_for_all_keys()
            || grant.prefixes.iter().any(begin)
            || self.keys_of(number).all(|key| grant.has_key(key))
    }

    fn keys_of(&self, number: u64) -> impl Iterator<Item = &Bytes> {
        let from = self.keys.range((number, Bytes::new())..);
        from.take_while(move |(of, _)| *of == number).map(|(_, key)| key)
    }

    /// What is told of a lease.
    pub(super) fn info(
        &self,
        number: u64,
        clock_ms: u64,
        with_keys: bool,
    ) -> Result<Lease, Failure> {
        let lease = self.map.get(&number).ok_or_else(|| no_lease(number))?;
        let (left_ms, keys) = if with_keys {
            let keys = self.keys_of(number).take(LISTED_KEYS).cloned().collect();
            (Some(time_left_ms(lease, clock_ms)), Some(keys))
        } else {
            (None, None)
        };
        Ok(Lease { lease: number, ttl_ms: lease.ttl_ms, left_ms, keys })
    }

    /// A page of the leases with higher numbers.
    pub(super) fn list(&self, after: u64, clock_ms: u64) -> Vec<Lease> {
        let page = self.map.range((Bound::Excluded(after), Bound::Unbounded)).take(PAGE);
        let info = page.map(|(number, lease)| {
            let left_ms = Some(time_left_ms(lease, clock_ms));
            Lease { lease: *number, ttl_ms: lease.ttl_ms, left_ms, keys: None }
        });
        info.collect()
    }
}

fn time_left_ms(lease: &LeaseState, clock_ms: u64) -> u64 {
    if lease.deadline_ms == DEADLINE_PENDING {
        lease.ttl_ms
    } else {
        lease.deadline_ms.saturating_sub(clock_ms)
    }
}

pub(super) fn no_lease(number: u64) -> Failure {
    let message = format!("lease {number} does not exist, or has ended: grant a new one");
    Failure::new(ErrorCode::NotFound, message)
}

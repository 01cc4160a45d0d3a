//! Reads from the applied state. The caller must make sure that the state is fresh enough.

use std::time::Duration;

use bytes::Bytes;
use quorate_protocol::types::{Index, LeaseId, SessionId};
use quorate_protocol::wire::client::{ErrorCode, Failure, Get, OpResult, Range, Success};

use super::clock_proposer::Timed;
use super::command::write::Scan;
use super::copy::{Stage, lacks_keys};
use super::data::leases::named_lease;
use super::data::ranges::{COUNTED, Page, Scanned};
use super::key_map::PREFETCH_MIN_KEYS;
use super::space_accounting::Account;
use super::state::StateMachine;
use super::value::Lost;

pub(super) mod count_cache;
pub(super) mod etcd_range;
pub(super) mod find_locks;
mod old_revisions;
pub(super) mod op;
pub(super) mod result;
pub(super) mod sessions_and_leases;
mod unchanged_keys;
pub(super) mod usage;

use count_cache::KnownCount;
use etcd_range::Selection;
use old_revisions::Past;
use op::ReadOp;
use result::{Entries, Found};

/// Statistics about the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    /// The index of the last entry applied.
    pub applied: Index,
    /// The store's revision.
    pub revision: u64,
    /// How many keys there are.
    pub keys: u64,
    /// How many sessions there are.
    pub sessions: u64,
    /// How many leases there are.
    pub leases: u64,
    /// About how many bytes of memory the state takes: keys, values, cached replies, and a
    /// fixed overhead for each item.
    pub state_bytes: u64,
    /// The size that counts towards the quota: the total of `account`.
    pub size_bytes: u64,
    /// The parts of that size.
    pub account: Account,
    /// See [`Command::LimitReplies`](super::Command::LimitReplies); 0 for no limit.
    pub reply_limit_bytes: u64,
    /// The memory that replies with many steps or long messages take beyond their counted size.
    /// Versions need not agree on it, so no result may depend on it.
    pub uncounted_reply_bytes: u64,
    /// How many prefixes are [near their quotas](super::Quota::is_nearly_full).
    pub prefixes_near_quota: u64,
    /// The hash of the state at `applied`.
    pub hash: u64,
    /// The cluster clock, in milliseconds since the log began.
    pub clock_ms: u64,
}

impl StateMachine {
    /// The numbers of all leases, in the order in which they would expire. Those that expire at the
    /// same advance of the clock are in the order of their grants, if this node has applied them.
    #[must_use]
    pub fn leases_by_expiry(&self) -> Vec<u64> {
        self.data.leases.by_expiry(self.sessions.clock_ms()).into_iter().map(LeaseId::get).collect()
    }

    /// The index of the last entry applied; 0 before the first.
    #[must_use]
    pub fn applied(&self) -> Index {
        self.applied.index
    }

    /// The store's revision.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.data.revision()
    }

    /// The length of a key's value, if the key exists.
    #[must_use]
    pub fn value_length(&self, key: &[u8]) -> Option<usize> {
        self.data.value_length(key)
    }

    /// Whether the session with this number is open: neither closed nor expired.
    #[must_use]
    pub fn session_exists(&self, session: u64) -> bool {
        SessionId::new(session).is_some_and(|session| self.sessions.contains(session))
    }

    /// Prefetches keys that are about to be read, which is faster than looking them up one by one.
    pub fn fetch<'a>(&self, keys: impl Iterator<Item = &'a Bytes>) {
        if self.data.map().len() >= PREFETCH_MIN_KEYS {
            self.data.fetch(keys);
        }
    }

    /// Executes a read, but does not load values from files. Only sorting by value reads a file.
    ///
    /// # Errors
    /// See [`get`](Self::get).
    pub fn find(&self, op: &ReadOp) -> Result<Found, Failure> {
        let clock_ms = self.sessions.clock_ms();
        let result = match op {
            ReadOp::Get(get) => return self.find_key(get),
            ReadOp::Range(range, page) => return self.find_page(range, *page),
            ReadOp::Select(selection) => return self.select(selection, None),
            ReadOp::Tokens => Success::Tokens(self.access.told()),
            ReadOp::Lease(lease, with_keys) => {
                Success::Lease(self.data.leases.info(named_lease(*lease)?, clock_ms, *with_keys)?)
            }
            ReadOp::LeaseTime(lease) => {
                Success::Lease(self.data.leases.time(named_lease(*lease)?, clock_ms)?)
            }
            ReadOp::Leases(after) => {
                Success::Leases(self.data.leases.list(LeaseId::new(*after), clock_ms))
            }
        };
        Ok(result.into())
    }

    /// Executes a read, and waits for the disk if it must. A node uses [`find`](Self::find).
    ///
    /// # Errors
    /// See [`get`](Self::get).
    pub fn read(&self, op: &ReadOp) -> OpResult {
        self.find(op)?.whole().map_err(|Lost| self.unreadable(op.revision()))
    }

    /// Like [`read`](Self::read), for a page of a range.
    ///
    /// # Errors
    /// See [`get`](Self::get).
    pub fn range(&self, range: &Range, page: Page) -> OpResult {
        self.find_page(range, page)?.whole().map_err(|Lost| self.unreadable(range.revision))
    }

    fn find_page(&self, range: &Range, page: Page) -> Result<Found, Failure> {
        let counted = if range.count_only { usize::MAX } else { COUNTED };
        let mut made = Entries::default();
        let read = |item: &_, key| made.next(item, key);
        let Scanned { entries, count, more } = match self.past(range.revision)? {
            None => self.data.scan_with(&Scan::from(range), page, counted, read),
            Some(past) => past.scan(&Scan::from(range), page, counted, read),
        };
        self.require_intact_history(range.revision)?;
        let revision = self.revision();
        let index = self.applied.index.0;
        Ok(made.of(Success::Range { revision, index, entries, count, more }))
    }

    /// Reads a selection, however long that takes. `known` is an earlier count of this store.
    ///
    /// # Errors
    /// See [`get`](Self::get).
    #[expect(clippy::missing_panics_doc, reason = "no read takes 2^64 steps")]
    pub fn select(
        &self,
        selection: &Selection,
        known: Option<&KnownCount>,
    ) -> Result<Found, Failure> {
        self.select_within(selection, known, u64::MAX).expect("the steps are not limited")
    }

    /// Like [`select`](Self::select), but gives up if reading or counting would visit more than
    /// `steps` keys and changes, or sorting would need a file.
    #[must_use]
    pub fn select_within(
        &self,
        selection: &Selection,
        known: Option<&KnownCount>,
        steps: u64,
    ) -> Option<Result<Found, Failure>> {
        let revision = self.revision();
        let past = match self.past(selection.range.revision) {
            Ok(past) => past.unwrap_or_else(|| Past::new(&self.data, self.history(), revision)),
            Err(failure) => return Some(Err(failure)),
        };
        let Ok((Scanned { entries, count, more }, values)) = selection.read(&past, known, steps)?
        else {
            return Some(Err(self.unreadable(selection.range.revision)));
        };
        let result = Success::Range { revision, index: self.applied.index.0, entries, count, more };
        let checked = self.require_intact_history(selection.range.revision);
        Some(checked.map(|()| Found { result, values }))
    }

    /// The hash of all keys at `revision`; 0 means the current one. Unlike [`hash`](Self::hash), it
    /// is equal on replicas at different indexes. An old revision takes linear time.
    ///
    /// # Errors
    /// See [`get`](Self::get).
    pub fn keys_hash(&self, revision: u64) -> Result<u64, Failure> {
        let tally = self.past(revision)?.map_or(self.data.tally(), |past| past.tally());
        self.require_intact_history(revision).map(|()| tally.hash)
    }

    /// Checks that the state has all keys of its revision.
    ///
    /// # Errors
    /// If a copy of another store is still receiving its initial keys.
    pub fn require_keys(&self) -> Result<(), Failure> {
        let lacks = self.data.copy.is_some_and(|copy| copy.stage == Stage::Keys);
        if lacks { Err(lacks_keys()) } else { Ok(()) }
    }

    /// The number of each lease, and its time to live in milliseconds.
    pub fn lease_times(&self) -> impl Iterator<Item = (u64, u64)> {
        self.data.leases.times().map(|(lease, ttl_ms)| (lease.get(), ttl_ms))
    }

    /// A view of the data at `revision`, or `None` if `revision` is 0 or the current one.
    fn past(&self, revision: u64) -> Result<Option<Past<'_>>, Failure> {
        self.require_keys()?;
        let now = self.revision();
        let oldest = self.history().oldest();
        if revision == 0 || revision == now {
            return Ok(None);
        }
        if revision > now {
            let message = format!("revision {revision} does not exist yet: the store is at {now}");
            return Err(Failure::new(ErrorCode::BadRequest, message));
        }
        if revision < oldest || !self.history().is_kept() {
            return Err(compacted(revision, oldest.min(now)));
        }
        if let Some(first) = self.history().lost_before().filter(|first| revision < *first) {
            return Err(lost(revision, first));
        }
        Ok(Some(Past::new(&self.data, self.history(), revision)))
    }

    /// Call this after a read at `revision`, which may have met a damaged change.
    fn require_intact_history(&self, revision: u64) -> Result<(), Failure> {
        let now = self.revision();
        let is_spoilt = (1..now).contains(&revision) && self.history().damage().is_some();
        if is_spoilt { Err(lost(revision, now)) } else { Ok(()) }
    }

    /// The failure for a read at `revision` that needed a lost value. A `revision` of 0 means the
    /// current one.
    #[must_use]
    pub fn unreadable(&self, revision: u64) -> Failure {
        if (1..self.revision()).contains(&revision) {
            return lost(revision, self.history().note_loss(revision + 1).max(revision + 1));
        }
        let text = "this node could not read a value from its disk: nothing was done, try again";
        Failure::new(ErrorCode::Overloaded, text)
    }

    /// Like [`read`](Self::read), for one key. Ignores `consistency`, `min_revision` and `max_age_ms`.
    ///
    /// # Errors
    /// If the requested revision does not exist yet, or was compacted.
    pub fn get(&self, get: &Get) -> OpResult {
        self.find_key(get)?.whole().map_err(|Lost| self.unreadable(get.revision))
    }

    fn find_key(&self, get: &Get) -> Result<Found, Failure> {
        let catches_up = get.key.is_empty() && get.revision == 0;
        let found = match if catches_up { None } else { self.past(get.revision)? } {
            None => self.data.map().get(&get.key),
            Some(past) => past.get(&get.key),
        };
        self.require_intact_history(get.revision)?;
        let mut made = Entries::default();
        let entry = found.map(|item| made.next(item, get.key.clone()));
        Ok(made.of(Success::Get { revision: self.revision(), index: self.applied.index.0, entry }))
    }

    /// How soon the next session or lease may expire.
    #[must_use]
    pub fn timed(&self) -> Timed {
        let lease = self.data.leases.next_end_ms(self.sessions.clock_ms());
        let next_end = lease.into_iter().chain(self.sessions.next_end_ms()).min();
        Timed { next_end: next_end.map(Duration::from_millis) }
    }

    /// See [`Summary::clock_ms`].
    #[must_use]
    pub fn clock_ms(&self) -> u64 {
        self.sessions.clock_ms()
    }

    /// Returns statistics about the state, in constant time.
    #[must_use]
    pub fn summary(&self) -> Summary {
        let account = self.account();
        Summary {
            applied: self.applied.index,
            revision: self.revision(),
            keys: self.data.map().len() as u64,
            sessions: self.sessions.len(),
            leases: self.data.leases.len(),
            state_bytes: self.tally().bytes,
            size_bytes: account.total(),
            account,
            reply_limit_bytes: self.sessions.reply_limit(),
            uncounted_reply_bytes: self.sessions.uncounted_reply_bytes(),
            prefixes_near_quota: self.data.quotas().nearly_full(),
            hash: self.hash(),
            clock_ms: self.sessions.clock_ms(),
        }
    }
}

fn compacted(revision: u64, oldest: u64) -> Failure {
    let message = format!("revision {revision} is not kept any more: the oldest one is {oldest}");
    let revision = Some(oldest);
    Failure { revision, ..Failure::new(ErrorCode::Compacted, message) }
}

fn lost(revision: u64, oldest: u64) -> Failure {
    let message = format!(
        "revision {revision} is damaged on this node: the oldest one here is {oldest}, and other \
         nodes may have more"
    );
    Failure { revision: Some(oldest), ..Failure::new(ErrorCode::Compacted, message) }
}

//! Reads from the applied state. The caller must make sure that the state is fresh enough.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_protocol::types::{Index, LeaseId};
use quorate_protocol::wire::client::rights::Listing;
use quorate_protocol::wire::client::{ErrorCode, Failure, Get, Lease, OpResult, Range, Success};

use super::access::Access;
use super::command::write::Scan;
use super::copy::{Stage, lacks_keys};
use super::data::Data;
use super::data::leases::{named_lease, no_key};
use super::data::ranges::{COUNTED, Page, Scanned};
use super::history::{History, KeyChange};
use super::read_budget::Allowance;
use super::value::Lost;
use super::value::encoding::Form;
use count_cache::KnownCount;
use etcd_range::Selection;
use old_revisions::Past;
use op::ReadOp;
use queues::QueueReader;
use result::{Entries, Found};

pub(super) mod count_cache;
pub(super) mod etcd_range;
pub(super) mod folder_deletion;
pub(super) mod holders;
pub(super) mod inventory;
mod old_revisions;
pub(super) mod op;
pub(super) mod queues;
pub(super) mod result;
pub(super) mod wait_queues;

/// Answers the reads of clients, at the current revision or an older one.
/// [`StateMachine`](crate::kv::StateMachine) documents the methods that it forwards.
pub(super) struct StateReader<'a> {
    data: &'a Data,
    history: &'a History,
    access: &'a Access,
    index: Index,
    clock_ms: u64,
}

impl<'a> StateReader<'a> {
    pub(super) fn new(
        data: &'a Data,
        history: &'a History,
        access: &'a Access,
        index: Index,
        clock_ms: u64,
    ) -> Self {
        Self { data, history, access, index, clock_ms }
    }

    pub(super) fn find(&self, op: &ReadOp) -> Result<Found, Failure> {
        let clock_ms = self.clock_ms;
        let result = match op {
            ReadOp::Get(get) => return self.find_key(get),
            ReadOp::Range(range, page, listing) => return self.find_page(range, *page, *listing),
            ReadOp::Select(selection) => return self.select(selection, None),
            ReadOp::Tokens => Success::Tokens(self.access.listing()),
            ReadOp::Lease(lease, with_keys) => Success::Lease(self.data.leases().info(
                named_lease(*lease)?,
                clock_ms,
                *with_keys,
            )?),
            ReadOp::LeaseTime(lease) => {
                Success::Lease(self.data.leases().time(named_lease(*lease)?, clock_ms)?)
            }
            ReadOp::Ttl(key) => Success::Lease(self.lease_of(key)?),
            ReadOp::Queues(asked) => self.queues()?.queues(asked),
            ReadOp::QueueItems(asked, page) => return Ok(self.queues()?.items(asked, *page)),
            ReadOp::Leases(after) => {
                Success::Leases(self.data.leases().list(LeaseId::new(*after), clock_ms))
            }
        };
        Ok(result.into())
    }

    /// The lease of a key, or lease 0 if it has none.
    fn lease_of(&self, key: &[u8]) -> Result<Lease, Failure> {
        self.require_keys()?;
        let lease = self.data.map().get(key).ok_or_else(no_key)?.lease;
        lease.map_or_else(|| Ok(Lease::default()), |it| self.data.leases().time(it, self.clock_ms))
    }

    fn queues(&self) -> Result<QueueReader<'a>, Failure> {
        self.require_keys().map(|()| QueueReader::new(self.data, self.history, self.index))
    }

    pub(super) fn read(&self, op: &ReadOp) -> OpResult {
        self.find(op)?.whole().map_err(|Lost| self.unreadable(op.revision()))
    }

    pub(super) fn range(&self, range: &Range, page: Page) -> OpResult {
        self.find_page(range, page, None)?.whole().map_err(|Lost| self.unreadable(range.revision))
    }

    fn find_page(
        &self,
        range: &Range,
        page: Page,
        listing: Option<Listing>,
    ) -> Result<Found, Failure> {
        let counted = if range.count_only { usize::MAX } else { COUNTED };
        let mut made = Entries::default();
        let read = |item: &_, key| made.next(item, key);
        let Scanned { entries, count, more } = match self.past(range.revision)? {
            None => {
                self.data.ranges().only(listing).scan_with(&Scan::from(range), page, counted, read)
            }
            Some(past) => past.only(listing).scan(&Scan::from(range), page, counted, read),
        };
        self.require_intact_history(range.revision)?;
        let revision = self.data.revision();
        let index = self.index.0;
        Ok(made.of(Success::Range { revision, index, entries, count, more }))
    }

    pub(super) fn select(
        &self,
        selection: &Selection,
        known: Option<&KnownCount>,
    ) -> Result<Found, Failure> {
        self.select_within(selection, known, u64::MAX).expect("the steps are not limited")
    }

    pub(super) fn select_within(
        &self,
        selection: &Selection,
        known: Option<&KnownCount>,
        steps: u64,
    ) -> Option<Result<Found, Failure>> {
        let revision = self.data.revision();
        let past = match self.past(selection.range.revision) {
            Ok(past) => past.unwrap_or_else(|| Past::new(self.data, self.history, revision)),
            Err(failure) => return Some(Err(failure)),
        };
        let past = past.only(selection.listing);
        // A known count includes the keys that a listing hides.
        let known = known.filter(|_| selection.listing.is_none());
        let Ok((Scanned { entries, count, more }, values)) = selection.read(&past, known, steps)?
        else {
            return Some(Err(self.unreadable(selection.range.revision)));
        };
        let result = Success::Range { revision, index: self.index.0, entries, count, more };
        let checked = self.require_intact_history(selection.range.revision);
        Some(checked.map(|()| Found { result, values }))
    }

    pub(super) fn keys_hash(&self, revision: u64) -> Result<u64, Failure> {
        let tally = self.past(revision)?.map_or(self.data.tally(), |past| past.tally());
        self.require_intact_history(revision).map(|()| tally.hash)
    }

    pub(super) fn require_keys(&self) -> Result<(), Failure> {
        let lacks = self.data.copy().is_some_and(|copy| copy.stage == Stage::Keys);
        if lacks { Err(lacks_keys()) } else { Ok(()) }
    }

    /// A view of the data at `revision`, or `None` if `revision` is 0 or the current one.
    fn past(&self, revision: u64) -> Result<Option<Past<'_>>, Failure> {
        self.require_keys()?;
        let now = self.data.revision();
        let oldest = self.history.oldest();
        if revision == 0 || revision == now {
            return Ok(None);
        }
        if revision > now {
            let message = format!("revision {revision} does not exist yet: the store is at {now}");
            return Err(Failure::new(ErrorCode::BadRequest, message));
        }
        if revision < oldest || !self.history.is_kept() {
            return Err(compacted(revision, oldest.min(now)));
        }
        if let Some(first) = self.history.lost_before().filter(|first| revision < *first) {
            return Err(lost(revision, first));
        }
        Ok(Some(Past::new(self.data, self.history, revision)))
    }

    /// Call this after a read at `revision`, which may have met a damaged change.
    fn require_intact_history(&self, revision: u64) -> Result<(), Failure> {
        let now = self.data.revision();
        let is_damaged = (1..now).contains(&revision) && self.history.damage().is_some();
        if is_damaged { Err(lost(revision, now)) } else { Ok(()) }
    }

    pub(super) fn unreadable(&self, revision: u64) -> Failure {
        if (1..self.data.revision()).contains(&revision) {
            return lost(revision, self.history.note_loss(revision + 1).max(revision + 1));
        }
        let text = "this node could not read a value from its disk: nothing was done, try again";
        Failure::new(ErrorCode::Overloaded, text)
    }

    pub(super) fn get(&self, get: &Get) -> OpResult {
        self.find_key(get)?.whole().map_err(|Lost| self.unreadable(get.revision))
    }

    fn find_key(&self, get: &Get) -> Result<Found, Failure> {
        // A client reads the empty key only to wait until this node is up to date. That works during
        // a copy too.
        let catches_up = get.key.is_empty() && get.revision == 0;
        let found = match if catches_up { None } else { self.past(get.revision)? } {
            None => self.data.map().get(&get.key),
            Some(past) => past.get(&get.key),
        };
        self.require_intact_history(get.revision)?;
        let mut made = Entries::default();
        let entry = found.map(|item| made.next(item, get.key.clone()));
        Ok(made.of(Success::Get { revision: self.data.revision(), index: self.index.0, entry }))
    }

    pub(super) fn quiet_from(&self, start: &[u8], end: Option<&[u8]>) -> u64 {
        let to = self.history.oldest() - 1;
        self.quiet_within(start, end, to + 1, to).unwrap_or(to + 1)
    }

    pub(super) fn quiet_within(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        from: u64,
        to: u64,
    ) -> Option<u64> {
        let history = self.history;
        if history.doubts(from) {
            return None;
        }
        let past = Past::new(self.data, history, to);
        let exists = is_one_existing_key(&past, start, end);
        let removed = if exists { 0 } else { history.newest_removal(start, end, to) };
        let allowance = Allowance::unlimited();
        let written =
            past.entries(start, end, false, &allowance).map(|(_, item)| item.mod_revision);
        let mut changes = [removed, history.begun_after_revision()].into_iter().chain(written);
        let quiet =
            changes.try_fold(0, |quiet, changed| (changed < from).then(|| quiet.max(changed + 1)));
        quiet.filter(|_| history.damage().is_none())
    }

    pub(super) fn keys_changed_at(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        revision: u64,
    ) -> Option<BTreeSet<Bytes>> {
        let history = self.history;
        if history.doubts(revision) || revision <= history.begun_after_revision() {
            return None;
        }
        let past = Past::new(self.data, history, history.oldest() - 1);
        let mut keys = BTreeSet::new();
        if !is_one_existing_key(&past, start, end) {
            keys.extend(history.removed_at(start, end, revision)?);
        }
        let allowance = Allowance::unlimited();
        let entries = past.entries(start, end, false, &allowance);
        let written = entries.filter(|(_, item)| item.mod_revision == revision);
        keys.extend(written.map(|(key, _)| key.bytes()));
        history.damage().is_none().then_some(keys)
    }

    pub(super) fn rebuild_change(&self, key: &[u8], revision: u64) -> Option<KeyChange> {
        let now = Past::new(self.data, self.history, self.history.oldest() - 1).get(key);
        let is_intact = now.is_none_or(|item| {
            item.mod_revision == revision && item.verify(key, Some(Form::Whole)).is_ok()
        });
        (is_intact && self.history.damage().is_none())
            .then(|| KeyChange::rebuilt(revision, key, now))
    }
}

/// Such a range had no removal since its key was last written, whatever the summary of evicted
/// removals says.
fn is_one_existing_key(past: &Past<'_>, start: &[u8], end: Option<&[u8]>) -> bool {
    end.and_then(|end| end.strip_suffix(&[0])) == Some(start) && past.get(start).is_some()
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

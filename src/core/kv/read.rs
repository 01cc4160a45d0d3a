//! What is read from the state. How fresh a read must be is its caller's business: these
//! functions read what is applied.

use std::ops::Bound;
use std::time::Duration;

use bytes::Bytes;

use super::data::multi_key::{COUNTED, Page, Scanned};
use super::keyed::PREFETCH_MIN_KEYS;
use super::past::Past;
use super::state::StateMachine;
use super::transaction::Scan;
use crate::types::Index;
use crate::wire::client::{
    Consistency, ErrorCode, Failure, Get, KeyRange, KeyValue, OpResult, Range, Success,
};

/// A client's read, which no log bears.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadOp {
    /// Of one key.
    Get(Get),
    /// Of a range; a page of it. Boxed, so that reads of one key are not longer for it.
    Range(Box<Range>, Page),
    /// Of one lease; with its keys and how long it lasts, or without.
    Lease(u64, bool),
    /// Of the leases with higher numbers; a page of them.
    Leases(u64),
    /// Of the tokens.
    Tokens,
}

impl ReadOp {
    /// The single key that is read.
    #[must_use]
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Self::Get(get) => Some(&get.key),
            Self::Range(..) | Self::Lease(..) | Self::Leases(_) | Self::Tokens => None,
        }
    }

    /// How fresh it must be.
    #[must_use]
    pub fn consistency(&self) -> Consistency {
        match self {
            Self::Get(get) => get.consistency,
            Self::Range(range, _) => range.consistency,
            Self::Lease(..) | Self::Leases(_) | Self::Tokens => Consistency::default(),
        }
    }

    /// With `stale`: not older than this revision.
    #[must_use]
    pub fn min_revision(&self) -> u64 {
        match self {
            Self::Get(get) => get.min_revision,
            Self::Range(range, _) => range.min_revision,
            Self::Lease(..) | Self::Leases(_) | Self::Tokens => 0,
        }
    }

    /// With `stale`: not older than this, in milliseconds.
    #[must_use]
    pub fn max_age_ms(&self) -> Option<u64> {
        match self {
            Self::Get(get) => get.max_age_ms,
            Self::Range(range, _) => range.max_age_ms,
            Self::Lease(..) | Self::Leases(_) | Self::Tokens => None,
        }
    }
}

/// A page of the keys of a prefix, in order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing {
    /// The revision at which the entries were read.
    pub revision: u64,
    /// The applied index at the read.
    pub index: Index,
    /// The entries, ascending by key.
    pub entries: Vec<KeyValue>,
    /// Whether further keys of the prefix follow the last entry.
    pub more: bool,
}

/// The state in numbers.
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
    /// The hash of the state at `applied`.
    pub hash: u64,
    /// The cluster clock, in milliseconds since the log began.
    pub clock_ms: u64,
}

impl StateMachine {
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

    /// Whether a session is there: made, not ended, not expired.
    #[must_use]
    pub fn session_exists(&self, session: u64) -> bool {
        self.sessions.contains(session)
    }

    /// Looks for keys together that will be read next, in less time than one after the other.
    pub fn fetch<'a>(&self, keys: impl Iterator<Item = &'a Bytes>) {
        if self.data.map().len() >= PREFETCH_MIN_KEYS {
            self.data.fetch(keys);
        }
    }

    /// Reads what is there now.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub fn read(&self, op: &ReadOp) -> OpResult {
        match op {
            ReadOp::Get(get) => self.get(get),
            ReadOp::Range(range, page) => self.range(range, *page),
            ReadOp::Tokens => Ok(Success::Tokens(self.access.told())),
            ReadOp::Lease(lease, with_keys) => {
                let clock_ms = self.sessions.clock_ms();
                self.data.leases.info(*lease, clock_ms, *with_keys).map(Success::Lease)
            }
            ReadOp::Leases(after) => {
                Ok(Success::Leases(self.data.leases.list(*after, self.sessions.clock_ms())))
            }
        }
    }

    /// Reads a page of a range.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub fn range(&self, range: &Range, page: Page) -> OpResult {
        let counted = if range.count_only { usize::MAX } else { COUNTED };
        let past = self.past(range.revision)?;
        let Scanned { entries, count, more } = match past {
            None => self.data.scan(&Scan::from(range), page, counted),
            Some(past) => past.scan(&Scan::from(range), page, counted),
        };
        let revision = self.revision();
        let index = self.applied.index.0;
        Ok(Success::Range { revision, index, entries, count, more })
    }

    /// The state at that revision; `None` where it is 0, or what the state is now.
    fn past(&self, revision: u64) -> Result<Option<Past<'_>>, Failure> {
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
        Ok(Some(Past::new(&self.data, self.history(), revision)))
    }

    /// Reads one key.
    ///
    /// # Errors
    /// When a revision is asked for that is to come, or is not kept any more. `consistency`,
    /// `min_revision` and `max_age_ms` are not looked at.
    pub fn get(&self, get: &Get) -> OpResult {
        let found = match self.past(get.revision)? {
            None => self.data.map().get(&get.key),
            Some(past) => past.get(&get.key),
        };
        let entry = found.map(|item| item.entry(get.key.clone()));
        Ok(Success::Get { revision: self.revision(), index: self.applied.index.0, entry })
    }

    /// Lists entries whose key starts with `prefix`, from the first key that is greater than
    /// `after` (or the first at all): as many as `page` allows.
    #[must_use]
    pub fn list(&self, prefix: &[u8], after: Option<&[u8]>, page: Page) -> Listing {
        let start = match after {
            Some(after) if after >= prefix => Bound::Excluded(after),
            Some(_) | None => Bound::Included(prefix),
        };
        let found = self.data.from(start).take_while(|(key, _)| key.starts_with(prefix));
        let mut entries = Vec::new();
        let mut bytes = 0;
        let mut more = false;
        for (key, item) in found {
            let entry = item.entry(key.bytes());
            bytes += entry.key.len() + entry.value.len();
            // The first one always fits: whoever pages must get on.
            if entries.len() == page.entries || bytes > page.bytes && !entries.is_empty() {
                more = true;
                break;
            }
            entries.push(entry);
        }
        Listing { revision: self.revision(), index: self.applied.index, entries, more }
    }

    /// As [`list`](Self::list), at a revision, which the listing names; 0 is now.
    ///
    /// # Errors
    /// As [`get`](Self::get).
    pub fn list_at(
        &self,
        prefix: &[u8],
        after: Option<&[u8]>,
        page: Page,
        revision: u64,
    ) -> Result<Listing, Failure> {
        let Some(past) = self.past(revision)? else { return Ok(self.list(prefix, after, page)) };
        let keys = KeyRange::from(prefix);
        let keys = match after {
            Some(after) if after >= prefix => keys.behind(after),
            Some(_) | None => keys,
        };
        let Scanned { entries, more, .. } = past.scan(&Scan::from(&Range::of(keys)), page, 0);
        Ok(Listing { revision, index: self.applied.index, entries, more })
    }

    /// How long it may be until a lease ends, by the cluster clock; `None` without any.
    #[must_use]
    pub fn next_end(&self) -> Option<Duration> {
        self.data.leases.next_end_ms(self.sessions.clock_ms()).map(Duration::from_millis)
    }

    /// The state in numbers; costs nothing that grows with the state.
    #[must_use]
    pub fn summary(&self) -> Summary {
        Summary {
            applied: self.applied.index,
            revision: self.revision(),
            keys: self.data.map().len() as u64,
            sessions: self.sessions.len(),
            leases: self.data.leases.len(),
            state_bytes: self.tally().bytes,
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

//! The oracle's answers to every kind of read, from the newest state. No run reaches the fixed
//! limits of a page, apart from that on the bytes of a queue's items.

use bytes::Bytes;
use quorate_protocol::wire::client::rights::Listing;
use quorate_protocol::wire::client::{
    ErrorCode, Failure, KeyValue, Lease, OpResult, QueueItem, QueueItems, Success, Tokens,
};
use quorate_state::kv::{Order, Page, ReadOp, Scan, Selection};

use super::multi_key::{fitting, in_range, scan};
use super::queue_items::{Keys, counts, page};
use super::{Oracle, refused};

impl Oracle {
    /// The correct answer to a read. It leaves out the times since which items are ready.
    pub(crate) fn read(&self, op: &ReadOp) -> OpResult {
        let revision = self.revision();
        let index = self.executions.len() as u64;
        match op {
            ReadOp::Get(get) => {
                let entry = self.readable(get.revision, None)?.remove(&get.key);
                Ok(Success::Get { revision, index, entry })
            }
            ReadOp::Range(range, page, listing) => {
                let keys = self.readable(range.revision, *listing)?;
                let mut found = scan(&keys, &Scan::from(&**range), *page, index);
                found.set_revision(revision);
                Ok(found)
            }
            ReadOp::Select(selection) => self.select(selection, index),
            ReadOp::Lease(lease, false) => {
                Ok(Success::Lease(Lease { left_ms: None, ..self.described(*lease)? }))
            }
            ReadOp::Lease(lease, true) => {
                let attached = self.data.values().filter(|entry| entry.lease == *lease);
                let keys = Some(attached.map(|entry| entry.key.clone()).collect());
                Ok(Success::Lease(Lease { keys, ..self.described(*lease)? }))
            }
            ReadOp::LeaseTime(lease) => self.described(*lease).map(Success::Lease),
            ReadOp::Leases(after) => {
                let later = self.lease_ids().filter(|lease| lease > after);
                later.map(|it| self.described(it)).collect::<Result<_, _>>().map(Success::Leases)
            }
            ReadOp::Ttl(key) => match self.lease_of(key) {
                None => refused(ErrorCode::NotFound),
                Some(0) => Ok(Success::Lease(Lease::default())),
                Some(lease) => self.described(lease).map(Success::Lease),
            },
            ReadOp::Queues(asked) => {
                let queues = counts(&self.data, asked);
                Ok(Success::Queues { revision, index, queues, more: false })
            }
            ReadOp::QueueItems(asked, most) => Ok(self.queue_items(asked, *most, index)),
            ReadOp::Tokens => {
                let tokens = self.tokens.values().cloned().collect();
                Ok(Success::Tokens(Tokens { mode: self.mode, tokens }))
            }
        }
    }

    /// The present keys.
    pub(crate) fn keys(&self) -> &Keys {
        &self.data
    }

    /// The time until each session and each lease ends. A lease that was just renewed is left out.
    pub(crate) fn times_left_ms(&self) -> impl Iterator<Item = u64> {
        let of_sessions = self.sessions.values().map(|session| session.deadline_ms);
        let of_leases = self.leases.values().filter_map(|lease| lease.deadline_ms);
        of_sessions.chain(of_leases).map(|deadline_ms| deadline_ms - self.clock_ms)
    }

    /// The keys that a listing shows at a revision, where 0 means the current one.
    fn readable(&self, revision: u64, listing: Option<Listing>) -> Result<Keys, Failure> {
        let revision = if revision == 0 { self.revision() } else { revision };
        let oldest = self.oldest_readable();
        if revision > self.revision() {
            return Err(Failure::new(ErrorCode::BadRequest, "a future revision"));
        }
        if revision < oldest {
            let failure = Failure::new(ErrorCode::Compacted, "an evicted revision");
            return Err(Failure { revision: Some(oldest), ..failure });
        }
        let mut keys = self.data_at(revision);
        keys.retain(|key, _| listing.is_none_or(|listing| listing.shows(key)));
        Ok(keys)
    }

    fn select(&self, selection: &Selection, index: u64) -> OpResult {
        let Selection { range, order, mod_revisions, create_revisions, listing } = selection;
        let mut entries = in_range(&self.readable(range.revision, *listing)?, &range.keys);
        let count = entries.len() as u64;
        entries.retain(|entry| {
            !range.count_only
                && mod_revisions.contains(&entry.mod_revision)
                && create_revisions.contains(&entry.create_revision)
        });
        let field = |entry: &KeyValue| match order {
            Order::Key => (0, entry.key.clone()),
            Order::Version => (entry.version, Bytes::new()),
            Order::CreateRevision => (entry.create_revision, Bytes::new()),
            Order::ModRevision => (entry.mod_revision, Bytes::new()),
            Order::Value => (0, entry.value.clone()),
        };
        // The sort is stable, so equal entries stay in the order of their keys.
        entries.sort_by(|one, other| match range.reverse {
            false => field(one).cmp(&field(other)),
            true => field(other).cmp(&field(one)),
        });
        let more = range.limit > 0 && entries.len() as u64 > range.limit;
        if more {
            entries.truncate(usize::try_from(range.limit).unwrap_or(usize::MAX));
        }
        if range.keys_only {
            entries.iter_mut().for_each(|entry| entry.value = Bytes::new());
        }
        Ok(Success::Range { revision: self.revision(), index, entries, count, more })
    }

    fn described(&self, lease: u64) -> Result<Lease, Failure> {
        let found = self.leases.get(&lease).ok_or_else(|| Failure::new(ErrorCode::NotFound, ""))?;
        let left_ms = found.deadline_ms.map_or(found.ttl_ms, |end_ms| end_ms - self.clock_ms);
        Ok(Lease { lease, ttl_ms: found.ttl_ms, left_ms: Some(left_ms), keys: None })
    }

    fn queue_items(&self, asked: &QueueItems, most: Page, index: u64) -> Success {
        let (mut items, is_limited) = page(&self.data, asked);
        let sizes = items.iter().map(|item| QueueItem::payload_bytes(item) + 160);
        let fit = fitting(sizes, Page { bytes: most.bytes.min(256 << 10), ..most });
        let more = is_limited || fit < items.len();
        items.truncate(fit);
        Success::QueueItems { revision: self.revision(), index, items, more }
    }
}

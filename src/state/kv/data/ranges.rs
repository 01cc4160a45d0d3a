//! Reads ranges of keys, a page at a time.

use std::ops::Bound;

use bytes::Bytes;
use quorate_protocol::wire::client::rights::Listing;
use quorate_protocol::wire::client::{ErrorCode, Failure, KeyRange, KeyValue};

use super::reply_size::{ENTRY_BYTES, answer_too_large, entry_bytes};
use crate::kv::command::write::Scan;
use crate::kv::item::Item;
use crate::kv::key_map::KeyMap;
use crate::kv::key_map::small_bytes::SmallBytes;

/// The most keys that are counted beyond the returned entries. This bounds the work for a page, and
/// for a range within a transaction. Replicas must agree on it, so it must never change.
pub(in crate::kv) const COUNTED: usize = 10_000;

/// The most keys that one range delete, or one whole transaction, may remove. Nodes apply nothing
/// else in the meantime. Replay needs it never to change: it decides the outcome of stored entries.
pub(in crate::kv) const REMOVED: usize = 10_000;

/// The size limits of one page of results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Page {
    /// The maximum number of entries.
    pub entries: usize,
    /// The maximum size of keys and values, in bytes. A page with a single entry may exceed it.
    pub bytes: usize,
}

/// The result of reading a range.
#[derive(Debug, Default)]
pub(in crate::kv) struct Scanned {
    pub(in crate::kv) entries: Vec<KeyValue>,
    pub(in crate::kv) count: u64,
    pub(in crate::kv) more: bool,
}

impl Scanned {
    /// Fills a page from `found`, which must be in the requested order. Also counts up to `counted`
    /// entries beyond the page. `read` converts an item with its value.
    pub(in crate::kv) fn of<'a>(
        mut found: impl Iterator<Item = (&'a SmallBytes, &'a Item)>,
        scan: &Scan,
        page: Page,
        counted: usize,
        mut read: impl FnMut(&Item, Bytes) -> KeyValue,
    ) -> Self {
        if scan.count_only {
            return Self {
                count: found.take(counted).fold(0, |sum, _| sum + 1),
                ..Self::default()
            };
        }
        let mut builder = PageBuilder::new(scan, page);
        let more = found.any(|(key, item)| !builder.try_push(key, item, &mut read));
        let count = builder.entries.len() as u64;
        let beyond = if more { 1 + found.take(counted).fold(0, |sum, _| sum + 1) } else { 0 };
        Self { entries: builder.entries, count: count + beyond, more }
    }
}

/// Collects entries until a page is full.
struct PageBuilder {
    entries: Vec<KeyValue>,
    bytes: usize,
    limit: usize,
    most_bytes: usize,
    keys_only: bool,
}

impl PageBuilder {
    fn new(scan: &Scan, page: Page) -> Self {
        let limit = match usize::try_from(scan.limit) {
            Ok(0) | Err(_) => page.entries,
            Ok(limit) => limit.min(page.entries),
        };
        let entries = Vec::new();
        let bytes = 0;
        Self { entries, bytes, limit, most_bytes: page.bytes, keys_only: scan.keys_only }
    }

    /// Adds an entry if it fits, and returns whether it did. The first entry always fits, so that
    /// paging makes progress.
    fn try_push(
        &mut self,
        key: &SmallBytes,
        item: &Item,
        read: impl FnOnce(&Item, Bytes) -> KeyValue,
    ) -> bool {
        let value = if self.keys_only { 0 } else { item.value.len() };
        self.bytes += key.len() + value + ENTRY_BYTES;
        let is_full = self.bytes > self.most_bytes && !self.entries.is_empty();
        if self.entries.len() == self.limit || is_full {
            return false;
        }
        let key = key.bytes();
        self.entries.push(if self.keys_only {
            item.entry_without_value(key)
        } else {
            read(item, key)
        });
        true
    }
}

/// Reads ranges of the current keys.
#[derive(Clone, Copy)]
pub(in crate::kv) struct Ranges<'a> {
    map: &'a KeyMap<Item>,
    listing: Option<Listing>,
}

impl<'a> Ranges<'a> {
    pub(in crate::kv) fn new(map: &'a KeyMap<Item>) -> Self {
        Self { map, listing: None }
    }

    /// These ranges, with only the keys that a listing shows.
    pub(in crate::kv) fn only(self, listing: Option<Listing>) -> Self {
        Self { listing, ..self }
    }

    /// Reads a page of a range, and counts up to `counted` keys beyond it.
    pub(in crate::kv) fn scan(&self, scan: &Scan, page: Page, counted: usize) -> Scanned {
        self.scan_with(scan, page, counted, Item::entry)
    }

    /// Like [`scan`](Self::scan). `read` converts an item with its value.
    pub(in crate::kv) fn scan_with(
        &self,
        scan: &Scan,
        page: Page,
        counted: usize,
        mut read: impl FnMut(&Item, Bytes) -> KeyValue,
    ) -> Scanned {
        let start = &scan.keys.start()[..];
        let end = scan.keys.end();
        let end = end.as_deref();
        let count = |most: usize| match self.listing {
            None => self.map.slots_between(start, end).take(most).fold(0, |sum, _| sum + 1),
            Some(_) => self.between(start, end, false).take(most).count() as u64,
        };
        if scan.count_only {
            return Scanned { count: count(counted), ..Scanned::default() };
        }
        let mut builder = PageBuilder::new(scan, page);
        let more = self
            .between(start, end, scan.reverse)
            .any(|(key, item)| !builder.try_push(key, item, &mut read));
        let found = builder.entries.len();
        let count = if more { count(found.saturating_add(counted)) } else { found as u64 };
        Scanned { entries: builder.entries, count, more }
    }

    /// Reads a range up to its limit, with an exact count. Fails if the entries exceed `room` bytes.
    pub(in crate::kv) fn whole_scan(&self, scan: &Scan, room: u64) -> Result<Scanned, Failure> {
        let bytes = usize::try_from(room).unwrap_or(usize::MAX);
        let found = self.scan(scan, Page { entries: usize::MAX, bytes }, usize::MAX);
        if !found.more || found.entries.len() as u64 == scan.limit {
            return Ok(found);
        }
        let message = format!(
            "the range has {} keys, but the answer has room for {room} bytes: set a lower limit, \
             or read it outside of a transaction",
            found.count
        );
        Err(Failure::new(ErrorCode::TooLarge, message))
    }

    /// The keys of `[start, end)`, in order or backwards.
    pub(in crate::kv) fn between(
        self,
        start: &'a [u8],
        end: Option<&'a [u8]>,
        reverse: bool,
    ) -> Box<dyn Iterator<Item = (&'a SmallBytes, &'a Item)> + 'a> {
        let all: Box<dyn Iterator<Item = (&'a SmallBytes, &'a Item)> + 'a> = if reverse {
            Box::new(self.map.backwards(start, end))
        } else {
            let found = self.map.from(Bound::Included(start), |item| item.hash);
            Box::new(found.take_while(move |(key, _)| is_before(key, end)))
        };
        let Some(listing) = self.listing else { return all };
        Box::new(all.filter(move |(key, _)| listing.shows(key)))
    }

    /// Collects the entries of a range. Fails if they exceed `room` bytes.
    pub(super) fn entries(&self, keys: &KeyRange, room: u64) -> Result<Vec<KeyValue>, Failure> {
        let mut entries = Vec::new();
        let mut bytes = 0;
        for (key, item) in self.between(keys.start(), keys.end().as_deref(), false) {
            let entry = item.entry(key.bytes());
            bytes += entry_bytes(&entry);
            if bytes > room {
                return Err(answer_too_large(bytes, room));
            }
            entries.push(entry);
        }
        Ok(entries)
    }
}

pub(super) fn is_before(key: &[u8], end: Option<&[u8]>) -> bool {
    end.is_none_or(|end| key < end)
}

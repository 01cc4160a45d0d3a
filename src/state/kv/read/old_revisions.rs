//! Reads at an old revision. Keys that changed since then come from the history, and all others
//! from the current data. The cost does not depend on changes outside the range that is read.

use std::ops::Bound;

use bytes::Bytes;
use quorate_protocol::wire::client::KeyValue;
use quorate_protocol::wire::client::rights::Listing;

use crate::kv::command::write::Scan;
use crate::kv::data::Data;
use crate::kv::data::ranges::{Page, Scanned};
use crate::kv::digest::Tally;
use crate::kv::history::History;
use crate::kv::item::Item;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::read_budget::Allowance;

/// A view of the data at the current revision, or at one that the history still covers.
pub(in crate::kv) struct Past<'a> {
    data: &'a Data,
    pub(in crate::kv) history: &'a History,
    pub(in crate::kv) revision: u64,
    listing: Option<Listing>,
}

/// A key and its item.
pub(in crate::kv) type Entry<'a> = (&'a SmallBytes, &'a Item);

/// A key that may have existed at the revision, and its current item.
type Candidate<'a> = (&'a SmallBytes, Option<&'a Item>);

type Boxed<'a, T> = Box<dyn Iterator<Item = T> + 'a>;

impl<'a> Past<'a> {
    pub(in crate::kv) fn new(data: &'a Data, history: &'a History, revision: u64) -> Self {
        Self { data, history, revision, listing: None }
    }

    /// This view, whose ranges have only the keys that a listing shows.
    pub(in crate::kv) fn only(self, listing: Option<Listing>) -> Self {
        Self { listing, ..self }
    }

    /// The item that `key` had at this revision.
    pub(in crate::kv) fn get(&self, key: &[u8]) -> Option<&'a Item> {
        self.history.item_at(key, self.data.map().get(key), self.revision, &Allowance::unlimited())
    }

    /// Like [`Ranges::scan_with`](crate::kv::data::ranges::Ranges::scan_with), at this revision.
    pub(in crate::kv) fn scan(
        &self,
        scan: &Scan,
        page: Page,
        counted: usize,
        read: impl FnMut(&Item, Bytes) -> KeyValue,
    ) -> Scanned {
        let start = scan.keys.start();
        let end = scan.keys.end();
        let end = end.as_deref();
        let allowance = Allowance::unlimited();
        let count = |most| self.existing(start, end, &allowance).take(most).count() as u64;
        if scan.count_only {
            return Scanned { count: count(counted), ..Scanned::default() };
        }
        let entries = self.entries(start, end, scan.reverse, &allowance);
        let mut found = Scanned::of(entries, scan, page, 0, read);
        if found.more {
            found.count = count(counted.saturating_add(found.entries.len() + 1));
        }
        found
    }

    /// The entries of `[start, end)`, in order or backwards.
    pub(in crate::kv) fn entries(
        &'a self,
        start: &'a [u8],
        end: Option<&'a [u8]>,
        reverse: bool,
        allowance: &'a Allowance,
    ) -> impl Iterator<Item = Entry<'a>> {
        self.candidates(start, end, reverse, allowance).filter_map(|(key, current)| {
            Some((key, self.history.item_at(key, current, self.revision, allowance)?))
        })
    }

    /// How many keys `[start, end)` had.
    pub(in crate::kv) fn count(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        allowance: &Allowance,
    ) -> u64 {
        if self.is_current() && self.listing.is_none() {
            return allowance.limit(self.data.map().slots_between(start, end)).count() as u64;
        }
        self.existing(start, end, allowance).count() as u64
    }

    /// Like [`Data::tally`], at this revision.
    pub(in crate::kv) fn tally(&self) -> Tally {
        let mut tally = Tally::default();
        for (key, item) in self.entries(b"", None, false, &Allowance::unlimited()) {
            tally.add(item.tally(key));
        }
        tally
    }

    /// The keys that existed. This is cheaper than finding their old items.
    fn existing(
        &'a self,
        start: &'a [u8],
        end: Option<&'a [u8]>,
        allowance: &'a Allowance,
    ) -> impl Iterator<Item = Candidate<'a>> {
        self.candidates(start, end, false, allowance).filter(|(key, current)| {
            current.is_some_and(|item| item.create_revision <= self.revision)
                || self.history.item_at(key, *current, self.revision, allowance).is_some()
        })
    }

    /// The keys that exist now or were removed after the revision, each once.
    fn candidates(
        &self,
        start: &'a [u8],
        end: Option<&'a [u8]>,
        reverse: bool,
        allowance: &'a Allowance,
    ) -> Boxed<'a, Candidate<'a>> {
        let current: Boxed<'a, _> = if reverse {
            Box::new(self.data.map().backwards(start, end))
        } else {
            let found = self.data.from(Bound::Included(start));
            Box::new(found.take_while(move |(key, _)| end.is_none_or(|end| key[..] < *end)))
        };
        let current = allowance.limit(current).map(|(key, item)| (key, Some(item)));
        let all: Boxed<'a, _> = if self.is_current() {
            Box::new(current)
        } else {
            let removals =
                self.history.removals_since(self.revision, (start, end), reverse, allowance);
            Box::new(merged(current, allowance.limit(removals), self.revision, reverse))
        };
        let Some(listing) = self.listing else { return all };
        Box::new(all.filter(move |(key, _)| listing.shows(key)))
    }

    fn is_current(&self) -> bool {
        self.revision == self.data.revision()
    }
}

/// Adds the keys that were removed after `revision` to the current ones. Both iterators are in the
/// same order. Neither is read ahead of the other, so a short page reads little of both.
fn merged<'a>(
    current: impl Iterator<Item = Candidate<'a>>,
    removals: impl Iterator<Item = (&'a SmallBytes, u64)>,
    revision: u64,
    reverse: bool,
) -> impl Iterator<Item = Candidate<'a>> {
    let mut current = current.peekable();
    let mut removals = removals.peekable();
    let mut last = None;
    std::iter::from_fn(move || {
        let next = current.peek().map(|(key, _)| *key);
        let is_first = |(key, _): &(&SmallBytes, u64)| {
            next.is_none_or(|next| if reverse { *key > next } else { *key < next })
        };
        while let Some((key, removed)) = removals.next_if(is_first) {
            if removed > revision && last != Some(key) {
                last = Some(key);
                return Some((key, None));
            }
        }
        last = next;
        current.next()
    })
}

//! Counts the items of queues, and lists them.

use std::ops::Bound;

use bytes::Bytes;
use quorate_protocol::types::Index;
use quorate_protocol::wire::client::{
    ItemState, QueueCounts, QueueItems, QueuePart, Queues, Retries, Success,
};

use super::result::Found;
use crate::kv::data::Data;
use crate::kv::data::ranges::Page;
use crate::kv::history::History;
use crate::kv::queues::stored_item::{StoredItem, StoredItems};

/// The largest page of queues or of items.
const PAGE: Page = Page { entries: 1_000, bytes: 256 << 10 };

/// The memory of a queue or an item in a page, without its texts and its value.
const ROW_BYTES: usize = 160;

/// Answers the reads of queues.
#[derive(Clone, Copy)]
pub(in crate::kv) struct QueueReader<'a> {
    data: &'a Data,
    history: &'a History,
    index: Index,
}

impl<'a> QueueReader<'a> {
    pub(in crate::kv) fn new(data: &'a Data, history: &'a History, index: Index) -> Self {
        Self { data, history, index }
    }

    /// The queues that have items, in order.
    pub(in crate::kv) fn all(self) -> impl Iterator<Item = QueueCounts> + use<'a> {
        self.counts_of(self.data.queues().names(Bound::Unbounded))
    }

    fn counts_of(self, names: impl Iterator<Item = &'a str>) -> impl Iterator<Item = QueueCounts> {
        let has_items = move |name: &&str| self.data.queues().counts(name).total() > 0;
        names.filter(has_items).map(move |name| self.counts(name))
    }

    fn counts(self, name: &str) -> QueueCounts {
        let index = self.data.queues();
        let counts = index.counts(name);
        // Stored data needs the rule for the name: the dead items of 0.8.0 have no origin.
        let with_origin =
            if name.ends_with(Retries::DEAD_SUFFIX) { u64::MAX } else { counts.with_origin };
        QueueCounts {
            name: name.to_owned(),
            ready: counts.ready,
            taken: counts.taken,
            delayed: counts.delayed,
            dead: with_origin.min(counts.total()),
            ready_since_ms: index.ready_since(name).and_then(|it| self.time_ms(it)).unwrap_or(0),
        }
    }

    /// When a revision was made. One that is older than all times in the log gets the first of them.
    fn time_ms(self, revision: u64) -> Option<u64> {
        let exact = self.history.stamp(revision).map(|stamp| stamp.unix_ms);
        exact.or_else(|| self.history.rough_time_ms(revision)).or(self.history.first_time_ms())
    }

    pub(super) fn queues(self, asked: &Queues) -> Success {
        let (queues, more) = match asked {
            Queues::Named(name) => (vec![self.counts(name)], false),
            Queues::Page { prefix, after } => {
                let from = match after.as_deref().filter(|after| *after >= prefix.as_str()) {
                    Some(after) => Bound::Excluded(after.into()),
                    None => Bound::Included(prefix.as_str().into()),
                };
                let names = self.data.queues().names(from);
                let found = self.counts_of(names.take_while(|name| name.starts_with(prefix)));
                first_page(found, PAGE, |queue| queue.name.len())
            }
        };
        Success::Queues { revision: self.data.revision(), index: self.index.0, queues, more }
    }

    pub(super) fn items(self, asked: &QueueItems, page: Page) -> Found {
        let limit = usize::try_from(asked.limit).ok().filter(|limit| *limit > 0);
        let entries = limit.unwrap_or(usize::MAX).min(page.entries).min(PAGE.entries);
        let page = Page { entries, bytes: page.bytes.min(PAGE.bytes) };
        let bytes = |it: &StoredItem| {
            it.described.payload_bytes() + if asked.values { it.entry.value.len() } else { 0 }
        };
        let (found, more) = first_page(self.first_items(asked, entries + 1), page, bytes);
        let mut values = Vec::new();
        let describe = |(position, StoredItem { entry, mut described, .. })| {
            described.value = asked.values.then(|| {
                entry.value.in_memory().unwrap_or_else(|| {
                    values.push((position, entry.value));
                    Bytes::new()
                })
            });
            described
        };
        let items = found.into_iter().enumerate().map(describe).collect();
        let revision = self.data.revision();
        Found { result: Success::QueueItems { revision, index: self.index.0, items, more }, values }
    }

    /// At least the first `count` items that are asked for, in the order of their numbers.
    fn first_items(self, asked: &QueueItems, count: usize) -> impl Iterator<Item = StoredItem> {
        let first = if asked.after == 0 { 0 } else { asked.after.saturating_add(1) };
        let is_asked = |state: &ItemState| asked.state.is_none_or(|asked| asked == *state);
        let (index, items) = (self.data.queues(), StoredItems::for_read(self.data, &asked.queue));
        // An item that waits for a number of its own is left out: its old one names another item.
        let has_number = |(number, part): &(u64, QueuePart)| {
            !index.slot(&asked.queue, *number).is_shared() || items.owner_of(*number) == Some(*part)
        };
        let of_state =
            |state| index.items(&asked.queue, state, first).filter(has_number).take(count);
        let mut keys: Vec<_> =
            ItemState::STORED.into_iter().filter(is_asked).flat_map(of_state).collect();
        keys.sort_by_key(|(number, _)| *number);
        keys.into_iter().filter_map(move |(number, part)| {
            StoredItems::for_read(self.data, &asked.queue).at(number, part)
        })
    }
}

/// The rows that fit in a page, and whether more follow. The first row always fits.
fn first_page<T>(
    found: impl Iterator<Item = T>,
    page: Page,
    bytes_of: impl Fn(&T) -> usize,
) -> (Vec<T>, bool) {
    let mut rows = Vec::new();
    let mut bytes = 0;
    for row in found {
        bytes += ROW_BYTES + bytes_of(&row);
        if rows.len() == page.entries || (bytes > page.bytes && !rows.is_empty()) {
            return (rows, true);
        }
        rows.push(row);
    }
    (rows, false)
}

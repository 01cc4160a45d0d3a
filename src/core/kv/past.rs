//! Reads at an old revision. Keys that changed since then come from the history, and all others
//! from the current data.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::data::Data;
use super::data::multi_key::{Page, Scanned};
use super::history::History;
use super::item::Item;
use super::small_bytes::SmallBytes;
use super::transaction::Scan;

/// A view of the data at an old revision, which the history must still cover.
pub(super) struct Past<'a> {
    data: &'a Data,
    history: &'a History,
    revision: u64,
}

/// A key and its item.
type Entry<'a> = (&'a [u8], &'a Item);

impl<'a> Past<'a> {
    pub(super) fn new(data: &'a Data, history: &'a History, revision: u64) -> Self {
        Self { data, history, revision }
    }

    /// The item that `key` had at this revision. If the key changed later, the first such change
    /// holds that item.
    pub(super) fn get(&self, key: &[u8]) -> Option<&'a Item> {
        let mut since = self.history.from(self.revision + 1);
        match since.find(|change| change.key() == key) {
            Some(change) => change.before(),
            None => self.data.map().get(key),
        }
    }

    /// Like [`Data::scan`], at this revision.
    pub(super) fn scan(&self, scan: &Scan, page: Page, counted: usize) -> Scanned {
        let start = scan.keys.start();
        let end = scan.keys.end();
        let is_within =
            |key: &[u8]| *key >= start[..] && end.as_ref().is_none_or(|end| *key < end[..]);
        let mut replaced: BTreeMap<&[u8], Option<&Item>> = BTreeMap::new();
        for change in self.history.from(self.revision + 1).filter(|change| is_within(change.key()))
        {
            replaced.entry(change.key()).or_insert(change.before());
        }
        let unchanged = |key: &SmallBytes| !replaced.contains_key(&key[..]);
        if scan.reverse {
            let then = replaced.iter().rev().filter_map(|(key, item)| Some((*key, (*item)?)));
            let now = self.data.map().backwards(start, end.as_deref());
            let now = now.filter(|(key, _)| unchanged(key)).map(|(key, item)| (&key[..], item));
            return Scanned::of(merged(now, then, |a, b| a > b), scan, page, counted);
        }
        let then = replaced.iter().filter_map(|(key, item)| Some((*key, (*item)?)));
        let now = self.data.from(Bound::Included(start));
        let now = now.take_while(|(key, _)| end.as_ref().is_none_or(|end| key[..] < end[..]));
        let now = now.filter(|(key, _)| unchanged(key)).map(|(key, item)| (&key[..], item));
        Scanned::of(merged(now, then, |a, b| a < b), scan, page, counted)
    }
}

/// Merges two iterators that are sorted by `is_first` and have no key in common.
fn merged<'a>(
    one: impl Iterator<Item = Entry<'a>>,
    other: impl Iterator<Item = Entry<'a>>,
    is_first: impl Fn(&[u8], &[u8]) -> bool,
) -> impl Iterator<Item = Entry<'a>> {
    let mut one = one.peekable();
    let mut other = other.peekable();
    std::iter::from_fn(move || match (one.peek(), other.peek()) {
        (Some((a, _)), Some((b, _))) if !is_first(a, b) => other.next(),
        (Some(_), _) => one.next(),
        (None, _) => other.next(),
    })
}

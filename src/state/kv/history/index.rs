//! Finds the item that a key had at an old revision, without a walk over other keys' changes.
//!
//! An item names the revision that wrote it, and the change at that revision holds the item before
//! it. So the items of a key form a chain, from the newest to the oldest. The index holds entry
//! points into these chains: every removal, because the chain breaks there, and a sample of the
//! other changes, so that a key that is written often needs only a few steps.
//!
//! The index is in memory only, and is rebuilt when a history is loaded.

use std::ops::Bound;

use imbl::OrdMap;

use super::{History, KeyChange};
use crate::kv::allowance::Allowance;
use crate::kv::item::Item;
use crate::kv::keyed::small_bytes::SmallBytes;
use crate::wire::client::EventKind;

/// One in this many overwrites is indexed, on average.
const SAMPLE: u64 = 16;

/// Changes by key and revision.
type Places = OrdMap<(SmallBytes, u64), Place>;

/// Where a change is in the history.
#[derive(Clone, Copy, Debug)]
pub(super) struct Place {
    /// The position of its chunk, counting the chunks that were dropped.
    pub(super) chunk: usize,
    pub(super) change: usize,
}

/// The entry points into the keys' chains.
#[derive(Clone, Debug, Default)]
pub(super) struct ChangeIndex {
    removals: Places,
    samples: Places,
}

impl ChangeIndex {
    pub(super) fn add(&mut self, change: &KeyChange, place: Place) {
        if let Some(places) = self.places_for(change) {
            places.insert((change.key.clone(), change.revision), place);
        }
    }

    pub(super) fn remove(&mut self, change: &KeyChange) {
        if let Some(places) = self.places_for(change) {
            places.remove(&(change.key.clone(), change.revision));
        }
    }

    fn places_for(&mut self, change: &KeyChange) -> Option<&mut Places> {
        if change.kind == EventKind::Delete {
            return Some(&mut self.removals);
        }
        change.before()?.hash.is_multiple_of(SAMPLE).then_some(&mut self.samples)
    }

    /// The first indexed change of `key` after `revision`.
    fn first_after(&self, key: &[u8], revision: u64) -> Option<Place> {
        let from = (SmallBytes::copied(key), revision + 1);
        let first = |places: &Places| {
            let ((found, changed), place) = places.get_next(&from)?;
            (**found == *key).then_some((*changed, *place))
        };
        let both = first(&self.removals).into_iter().chain(first(&self.samples));
        both.min_by_key(|(changed, _)| *changed).map(|(_, place)| place)
    }
}

impl History {
    /// The item that `key` had at `revision`, given its `current` one. The history must have all
    /// changes after that revision.
    pub(in crate::kv) fn item_at<'a>(
        &'a self,
        key: &[u8],
        current: Option<&'a Item>,
        revision: u64,
        allowance: &Allowance,
    ) -> Option<&'a Item> {
        if current.is_some_and(|item| item.mod_revision <= revision) {
            return current;
        }
        let mut item = match self.index.first_after(key, revision) {
            Some(place) => self.at(place).before()?,
            None => current?,
        };
        while item.mod_revision > revision {
            let mut changes = self.from(item.mod_revision).inspect(|_| allowance.spend(1));
            item = changes.find(|change| change.key() == key)?.before()?;
        }
        Some(item)
    }

    /// The key and revision of each removal in `[start, end)`, in order of the keys.
    pub(in crate::kv) fn removals<'a>(
        &'a self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = (&'a [u8], u64)> + use<'a> {
        let first_of = |key| (SmallBytes::copied(key), 0);
        // The tree does not accept a range whose end is before its start.
        let end = end.map_or(Bound::Unbounded, |end| Bound::Excluded(first_of(end.max(start))));
        let found = self.index.removals.range((Bound::Included(first_of(start)), end));
        found.map(|((key, revision), _)| (&key[..], *revision))
    }

    fn at(&self, place: Place) -> &KeyChange {
        let chunk = self.chunks.get(place.chunk - self.dropped);
        let change = chunk.and_then(|chunk| chunk.changes.get(place.change));
        change.expect("a change leaves the index when its chunk is dropped")
    }

    /// How many changes are indexed.
    #[cfg(test)]
    pub(in crate::kv) fn indexed(&self) -> usize {
        self.index.removals.len() + self.index.samples.len()
    }
}

//! Finds the item that a key had at an old revision, without a walk over other keys' changes.
//!
//! An item stores the revision that wrote it, and the change at that revision holds the previous
//! item. So the items of a key form a chain, from the newest to the oldest. The index holds entry
//! points into these chains. It has every removal, because the chain breaks there. It also has a
//! sample of the other changes, so that a look-up of an often written key takes only a few steps.
//! Most of a large removal is indexed as a [run](super::range_deletes).
//!
//! The index is in memory only, and is rebuilt when a history is loaded.

use std::ops::Bound;

use imbl::OrdMap;
use quorate_protocol::wire::client::EventKind;

use super::range_deletes::Runs;
use super::{Chunk, History, KeyChange};
use crate::kv::item::Item;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::read_budget::Allowance;
use crate::kv::repack::mover::Mover;
use crate::kv::repack::trees;

/// One in this many overwrites is indexed, on average.
const SAMPLE: u64 = 16;

/// A run begins after a number of removals: the history's size limit divided by this constant.
const BYTES_PER_RUN_KEY: u64 = 64 << 10;

/// Changes by key and revision.
type PositionsByKey = OrdMap<(SmallBytes, u64), ChangePosition>;

/// A removed key, and the revision of its removal.
pub(super) type Removal<'a> = (&'a SmallBytes, u64);
pub(super) type Removals<'a> = Box<dyn Iterator<Item = Removal<'a>> + 'a>;

/// Where a change is in the history.
#[derive(Clone, Copy, Debug)]
pub(super) struct ChangePosition {
    /// The position of its chunk, counting the chunks that were dropped.
    pub(super) chunk: usize,
    pub(super) change: usize,
}

/// The entry points into the keys' chains.
#[derive(Clone, Debug, Default)]
pub(super) struct ChangeIndex {
    removals: PositionsByKey,
    samples: PositionsByKey,
    runs: Runs,
}

impl ChangeIndex {
    /// Adds the newest change of a history whose size limit is `bound`.
    pub(super) fn add(&mut self, change: &KeyChange, place: ChangePosition, bound: u64) {
        if self.runs.add(change, place, (bound / BYTES_PER_RUN_KEY).clamp(1, 1_024)) {
            return;
        }
        if let Some(places) = self.places_for(change) {
            places.insert((change.key.clone(), change.revision), place);
        }
    }

    /// Removes the oldest chunk, which is at this position.
    pub(super) fn remove(&mut self, chunk: &Chunk, position: usize) {
        if self.runs.covers(position) {
            return;
        }
        for change in chunk.changes.iter().filter(|change| !change.is_doubted) {
            if let Some(places) = self.places_for(change) {
                places.remove(&(change.key.clone(), change.revision));
            }
        }
        self.runs.keep_from(position + 1);
    }

    fn places_for(&mut self, change: &KeyChange) -> Option<&mut PositionsByKey> {
        if change.kind == EventKind::Delete {
            return Some(&mut self.removals);
        }
        change.before()?.hash.is_multiple_of(SAMPLE).then_some(&mut self.samples)
    }
}

impl History {
    /// The first indexed change of `key` after `revision`.
    fn first_after(&self, key: &[u8], revision: u64) -> Option<&KeyChange> {
        let ChangeIndex { removals, samples, runs } = &self.index;
        let from = (SmallBytes::copied(key), revision + 1);
        let listed = [removals, samples].into_iter().filter_map(|places| {
            let (name, place) = places.get_next(&from).filter(|((found, _), _)| **found == *key)?;
            self.at(name, *place)
        });
        let mut later_runs = runs.all.iter().filter(|run| run.revision > revision);
        listed.chain(later_runs.find_map(|run| run.find(self, key))).min_by_key(|it| it.revision)
    }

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
        let mut item = match self.first_after(key, revision) {
            Some(change) => self.checked_before(change, revision)?,
            None => current?,
        };
        while item.mod_revision > revision {
            let mut changes = self.from(item.mod_revision).inspect(|_| allowance.spend(1));
            item = self.checked_before(changes.find(|change| change.key() == key)?, revision)?;
        }
        Some(item)
    }

    /// The key and revision of each removal in `[start, end)`, in order of the keys or backwards.
    pub(in crate::kv) fn removals<'a>(
        &'a self,
        start: &'a [u8],
        end: Option<&'a [u8]>,
        reverse: bool,
    ) -> Removals<'a> {
        let listed = directed(self.listed_removals(start, end), reverse);
        self.index.runs.all.iter().fold(listed, |others, run| {
            let changes = run.range(self, start, end).map(|it| (&it.key, it.revision));
            merged(others, directed(changes, reverse), reverse)
        })
    }

    fn listed_removals<'a>(
        &'a self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = Removal<'a>> + use<'a> {
        let first_of = |key| (SmallBytes::copied(key), 0);
        // The tree does not accept a range whose end is before its start.
        let end = end.map_or(Bound::Unbounded, |end| Bound::Excluded(first_of(end.max(start))));
        let found = self.index.removals.range((Bound::Included(first_of(start)), end));
        found.filter_map(|(name, place)| self.at(name, *place)).map(|it| (&it.key, it.revision))
    }

    /// See [`trees`].
    pub(in crate::kv) fn rebuild_removals(
        &mut self,
        end: &mut Option<(SmallBytes, u64)>,
        mover: &mut Mover,
    ) -> bool {
        self.rebuild(|index| &mut index.removals, end, mover)
    }

    /// See [`trees`].
    pub(in crate::kv) fn rebuild_samples(
        &mut self,
        end: &mut Option<(SmallBytes, u64)>,
        mover: &mut Mover,
    ) -> bool {
        self.rebuild(|index| &mut index.samples, end, mover)
    }

    /// The keys share their blocks with the changes again, where those have moved.
    fn rebuild(
        &mut self,
        tree: fn(&mut ChangeIndex) -> &mut PositionsByKey,
        end: &mut Option<(SmallBytes, u64)>,
        mover: &mut Mover,
    ) -> bool {
        let mut places = std::mem::take(tree(&mut self.index));
        let goes_on = trees::rebuild_map(&mut places, end, mover, |name, place| {
            let key = self.at(name, *place).map_or(&name.0, |change| &change.key);
            ((key.clone(), name.1), *place)
        });
        *tree(&mut self.index) = places;
        goes_on
    }

    /// The change of an entry of the index, unless one of the two is damaged.
    fn at(&self, (key, revision): &(SmallBytes, u64), place: ChangePosition) -> Option<&KeyChange> {
        let chunk = place.chunk.checked_sub(self.dropped).and_then(|chunk| self.chunks.get(chunk));
        let change = chunk.and_then(|chunk| chunk.changes.get(place.change));
        let change =
            change.filter(|it| it.key == *key && it.revision == *revision && it.is_intact());
        self.require(change.is_some());
        change
    }

    /// How many changes are indexed.
    #[cfg(test)]
    pub(in crate::kv) fn indexed(&self) -> usize {
        self.index.removals.len() + self.index.samples.len() + self.index.runs.all.len()
    }
}

pub(super) fn directed<'a>(
    removals: impl DoubleEndedIterator<Item = Removal<'a>> + 'a,
    reverse: bool,
) -> Removals<'a> {
    if reverse { Box::new(removals.rev()) } else { Box::new(removals) }
}

/// Merges two lists that have the same direction.
fn merged<'a>(one: Removals<'a>, other: Removals<'a>, reverse: bool) -> Removals<'a> {
    let (mut one, mut other) = (one.peekable(), other.peekable());
    Box::new(std::iter::from_fn(move || {
        let is_first = |it: &Removal<'a>| other.peek().is_none_or(|next| (it < next) != reverse);
        one.next_if(is_first).or_else(|| other.next())
    }))
}

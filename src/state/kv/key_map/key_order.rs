//! The order of a map's keys, in about 15 bytes per key. Clones are cheap.
//!
//! The keys themselves stay in their slots. A *block* lists the slots of up to [`MOST`] adjacent
//! keys, and a persistent tree finds a block by its lower bound. With each slot, a block stores a
//! *hint*: the four bytes that follow the prefix which all its keys share. A search reads a key
//! only when the hints are equal.
//!
//! ```text
//!   ""          → shares ""        ("app/", slot 7) ("user", slot 2) ...
//!   "user/2051" → shares "user/2"  ("051", slot 9) ("066", slot 0) ...
//! ```

use std::ops::{Bound, Range};
use std::sync::Arc;

use imbl::OrdMap;

use super::slots::Slot;
use super::small_bytes::SmallBytes;
use crate::kv::repack::mover::Mover;
use crate::kv::repack::trees;

/// A block is split when it reaches this many keys.
const MOST: usize = 64;
/// A block with fewer keys is merged with a neighbour.
const LEAST: usize = MOST / 4;

/// Looks up the key in a slot.
pub(in crate::kv) trait Keys {
    /// The key in `slot`, which must not be empty.
    fn key(&self, slot: Slot) -> &[u8];
}

/// Slots in the order of their keys.
#[derive(Clone, Debug)]
pub(in crate::kv) struct KeyOrder {
    /// The blocks by their inclusive lower bound. The first bound is always the empty string.
    blocks: OrdMap<SmallBytes, Arc<Block>>,
    len: usize,
}

impl Default for KeyOrder {
    fn default() -> Self {
        Self { blocks: OrdMap::unit(SmallBytes::copied(&[]), Arc::new(Block::EMPTY)), len: 0 }
    }
}

impl KeyOrder {
    pub(in crate::kv) fn len(&self) -> usize {
        self.len
    }

    pub(in crate::kv) fn get(&self, key: &[u8], keys: &impl Keys) -> Option<Slot> {
        let (bound, block) = self.block_of(key);
        block.slots().get(block.search(bound, key, keys).ok()?).copied()
    }

    /// The slot of the last key before `key`, and of the first key from it on.
    pub(in crate::kv) fn around(&self, key: &[u8], keys: &impl Keys) -> [Option<Slot>; 2] {
        let (bound, block) = self.block_of(key);
        let at = block.search(bound, key, keys).unwrap_or_else(|at| at);
        let (before, after) = block.slots().split_at(at);
        let earlier = || self.blocks.range::<_, SmallBytes>(..bound).next_back()?.1.slots().last();
        let later = || self.blocks.get_next(key)?.1.slots().first();
        [before.last().or_else(earlier).copied(), after.first().or_else(later).copied()]
    }

    /// Adds a slot that was just filled with a new key.
    pub(in crate::kv) fn insert(&mut self, slot: Slot, keys: &impl Keys) {
        let key = keys.key(slot);
        self.len += 1;
        let (bound, block) = self.block_to_change(key);
        if !block.shares_prefix(bound, key) {
            block.set_hints(common_prefix(bound, key), keys);
        }
        let at = block.search(bound, key, keys).expect_err("the key is new");
        block.insert(at, slot, key);
        if block.len == MOST {
            // If keys arrive in order, the lower block will not grow again, so give it more keys.
            let lower = if at == MOST - 1 { MOST - LEAST } else { MOST / 2 };
            let bound = bound.clone();
            let slots = block.slots;
            self.store(bound, &slots, lower, keys);
        }
    }

    /// Adds slots whose keys are sorted and come after all existing keys.
    pub(in crate::kv) fn append(&mut self, slots: Range<Slot>, keys: &impl Keys) {
        self.len += slots.len();
        let (bound, last) = self.blocks.get_max().expect("there is a first block");
        let mut bound = Some(bound.clone());
        let all: Vec<Slot> = last.slots().iter().copied().chain(slots).collect();
        let mut rest = &all[..];
        for blocks in (1..=all.len().div_ceil(MOST - LEAST)).rev() {
            let (slots, later) = rest.split_at(rest.len() / blocks);
            let first = || slots.first().map(|first| SmallBytes::copied(keys.key(*first)));
            let bound = bound.take().or_else(first).expect("no block is empty");
            self.store(bound, slots, slots.len(), keys);
            rest = later;
        }
    }

    /// Removes a key that is still in its slot. The slot is found by its number, because a flipped
    /// bit in a neighbour's name would mislead a search.
    pub(in crate::kv) fn remove(&mut self, slot: Slot, keys: &impl Keys) {
        self.len -= 1;
        let (bound, block) = self.block_to_change(keys.key(slot));
        block.remove(block.slots().iter().position(|it| *it == slot).expect("the key exists"));
        if block.len < LEAST {
            let bound = bound.clone();
            self.merge(&bound, keys);
        }
    }

    /// Removes the keys in `[start, end)`, which are still in their slots. Returns those slots.
    pub(in crate::kv) fn remove_range(
        &mut self,
        start: &[u8],
        end: Option<&[u8]>,
        keys: &impl Keys,
    ) -> Vec<Slot> {
        let removed: Vec<Slot> = self.range(Bound::Included(start), end, keys).collect();
        let Some((first, last)) = removed.first().zip(removed.last()) else { return removed };
        let (lowest, first_block) = self.block_of(start);
        let (highest, last_block) = self.block_of(keys.key(*last));
        // As in `remove`, the names of the keys that stay must not decide.
        let before = first_block.slots().iter().take_while(|slot| *slot != first);
        let after = last_block.slots().iter().skip_while(|slot| *slot != last).skip(1);
        let kept: Vec<Slot> = before.chain(after).copied().collect();
        let bounds = self.blocks.range::<_, SmallBytes>(lowest..=highest).skip(1);
        let bounds: Vec<SmallBytes> = bounds.map(|(bound, _)| bound.clone()).collect();
        let lowest = lowest.clone();
        bounds.iter().for_each(|bound| drop(self.blocks.remove(bound)));
        self.store_evenly(lowest.clone(), &kept, keys);
        if kept.len() < LEAST {
            self.merge(&lowest, keys);
        }
        self.len -= removed.len();
        removed
    }

    /// Iterates over the slots from `start` to just before `end`, or to the last key.
    pub(in crate::kv) fn range<'a, K: Keys>(
        &'a self,
        start: Bound<&[u8]>,
        end: Option<&[u8]>,
        keys: &K,
    ) -> impl DoubleEndedIterator<Item = Slot> + use<'a, K> {
        let (start, skipped) = match start {
            Bound::Included(key) => (key, 0),
            Bound::Excluded(key) => (key, 1),
            Bound::Unbounded => (&[][..], 0),
        };
        let (lowest, first) = self.block_of(start);
        let from = first.search(lowest, start, keys).map_or_else(|at| at, |at| at + skipped);
        // The tree does not accept a range whose end is before its start.
        let end = end.map(|end| end.max(start));
        let last = end.map(|end| {
            let (bound, block) = self.block_of(end);
            (block, block.search(bound, end, keys).unwrap_or_else(|at| at))
        });
        let bounds = (Bound::Included(&lowest[..]), end.map_or(Bound::Unbounded, Bound::Included));
        self.blocks.range::<_, [u8]>(bounds).flat_map(move |(_, block)| {
            let from = if Arc::ptr_eq(block, first) { from } else { 0 };
            let last = last.filter(|(last, _)| Arc::ptr_eq(block, last));
            let to = last.map_or(block.len, |(_, to)| to);
            block.slots().get(from..to).unwrap_or_default().iter().copied()
        })
    }

    /// Gives a key another slot. It is still in the old one.
    pub(super) fn renumber(&mut self, from: Slot, to: Slot, keys: &impl Keys) {
        let (_, block) = self.block_to_change(keys.key(from));
        let found = block.slots.iter_mut().take(block.len).find(|slot| **slot == from);
        *found.expect("the key exists") = to;
    }

    /// See [`trees`].
    pub(super) fn rebuild(&mut self, end: &mut Option<SmallBytes>, mover: &mut Mover) -> bool {
        trees::rebuild_map(&mut self.blocks, end, mover, |bound, block| {
            (SmallBytes::copied(bound), Arc::new(Block::clone(block)))
        })
    }

    fn block_of(&self, key: &[u8]) -> (&SmallBytes, &Arc<Block>) {
        self.blocks.get_prev(key).expect("the first bound is empty")
    }

    fn block_to_change(&mut self, key: &[u8]) -> (&SmallBytes, &mut Block) {
        let (bound, block) = self.blocks.get_prev_mut(key).expect("the first bound is empty");
        (bound, Arc::make_mut(block))
    }

    /// Merges the block at `bound` with a neighbour, or evens out the two if they have too many keys.
    fn merge(&mut self, bound: &SmallBytes, keys: &impl Keys) {
        let previous = self.blocks.range::<_, SmallBytes>(..bound).next_back();
        let lower = previous.map_or(bound, |(previous, _)| previous).clone();
        let mut pair = self.blocks.range::<_, SmallBytes>(&lower..);
        let Some(((_, first), (upper, second))) = pair.next().zip(pair.next()) else { return };
        let slots = [first.slots(), second.slots()].concat();
        let upper = upper.clone();
        self.blocks.remove(&upper);
        self.store_evenly(lower, &slots, keys);
    }

    /// Stores the slots as the block at `bound`, or as two blocks if they would nearly fill it.
    fn store_evenly(&mut self, bound: SmallBytes, slots: &[Slot], keys: &impl Keys) {
        let count = if slots.len() <= MOST - LEAST { slots.len() } else { slots.len() / 2 };
        self.store(bound, slots, count, keys);
    }

    /// Stores the first `count` slots as the block at `bound`, and any others as the next block.
    fn store(&mut self, bound: SmallBytes, slots: &[Slot], count: usize, keys: &impl Keys) {
        let (lower, upper) = slots.split_at(count);
        let block = Block::of(&bound, lower, keys);
        self.blocks.insert(bound, Arc::new(block));
        if let Some(first) = upper.first() {
            let bound = keys.key(*first);
            self.blocks.insert(SmallBytes::copied(bound), Arc::new(Block::of(bound, upper, keys)));
        }
    }
}

/// The slots of neighbouring keys, in order.
#[derive(Clone, Debug)]
struct Block {
    len: usize,
    /// All keys begin with this many bytes of the block's bound.
    shared: usize,
    hints: [u32; MOST],
    slots: [Slot; MOST],
}

#[expect(clippy::indexing_slicing, reason = "a block is split as soon as it is full")]
impl Block {
    const EMPTY: Self = Self { len: 0, shared: 0, hints: [0; MOST], slots: [0; MOST] };

    fn of(bound: &[u8], slots: &[Slot], keys: &impl Keys) -> Self {
        let mut block = Self { len: slots.len(), ..Self::EMPTY };
        block.slots[..slots.len()].copy_from_slice(slots);
        // A prefix of both the bound and the last key is a prefix of all keys between them.
        block.set_hints(slots.last().map_or(0, |last| common_prefix(bound, keys.key(*last))), keys);
        block
    }

    fn slots(&self) -> &[Slot] {
        &self.slots[..self.len]
    }

    fn set_hints(&mut self, shared: usize, keys: &impl Keys) {
        self.shared = shared;
        for (hint, slot) in self.hints.iter_mut().zip(&self.slots[..self.len]) {
            *hint = hint_of(keys.key(*slot), shared);
        }
    }

    fn shares_prefix(&self, bound: &[u8], key: &[u8]) -> bool {
        key.get(..self.shared) == bound.get(..self.shared)
    }

    /// Finds the position of a key, which must not be below `bound`. If the key is missing, the
    /// error is the position at which it belongs.
    fn search(&self, bound: &[u8], key: &[u8], keys: &impl Keys) -> Result<usize, usize> {
        if !self.shares_prefix(bound, key) {
            return Err(self.len);
        }
        let wanted = hint_of(key, self.shared);
        let hints = &self.hints[..self.len];
        let from = hints.partition_point(|hint| *hint < wanted);
        let to = hints.partition_point(|hint| *hint <= wanted);
        let found = self.slots[from..to].binary_search_by(|slot| keys.key(*slot).cmp(key));
        found.map(|at| from + at).map_err(|at| from + at)
    }

    fn insert(&mut self, at: usize, slot: Slot, key: &[u8]) {
        self.hints.copy_within(at..self.len, at + 1);
        self.slots.copy_within(at..self.len, at + 1);
        self.hints[at] = hint_of(key, self.shared);
        self.slots[at] = slot;
        self.len += 1;
    }

    fn remove(&mut self, at: usize) {
        self.hints.copy_within(at + 1..self.len, at);
        self.slots.copy_within(at + 1..self.len, at);
        self.len -= 1;
    }
}

/// The four bytes after the first `shared`, padded with zeros. A lower hint means a lower key.
fn hint_of(key: &[u8], shared: usize) -> u32 {
    u32::from_be_bytes(std::array::from_fn(|at| key.get(shared + at).copied().unwrap_or(0)))
}

pub(in crate::kv) fn common_prefix(one: &[u8], other: &[u8]) -> usize {
    one.iter().zip(other).take_while(|(one, other)| one == other).count()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::ops::RangeBounds;

    use proptest::prelude::*;

    use super::*;

    type Model<'a> = BTreeMap<&'a [u8], Slot>;

    impl Keys for Vec<Vec<u8>> {
        fn key(&self, slot: Slot) -> &[u8] {
            &self[slot as usize]
        }
    }

    /// Keys with long common parts and with zeros, so that many hints are equal.
    fn key() -> impl Strategy<Value = Vec<u8>> {
        let parts = vec![&[0][..], &[0; 4], &[1], &[255], b"a/long/common/part"];
        prop::collection::vec(prop::sample::select(parts), 0..8).prop_map(|parts| parts.concat())
    }

    fn check(order: &KeyOrder, model: &Model<'_>, [start, end]: [&[u8]; 2], keys: &impl Keys) {
        assert_eq!(order.len(), model.len());
        assert!(order.blocks.len() == 1 || order.blocks.values().all(|block| block.len >= LEAST));
        for start in [Bound::Unbounded, Bound::Included(start), Bound::Excluded(start)] {
            for end in [None, Some(end)] {
                let bounds = (start, end.map_or(Bound::Unbounded, Bound::Excluded));
                let within = model
                    .iter()
                    .filter(|(key, _)| RangeBounds::<[u8]>::contains::<[u8]>(&bounds, key));
                let slots: Vec<Slot> = within.map(|(_, slot)| *slot).collect();
                assert!(order.range(start, end, keys).eq(slots.iter().copied()));
                assert!(order.range(start, end, keys).rev().eq(slots.into_iter().rev()));
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn behaves_as_a_map_while_it_grows_and_empties_and_clones_do_not_change(
            mut keys in prop::collection::vec(key(), 1..3_000),
            is_sorted: bool,
            is_reversed: bool,
        ) {
            if is_sorted {
                keys.sort();
            }
            if is_reversed {
                keys.reverse();
            }
            let mut order = KeyOrder::default();
            let mut model = Model::new();
            let mut before = (order.clone(), model.clone());
            // Each step adds a missing key or removes an existing one, so two rounds leave none.
            for (slot, key) in (0..).zip(&keys).chain((0..).zip(&keys)) {
                let found = model.remove(&key[..]);
                prop_assert_eq!(order.get(key, &keys), found);
                if let Some(slot) = found {
                    order.remove(slot, &keys);
                } else {
                    order.insert(slot, &keys);
                    model.insert(key, slot);
                }
                if slot % 100 == 0 {
                    let other = &keys[slot as usize * 7 % keys.len()];
                    check(&order, &model, [key, other], &keys);
                    check(&order, &model, [order.block_of(key).0, order.block_of(other).0], &keys);
                    check(&before.0, &before.1, [other, key], &keys);
                    before = (order.clone(), model.clone());
                }
            }
            prop_assert_eq!((order.len(), order.blocks.len()), (0, 1));
        }

        #[test]
        fn ranges_are_appended_and_removed_as_in_a_map(
            keys in prop::collection::btree_set(key(), 1..2_000),
            ranges in prop::collection::vec((key(), prop::option::weighted(0.9, key())), 1..12),
        ) {
            let keys: Vec<_> = keys.into_iter().collect();
            let mut order = KeyOrder::default();
            let mut model: Model<'_> = keys.iter().map(|key| &key[..]).zip(0..).collect();
            let count = Slot::try_from(keys.len()).unwrap();
            [0..count / 40, count / 40..count / 2].into_iter().for_each(|it| order.append(it, &keys));
            (count / 2..count).for_each(|slot| order.insert(slot, &keys));
            for (start, end) in ranges {
                let before = (order.clone(), model.clone());
                let is_within = |key: &[u8]| *key >= *start && end.as_ref().is_none_or(|end| *key < **end);
                let within = model.iter().filter(|(key, _)| is_within(key));
                let slots: Vec<Slot> = within.map(|(_, slot)| *slot).collect();
                model.retain(|key, _| !is_within(key));
                prop_assert_eq!(order.remove_range(&start, end.as_deref(), &keys), slots);
                check(&order, &model, [&start, &keys[0]], &keys);
                check(&before.0, &before.1, [&keys[0], &start], &keys);
                prop_assert!(keys.iter().all(|key| order.get(key, &keys) == model.get(&key[..]).copied()));
            }
        }
    }
}

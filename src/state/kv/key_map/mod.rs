//! An ordered map with hash look-ups and cheap clones.
//!
//! A look-up in a tree takes a dozen comparisons at different memory locations, which would be a
//! fifth of the cost of a put. So values are stored in numbered [`Slots`], and two structures map a
//! key to its slot:
//!
//! * The *order* is a [`KeyOrder`]. It serves ordered scans, and all look-ups in clones. It
//!   changes only when a key is created or removed.
//! * The *index* is a hash table that serves the other look-ups. Clones do not get one. It is split
//!   into [`SHARDS`] tables, because a growing table moves all its contents at once: with ten
//!   million keys, that would pause the state machine for a second.
//!
//! The index uses a random hash seed, so clients cannot choose colliding keys. Results stay
//! deterministic, because iteration always uses the order.

mod free_slots;
mod key_order;
mod repack;
mod slots;
pub(super) mod small_bytes;

use std::hash::{BuildHasher, RandomState};
use std::hint::black_box;
use std::ops::{Bound, Range};

use hashbrown::HashTable;

use free_slots::FreeSlots;
pub(super) use key_order::common_prefix;
use key_order::{KeyOrder, Keys};
pub(super) use slots::Slot;
use slots::Slots;
use small_bytes::SmallBytes;

/// How many hash tables make up the index.
const SHARDS: usize = 256;

/// The most values that a scan prefetches at once.
const AHEAD: usize = 32;

/// Prefetching starts at this number of keys. A smaller map fits in the CPU's caches anyway.
pub(super) const PREFETCH_MIN_KEYS: usize = 1 << 15;

/// Prefetching for batches of writes starts at this number of keys. It is lower, because the log
/// and the history push even a small map out of the caches.
pub(super) const PREFETCH_MIN_KEYS_FOR_WRITES: usize = 1 << 11;

/// An ordered map from byte strings to values.
#[derive(Debug)]
pub(super) struct KeyMap<V: Clone> {
    order: KeyOrder,
    /// The keys and values. Empty slots are reused.
    slots: Slots<(SmallBytes, V)>,
    /// The hash index. A clone starts without one, and builds it when first modified.
    index: Option<HashIndex>,
}

/// The hash index and the list of free slots.
#[derive(Debug)]
struct HashIndex {
    hasher: RandomState,
    shards: Vec<HashTable<Slot>>,
    free: FreeSlots,
}

impl<V: Clone> Clone for KeyMap<V> {
    /// Makes a cheap copy-on-write clone.
    fn clone(&self) -> Self {
        Self { order: self.order.clone(), slots: self.slots.clone(), index: None }
    }
}

impl<V: Clone> Default for KeyMap<V> {
    fn default() -> Self {
        Self { order: KeyOrder::default(), slots: Slots::default(), index: None }
    }
}

impl<V: Clone> KeyMap<V> {
    pub(super) fn len(&self) -> usize {
        self.order.len()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&V> {
        self.get_with_key(key).map(|(_, value)| value)
    }

    /// Like [`get`](Self::get), but also returns the stored key. Clones of that key share one
    /// allocation.
    pub(super) fn get_with_key(&self, key: &[u8]) -> Option<(&SmallBytes, &V)> {
        let slot = match &self.index {
            Some(index) => index.find(key, &self.slots)?,
            None => self.order.get(key, &self.slots)?,
        };
        self.at(slot)
    }

    /// See [`Slots::unshared`].
    pub(super) fn unshared<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (&'a (SmallBytes, V), Option<&'a (SmallBytes, V)>)> {
        self.slots.unshared(&other.slots)
    }

    /// Prefetches the values of `keys` into the CPU's cache, by calling `read` on each. The
    /// memory accesses of one look-up depend on each other, but those of many look-ups can overlap.
    pub(super) fn fetch<'a>(&self, keys: impl Iterator<Item = &'a [u8]>, read: impl Fn(&V) -> u64) {
        let Some(index) = &self.index else { return };
        let slots: Vec<Slot> = keys.filter_map(|key| index.likely(key)).collect();
        self.read(&slots, read);
    }

    fn read(&self, slots: &[Slot], read: impl Fn(&V) -> u64) {
        let there = slots.iter().filter_map(|slot| self.at(*slot));
        black_box(there.fold(0, |sum, (key, value)| sum ^ read(value) ^ key.len() as u64));
    }

    pub(super) fn get_mut(&mut self, key: &[u8]) -> Option<(Slot, &SmallBytes, &mut V)> {
        self.index();
        let slot = self.index.as_ref()?.find(key, &self.slots)?;
        let (key, value) = self.slots.get_mut(place(slot))?;
        Some((slot, key, value))
    }

    /// Reserves index space for `keys` keys, to avoid rehashing.
    pub(super) fn reserve(&mut self, keys: usize) {
        self.index().reserve(keys);
    }

    /// Inserts a key that does not exist yet, and returns its slot.
    pub(super) fn insert(&mut self, key: SmallBytes, value: V) -> Slot {
        let next = self.slots.len();
        let slot = self.index().free.pop().unwrap_or_else(|| slot_at(next));
        if let Some(index) = &mut self.index {
            index.insert(&key, slot, &self.slots);
        }
        self.slots.set(place(slot), Some((key, value)));
        self.order.insert(slot, &self.slots);
        slot
    }

    /// Adds keys that are sorted and come after all existing keys. This needs no searches.
    pub(super) fn append(&mut self, entries: impl Iterator<Item = (SmallBytes, V)>) {
        self.index();
        let first = slot_at(self.slots.len());
        self.slots.extend(entries);
        let added = first..slot_at(self.slots.len());
        self.order.append(added.clone(), &self.slots);
        if let Some(index) = &mut self.index {
            index.insert_all(added, &self.slots);
        }
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<(SmallBytes, V)> {
        self.index();
        let index = self.index.as_mut()?;
        let slot = index.remove(key, &self.slots)?;
        self.order.remove(slot, &self.slots);
        self.slots.set(place(slot), None)
    }

    /// Removes the keys in `[start, end)`, without looking up each key in the order.
    pub(super) fn remove_between(&mut self, start: &[u8], end: Option<&[u8]>) {
        let mut removed = self.order.remove_range(start, end, &self.slots);
        removed.sort_unstable();
        // If most keys are removed, rebuilding the index is quicker than removing them from it.
        if removed.len() > self.order.len().max(self.slots.len() / 16) {
            self.index = None;
        }
        if let Some(index) = &mut self.index {
            removed.iter().for_each(|slot| index.remove_slot(self.slots.key(*slot), *slot));
        }
        self.slots.clear(&removed);
        self.index();
    }

    /// Iterates over all keys and values in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&SmallBytes, &V)> {
        self.slots_between(&[], None).filter_map(|slot| self.at(slot))
    }

    /// Iterates in key order from `start`. Neighbouring keys are scattered in memory, so upcoming
    /// values are [prefetched](Self::fetch) by calling `read` on them.
    pub(super) fn from<'a, R: Fn(&V) -> u64 + 'a>(
        &'a self,
        start: Bound<&[u8]>,
        read: R,
    ) -> impl Iterator<Item = (&'a SmallBytes, &'a V)> + use<'a, V, R> {
        let mut slots = self.order.range(start, None, &self.slots);
        // Start with a small prefetch, because most callers want only a few values.
        let mut next = Vec::new();
        let mut at = 0;
        let mut ahead = 1;
        let ahead_of = move || {
            if at == next.len() {
                next.clear();
                next.extend(slots.by_ref().take(ahead));
                at = 0;
                ahead = (ahead * 2).min(AHEAD);
                self.read(&next, &read);
            }
            let slot = *next.get(at)?;
            at += 1;
            Some(slot)
        };
        std::iter::from_fn(ahead_of).filter_map(|slot| self.at(slot))
    }

    /// Iterates over the keys in `[start, end)`. Without an `end`, continues to the last key.
    pub(super) fn keys_between(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl Iterator<Item = &SmallBytes> {
        self.slots_between(start, end).filter_map(|slot| self.at(slot)).map(|(key, _)| key)
    }

    /// Iterates over the keys and values in `[start, end)`, in reverse order.
    pub(super) fn backwards(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl Iterator<Item = (&SmallBytes, &V)> {
        self.slots_between(start, end).rev().filter_map(|slot| self.at(slot))
    }

    /// Iterates over the slots of the keys in `[start, end)`. This is the cheapest way to count.
    pub(super) fn slots_between(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
    ) -> impl DoubleEndedIterator<Item = Slot> {
        self.order.range(Bound::Included(start), end, &self.slots)
    }

    /// The last key before `key`, and the first key from it on.
    pub(super) fn around(&self, key: &[u8]) -> impl Iterator<Item = (&SmallBytes, &V)> {
        self.order.around(key, &self.slots).into_iter().filter_map(|slot| self.at(slot?))
    }

    /// Changes a key's name as faulty memory would, without the order and the index.
    #[cfg(test)]
    pub(super) fn misname(&mut self, key: &[u8], name: &[u8]) {
        let (slot, ..) = self.get_mut(key).unwrap();
        self.slots.get_mut(place(slot)).unwrap().0 = SmallBytes::copied(name);
    }

    /// The key that is in a slot, and its value.
    pub(super) fn at(&self, slot: Slot) -> Option<(&SmallBytes, &V)> {
        self.slots.get(place(slot)).map(|(key, value)| (key, value))
    }

    fn index(&mut self) -> &mut HashIndex {
        let Self { slots, index, .. } = self;
        index.get_or_insert_with(|| HashIndex::of(slots))
    }
}

impl<V> Keys for Slots<(SmallBytes, V)> {
    fn key(&self, slot: Slot) -> &[u8] {
        &self.get(place(slot)).expect("the order lists only filled slots").0
    }
}

fn place(slot: Slot) -> usize {
    slot as usize
}

fn slot_at(place: usize) -> Slot {
    Slot::try_from(place).expect("memory runs out before 2^32 keys")
}

impl HashIndex {
    fn of<V: Clone>(slots: &Slots<(SmallBytes, V)>) -> Self {
        let shards = (0..SHARDS).map(|_| HashTable::new()).collect();
        let mut index = Self { hasher: RandomState::new(), shards, free: FreeSlots::default() };
        index.reserve(slots.iter().flatten().count());
        for (slot, there) in (0..).zip(slots.iter()) {
            match there {
                Some((key, _)) => index.insert(key, slot, slots),
                None => index.free.push(slot),
            }
        }
        index
    }

    fn reserve(&mut self, keys: usize) {
        // Add some slack, because keys do not spread evenly over the shards.
        let share = keys / SHARDS * 9 / 8;
        for shard in &mut self.shards {
            // An empty shard has nothing to rehash, so the dummy hasher is never called.
            if shard.is_empty() {
                shard.reserve(share, |_| 0);
            }
        }
    }

    /// Returns a key's hash and the number of its shard.
    fn hash(&self, key: &[u8]) -> (u64, usize) {
        let hash = self.hasher.hash_one(key);
        // Use the middle bits, because the table itself uses the highest and lowest.
        (hash, usize::try_from((hash >> 32) % SHARDS as u64).unwrap_or(0))
    }

    fn find<V: Clone>(&self, key: &[u8], slots: &Slots<(SmallBytes, V)>) -> Option<Slot> {
        let (hash, shard) = self.hash(key);
        self.shards.get(shard)?.find(hash, |slot| is_at(key, *slot, slots)).copied()
    }

    /// Guesses a key's slot from its hash, without comparing keys.
    fn likely(&self, key: &[u8]) -> Option<Slot> {
        let (hash, shard) = self.hash(key);
        self.shards.get(shard)?.iter_hash(hash).next().copied()
    }

    fn insert<V: Clone>(&mut self, key: &[u8], slot: Slot, slots: &Slots<(SmallBytes, V)>) {
        self.insert_hashed(self.hash(key), slot, slots);
    }

    /// Hashes all keys before inserting them, so that the memory accesses to the tables can
    /// overlap.
    fn insert_all<V: Clone>(&mut self, added: Range<Slot>, slots: &Slots<(SmallBytes, V)>) {
        let hashes: Vec<_> = added.clone().map(|slot| self.hash(slots.key(slot))).collect();
        added.zip(hashes).for_each(|(slot, hash)| self.insert_hashed(hash, slot, slots));
    }

    fn insert_hashed<V: Clone>(
        &mut self,
        (hash, shard): (u64, usize),
        slot: Slot,
        slots: &Slots<(SmallBytes, V)>,
    ) {
        let Self { hasher, shards, .. } = self;
        let again = |slot: &Slot| match slots.get(place(*slot)) {
            Some((key, _)) => hasher.hash_one(&key[..]),
            None => 0,
        };
        if let Some(shard) = shards.get_mut(shard) {
            shard.insert_unique(hash, slot, again);
        }
    }

    /// Removes a key and frees its slot.
    fn remove<V: Clone>(&mut self, key: &[u8], slots: &Slots<(SmallBytes, V)>) -> Option<Slot> {
        let (hash, shard) = self.hash(key);
        let shard = self.shards.get_mut(shard)?;
        let found = shard.find_entry(hash, |slot| is_at(key, *slot, slots)).ok()?;
        let (slot, _) = found.remove();
        self.free.push(slot);
        Some(slot)
    }

    /// Removes and frees this very slot. A flipped bit can give another slot the same name.
    fn remove_slot(&mut self, key: &[u8], slot: Slot) {
        let (hash, shard) = self.hash(key);
        if let Some(Ok(found)) =
            self.shards.get_mut(shard).map(|it| it.find_entry(hash, |at| *at == slot))
        {
            self.free.push(found.remove().0);
        }
    }
}

fn is_at<V: Clone>(key: &[u8], slot: Slot, slots: &Slots<(SmallBytes, V)>) -> bool {
    matches!(slots.get(place(slot)), Some((there, _)) if **there == *key)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use bytes::Bytes;
    use proptest::prelude::*;

    use super::*;

    type Model = BTreeMap<Bytes, u64>;

    fn check(keyed: &KeyMap<u64>, model: &Model, from: &Bytes) {
        assert_eq!(keyed.len(), model.len());
        let bytes = |(key, value): (&SmallBytes, &u64)| (key.bytes(), *value);
        let model_bytes = |(key, value): (&Bytes, &u64)| (key.clone(), *value);
        assert!(keyed.iter().map(bytes).eq(model.iter().map(model_bytes)));
        let after = model.range((Bound::Excluded(from.clone()), Bound::Unbounded));
        let found = keyed.from(Bound::Excluded(from), |value| *value);
        assert!(found.map(bytes).eq(after.map(model_bytes)));
        assert_eq!(keyed.get(from), model.get(from));
        let around = [model.range(..from.clone()).next_back(), model.range(from.clone()..).next()];
        assert!(keyed.around(from).map(bytes).eq(around.into_iter().flatten().map(model_bytes)));
    }

    #[test]
    fn a_short_scan_prefetches_few_values() {
        let mut keyed = KeyMap::default();
        for key in 0..1_000_u64 {
            keyed.insert(SmallBytes::copied(&key.to_be_bytes()), key);
        }
        for taken in [0, 1, 2, 3, 10, 100, 1_000] {
            let fetched = std::cell::Cell::new(0);
            let read = |value: &u64| {
                fetched.set(fetched.get() + 1);
                *value
            };
            assert_eq!(keyed.from(Bound::Unbounded, read).take(taken).count(), taken);
            assert!(fetched.get() <= (2 * taken).min(taken + AHEAD), "{taken}: {}", fetched.get());
        }
    }

    proptest! {
        #[test]
        fn behaves_as_a_map_and_so_do_its_points_in_time(
            ops in prop::collection::vec((0..5u8, 0..40u64), 0..300),
        ) {
            let mut keyed = KeyMap::default();
            let mut model = Model::new();
            let mut before = (keyed.clone(), model.clone());
            for (step, (what, number)) in ops.into_iter().enumerate() {
                // Use key lengths on both sides of the inline limit.
                let length = usize::try_from(36 + number % 5).unwrap();
                let key = Bytes::from(format!("{number:0length$}"));
                let value = step as u64;
                match (what, model.contains_key(&key)) {
                    (0, _) => {
                        prop_assert_eq!(keyed.remove(&key).map(|(_, it)| it), model.remove(&key));
                    }
                    (4, _) if step % 8 == 0 => {
                        let end = model.keys().nth(step % 30).cloned();
                        keyed.remove_between(&key, end.as_deref());
                        model.retain(|it, _| *it < key || end.as_ref().is_some_and(|end| it >= end));
                        prop_assert!(model.iter().all(|(key, value)| keyed.get(key) == Some(value)));
                    }
                    (1, _) => before = (keyed.clone(), model.clone()),
                    (_, true) => {
                        *keyed.get_mut(&key).unwrap().2 = value;
                        model.insert(key.clone(), value);
                    }
                    (_, false) => {
                        prop_assert!(keyed.get_mut(&key).is_none());
                        keyed.insert(SmallBytes::copied(&key), value);
                        model.insert(key.clone(), value);
                    }
                }
                check(&keyed, &model, &key);
                check(&before.0, &before.1, &key);
                // A clone must work without the original.
                if what == 3 && number == 0 {
                    keyed = keyed.clone();
                }
            }
        }
    }

    #[test]
    fn a_slot_is_used_again() {
        let mut keyed = KeyMap::default();
        for round in 0..10u64 {
            for key in ["a", "b", "c"] {
                keyed.insert(SmallBytes::copied(format!("{key}{round}").as_bytes()), round);
            }
            for key in ["c", "a", "b"] {
                assert_eq!(keyed.remove(format!("{key}{round}").as_bytes()).unwrap().1, round);
            }
        }
        assert_eq!((keyed.len(), keyed.slots.len()), (0, 3));
    }
}

//! The keys' part of a [pass](crate::kv::Repack). Each step returns whether work is left.

use std::hash::BuildHasher;
use std::sync::Arc;

use super::key_order::Keys;
use super::small_bytes::SmallBytes;
use super::{HashIndex, KeyMap, Slot, place, slot_at};
use crate::kv::item::Item;
use crate::kv::repack::mover::Mover;

/// How many slots one step gives up.
const STEP_SLOTS: usize = 64;
/// One free slot may stay for this many keys, so that steady deletes cannot keep a pass busy.
const KEYS_PER_GAP: usize = 16;

impl KeyMap<Item> {
    /// Gives up the last slots. Their keys move to free slots, which are passed to `filled`.
    pub(in crate::kv) fn fill_gaps(&mut self, mut filled: impl FnMut(Slot)) -> bool {
        for _ in 0..STEP_SLOTS {
            if self.slots.len() <= self.len() + self.len() / KEYS_PER_GAP {
                return false;
            }
            let last = self.slots.len() - 1;
            if self.slots.get(last).is_some() {
                filled(self.move_down(slot_at(last)));
            }
            self.index().free.remove(slot_at(last));
            self.slots.remove_last();
        }
        true
    }

    /// Moves the key of the last slot to the lowest free one.
    fn move_down(&mut self, from: Slot) -> Slot {
        let to = self.index().free.pop().expect("there are more slots than keys");
        self.order.renumber(from, to, &self.slots);
        if let Some(index) = &mut self.index {
            let (hash, shard) = index.hash(self.slots.key(from));
            let found =
                index.shards.get_mut(shard).and_then(|it| it.find_mut(hash, |it| *it == from));
            *found.expect("every key is indexed") = to;
        }
        let entry = self.slots.set(place(from), None);
        self.slots.set(place(to), entry);
        to
    }

    /// Shrinks the `next` table of the index, if it is mostly empty.
    pub(in crate::kv) fn shrink_index(&mut self, next: &mut usize) -> bool {
        let Some(HashIndex { hasher, shards, .. }) = &mut self.index else { return false };
        let Some(shard) = shards.get_mut(*next) else { return false };
        if shard.len() < shard.capacity() / 4 {
            shard.shrink_to_fit(|slot| hasher.hash_one(self.slots.key(*slot)));
        }
        *next += 1;
        true
    }

    /// Visits the page before the slot `end`, and lowers `end`.
    pub(in crate::kv) fn repack_page(&mut self, end: &mut usize, mover: &mut Mover) -> bool {
        let places = self.slots.page_before(*end);
        *end = places.start;
        if let Some(page) = self.slots.own_page(places.start) {
            for (key, item) in Arc::make_mut(page).iter_mut().flatten() {
                mover.repack_inline(key);
                item.value.repack(mover);
            }
            mover.repack(page, std::mem::take);
        } else {
            for (key, item) in places.filter_map(|place| self.slots.get(place)) {
                mover.visit_inline(key);
                item.value.repack_shared(mover);
            }
        }
        *end > 0
    }

    pub(in crate::kv) fn rebuild_order(
        &mut self,
        end: &mut Option<SmallBytes>,
        mover: &mut Mover,
    ) -> bool {
        self.order.rebuild(end, mover)
    }
}

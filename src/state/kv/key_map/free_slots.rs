//! The empty slots of a map. The lowest is used first, so that the last ones can be given up.

use std::collections::BTreeMap;

use super::Slot;

/// A set of slots, as words of 64 bits by their first slot. No word is 0.
#[derive(Debug, Default)]
pub(super) struct FreeSlots(BTreeMap<Slot, u64>);

impl FreeSlots {
    pub(super) fn push(&mut self, slot: Slot) {
        *self.0.entry(slot - slot % 64).or_default() |= 1 << (slot % 64);
    }

    /// Takes the lowest slot.
    pub(super) fn pop(&mut self) -> Option<Slot> {
        let (first, word) = self.0.first_key_value()?;
        let slot = first + word.trailing_zeros();
        self.remove(slot);
        Some(slot)
    }

    pub(super) fn remove(&mut self, slot: Slot) {
        let first = slot - slot % 64;
        let Some(word) = self.0.get_mut(&first) else { return };
        *word &= !(1 << (slot % 64));
        if *word == 0 {
            self.0.remove(&first);
        }
    }
}

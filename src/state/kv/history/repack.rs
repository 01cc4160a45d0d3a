//! The history's part of a [pass](crate::kv::Repack).

use std::sync::Arc;

use super::{History, KeyChange};
use crate::kv::item::Item;
use crate::kv::key_map::KeyMap;
use crate::kv::repack::mover::Mover;

impl History {
    /// Visits the chunk before the position `end`, and lowers `end`. Returns whether there was one.
    pub(in crate::kv) fn repack_chunk(
        &mut self,
        end: &mut usize,
        keys: &KeyMap<Item>,
        mover: &mut Mover,
    ) -> bool {
        let left = end.saturating_sub(self.dropped).min(self.chunks.len());
        let Some(chunk) = left.checked_sub(1).and_then(|at| self.chunks.get_mut(at)) else {
            return false;
        };
        *end = self.dropped + left - 1;
        match Arc::get_mut(chunk) {
            Some(own) => own.changes.iter_mut().for_each(|change| change.repack(keys, mover)),
            None => chunk.changes.iter().for_each(|change| change.repack_shared(mover)),
        }
        mover.repack(chunk, std::mem::take);
        true
    }
}

impl KeyChange {
    fn repack(&mut self, keys: &KeyMap<Item>, mover: &mut Mover) {
        if mover.visit_inline(&self.key) {
            match keys.get_with_key(&self.key) {
                Some((current, _)) => mover.share(&mut self.key, current),
                None => mover.repack_inline(&mut self.key),
            }
        }
        self.before
            .iter_mut()
            .chain(self.now.as_deref_mut())
            .for_each(|item| item.value.repack(mover));
    }

    fn repack_shared(&self, mover: &mut Mover) {
        mover.visit_inline(&self.key);
        self.values(true).into_iter().flatten().for_each(|value| value.repack_shared(mover));
    }
}

//! Opens the history for watches, whose events need the item that each change wrote.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_protocol::wire::client::EventKind;

use super::{Chunk, History, KeyChange};
use crate::kv::item::Item;
use crate::kv::key_map::KeyMap;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::read_budget::Allowance;

/// Items that later changes replaced, by the revision that wrote them and their key.
type Replaced = BTreeMap<(u64, SmallBytes), Box<Item>>;

/// Opening more chunks than this takes over a millisecond.
const BRIEF_CHUNKS: usize = 8;

impl History {
    /// Whether it takes long to open the history for a watch from this revision; 0 means from now.
    #[must_use]
    pub fn opening_takes_long(&self, from: u64) -> bool {
        let open_from = if self.is_open { self.open_from } else { u64::MAX };
        from > 0 && self.chunk_with(from) + BRIEF_CHUNKS < self.chunk_with(open_from)
    }

    /// Fills in the new items of all changes since revision `from`, so that they can be converted
    /// to events. `state` holds the current items. Chunks that are open already are not visited.
    pub(in crate::kv) fn open(&mut self, from: u64, state: &KeyMap<Item>) {
        if !std::mem::replace(&mut self.is_open, true) {
            self.open_from = u64::MAX;
        }
        let from = from.max(self.oldest_here());
        if from >= self.open_from {
            return;
        }
        let mut replaced = Replaced::new();
        for position in (self.chunk_with(from)..=self.chunk_with(self.open_from)).rev() {
            let Some(chunk) = self.chunks.get(position) else { continue };
            let missing = self.missing_items(chunk, from, state, &mut replaced);
            if let Some(chunk) = self.chunks.get_mut(position) {
                let changes = Arc::make_mut(chunk).changes.iter_mut().rev();
                for (change, item) in changes.zip(missing) {
                    change.now = change.now.take().or(item);
                }
            }
        }
        self.open_from = from;
    }

    /// Stops storing the new item with each change.
    pub(in crate::kv) fn close(&mut self) {
        self.is_open = false;
    }

    /// Finds the new item of each change in `chunk` since `from`, newest first. Gives `None` for a
    /// delete, and for a change that already has its item.
    fn missing_items(
        &self,
        chunk: &Chunk,
        from: u64,
        state: &KeyMap<Item>,
        replaced: &mut Replaced,
    ) -> Vec<Option<Box<Item>>> {
        let allowance = Allowance::unlimited();
        let missing = |change: &KeyChange| {
            let KeyChange { revision, key, .. } = change;
            let known = replaced.remove(&(*revision, key.clone()));
            if let Some(before) = change.before().filter(|item| item.mod_revision >= from) {
                replaced.insert((before.mod_revision, key.clone()), Box::new(before.clone()));
            }
            if change.now.is_some() || change.kind == EventKind::Delete {
                return None;
            }
            let look_up = || self.item_at(key, state.get(key), *revision, &allowance);
            known.or_else(|| look_up().cloned().map(Box::new))
        };
        let changes = chunk.changes.iter().rev();
        changes
            .take_while(|change| self.check(change) && !change.is_before(from))
            .map(missing)
            .collect()
    }
}

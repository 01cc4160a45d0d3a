//! Predicts whether the history would keep what a rollback of a delete needs.

use quorate_protocol::wire::client::EventKind;

use super::retention::{Limit, Removal, Weight};
use super::{History, KeyChange};
use crate::kv::command::Retention;
use crate::kv::item::Item;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::space_accounting::key_bytes;

/// How much of a limit a delete may take. With more, the next writes would soon evict it.
const MOST_PERCENT: u64 = 75;

/// Why a delete could not be undone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoUndo {
    /// The cluster keeps no history.
    NoHistory,
    /// The history begins after the current revision, as after a restore.
    BeginsLater,
    /// A disk has no room for the deleted keys.
    LacksDisk,
    /// The deleted keys would not fit this limit.
    Exceeds(Limit),
}

impl History {
    /// Why the revision `now` could not be read after the removal of these keys, from a state of `size`
    /// bytes.
    pub(in crate::kv) fn no_undo<'a>(
        &self,
        keys: impl Iterator<Item = (&'a SmallBytes, &'a Item)>,
        now: u64,
        mut size: u64,
    ) -> Option<NoUndo> {
        if !self.is_kept() {
            return Some(NoUndo::NoHistory);
        }
        if now < self.oldest() {
            return Some(NoUndo::BeginsLater);
        }
        let mut removed = Removal::default();
        for (key, item) in keys {
            removed.add(&KeyChange::new(
                now + 1,
                EventKind::Delete,
                key.clone(),
                Some(item.clone()),
            ));
            size = size.saturating_sub(key_bytes(key, item.value.len()));
        }
        // A revision can be read only while its own changes are kept too.
        let last = self.chunks.range(self.chunk_with(now).max(self.evicted)..);
        let needed: Weight = last.map(|chunk| chunk.weight).chain([removed.weight]).sum();
        let exempt = self.exempt_after(&removed, now);
        let lacks_disk = |it: Retention| it.removal_bytes < exempt.bytes.min(it.quota_bytes);
        match self.nearest_limit(self.counted(needed, exempt, Some(size))) {
            (_, ..=MOST_PERCENT) => None,
            (Limit::Size, _) if self.retention().is_some_and(lacks_disk) => Some(NoUndo::LacksDisk),
            (limit, _) => Some(NoUndo::Exceeds(limit)),
        }
    }
}

//! Finds a loaded history that contradicts itself or the keys.
//!
//! Stored data needs this: a checkpoint or a backup may hold a change that was damaged before it was
//! written, and its record has no hash. But each item that a put has written is found exactly once
//! more: in the change that replaced it, or among the keys. So the hashes of these *links* cancel
//! out, and the revisions never fall.
//!
//! If that does not hold, nothing shows which change is wrong, and all of them are *doubted*. They stay,
//! with their weights, and are evicted as on the other replicas. The node only refuses to read them, as
//! it does with [lost values](super::lost_values).

use std::sync::Arc;

use quorate_protocol::wire::client::EventKind;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::index::ChangeIndex;
use super::{Chunk, History, KeyChange};
use crate::kv::item::FIRST_REVISION;
use crate::kv::key_map::small_bytes::SmallBytes;

/// The revision of the change that stands for a lost chunk. No real change has it, so every later load
/// notices the gap too.
const LOST: u64 = 0;

impl History {
    /// The hash of the link to the item that `revision` has written; 0 if that put is not retained.
    pub(in crate::kv) fn link(&self, key: &[u8], revision: u64) -> u64 {
        let is_retained = self.is_kept() && revision > self.complete_after.max(FIRST_REVISION);
        if is_retained { xxh3_64_with_seed(key, revision) } else { 0 }
    }

    /// Takes the place of a chunk that cannot be loaded. Its weight is unknown, so this history may
    /// evict later than those of other replicas.
    pub(in crate::kv) fn insert_lost(&mut self) {
        let change = KeyChange::new(LOST, EventKind::Delete, SmallBytes::copied(b""), None);
        let mut chunk = Chunk::default();
        chunk.push(change, self.chunks.len(), &mut self.index, self.bound);
        self.weight += chunk.weight;
        self.chunks.push_back(Arc::new(chunk));
    }

    /// Ends the loading of a state at `revision`. `keys` is the sum of the keys' [links](Self::link).
    pub(in crate::kv) fn review(&mut self, revision: u64, keys: u64) {
        if self.is_kept() && !(self.is_in_order(revision) && self.open_links() == keys) {
            self.doubt(revision);
        }
    }

    /// Whether the loaded changes were doubted. The records that they came from should be replaced.
    #[must_use]
    pub fn was_doubted(&self) -> bool {
        self.doubted_until.is_some()
    }

    /// Whether changes at `revision` are doubted.
    pub(in crate::kv) fn doubts(&self, revision: u64) -> bool {
        self.doubted_until.is_some_and(|until| revision <= until)
    }

    fn loaded(&self) -> impl Iterator<Item = &KeyChange> {
        self.chunks.iter().flat_map(|chunk| &chunk.changes)
    }

    fn is_in_order(&self, now: u64) -> bool {
        let is_possible = |change: &KeyChange| {
            change.revision != LOST
                && change.before().is_none_or(|item| item.mod_revision <= change.revision)
        };
        self.complete_after <= now
            && self.loaded().all(is_possible)
            && self.loaded().map(KeyChange::revision).chain([now]).is_sorted()
    }

    /// The sum of the links to the items that were written and not replaced.
    fn open_links(&self) -> u64 {
        self.loaded().fold(0, |sum, change| {
            let is_put = change.kind == EventKind::Put;
            let written = if is_put { self.link(&change.key, change.revision) } else { 0 };
            let replaced = change.before().map_or(0, |it| self.link(&change.key, it.mod_revision));
            sum.wrapping_add(written).wrapping_sub(replaced)
        })
    }

    fn doubt(&mut self, now: u64) {
        self.doubted_until = Some(now);
        self.index = ChangeIndex::default();
        let revisions: Vec<u64> = self.loaded().map(KeyChange::revision).collect();
        let mut left = &revisions[..];
        let mut next = now.saturating_add(1);
        let mut end = now;
        for chunk in self.chunks.iter_mut().rev().map(Arc::make_mut) {
            chunk.changes.iter_mut().for_each(KeyChange::doubt);
            end = end.min(likely_last(left, next));
            chunk.last_revision = end;
            next = chunk.changes.first().map_or(next, KeyChange::revision);
            left = left.split_at(left.len() - chunk.changes.len()).0;
        }
        if self.complete_after > now {
            self.passed(next.saturating_sub(1).min(now));
        }
    }
}

/// The last of these revisions, corrected if it does not fit between its neighbours. An eviction moves
/// the history's start to a chunk's last revision, so that should be the one of the other replicas.
fn likely_last(revisions: &[u64], next: u64) -> u64 {
    let mut backwards = revisions.iter().rev().copied();
    let last = backwards.next().unwrap_or(LOST);
    let previous = backwards.next().unwrap_or(FIRST_REVISION);
    if previous > next || (previous..=next).contains(&last) {
        return last;
    }
    next.saturating_sub(1).max(previous)
}

//! Old values that this node cannot read.
//!
//! The start of the history can decide the outcome of a transaction, so damage on one node must not
//! move [`History::oldest`]. The changes stay, with their weights, and are evicted as on all other
//! replicas. The node only refuses local reads of them, as if the history had been compacted.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{History, KeyChange};
use crate::kv::value::Value;

impl History {
    /// The oldest revision that this node can read, if lost values or doubted changes make that later
    /// than [`oldest`](Self::oldest).
    #[must_use]
    pub fn lost_before(&self) -> Option<u64> {
        let lost = self.findings.lost.load(Ordering::Relaxed);
        Some(lost).max(self.doubted_until).filter(|revision| *revision > self.oldest())
    }

    /// Shortens the readable history after a value of `revision` could not be read. Returns the
    /// revision of the newest change whose replaced value is lost, or 0.
    pub(crate) fn note_loss(&self, revision: u64) -> u64 {
        let known = self.findings.lost.load(Ordering::Relaxed);
        if known >= revision {
            return known;
        }
        let newest = self.newest_lost();
        self.findings.lost.fetch_max(newest, Ordering::Relaxed).max(newest)
    }

    /// Updates [`lost_before`](Self::lost_before) from all reads so far, in linear time. A value
    /// that was read at a later attempt is not lost.
    pub fn review_losses(&self) {
        self.findings.lost.store(self.newest_lost(), Ordering::Relaxed);
    }

    /// Reads the values that were replaced from `revision` on, and notes those that are lost.
    /// Returns the revision of the newest change with a lost value, or 0.
    #[must_use]
    pub fn verify_from(&self, revision: u64) -> u64 {
        // A prefix is lost only with its next version, so that one decides.
        let lost = self
            .from(revision)
            .filter(|change| change.own_value().is_some_and(|value| value.verify().is_err()));
        let newest = lost.last().map_or(0, KeyChange::revision);
        self.findings.lost.fetch_max(newest, Ordering::Relaxed);
        newest
    }

    /// Frees the memory of the replaced values that are in no file, and loses them. Copies of the state
    /// keep theirs, so a checkpoint or a snapshot that is under way lacks nothing.
    pub(in crate::kv) fn give_up_unwritten(&mut self) {
        let is_unwritten =
            |change: &&KeyChange| change.own_value().is_some_and(Value::is_only_in_memory);
        let mut changes = self.chunks.iter().flat_map(|chunk| &chunk.changes);
        let Some(newest) = changes.rfind(is_unwritten).map(KeyChange::revision) else { return };
        let holds_buffer = |change: &KeyChange| {
            change.revision <= newest
                && change.values(true).into_iter().flatten().any(Value::holds_buffer)
        };
        for chunk in self.chunks.iter_mut().filter(|chunk| chunk.changes.iter().any(holds_buffer)) {
            for change in Arc::make_mut(chunk).changes.iter_mut().filter(|it| holds_buffer(it)) {
                change.before.iter_mut().for_each(|it| it.value.give_up_buffer(!change.is_append));
                change.now.iter_mut().for_each(|it| it.value.give_up_buffer(false));
            }
        }
        self.findings.lost.fetch_max(newest, Ordering::Relaxed);
    }

    /// The old and new values of all changes in memory.
    pub(in crate::kv) fn all_values(&self) -> impl Iterator<Item = &Value> {
        let changes = self.chunks.iter().flat_map(|chunk| &chunk.changes);
        changes.flat_map(|change| change.values(true)).flatten()
    }

    fn newest_lost(&self) -> u64 {
        let mut changes = self.chunks.iter().flat_map(|chunk| &chunk.changes);
        changes.rfind(|change| change.is_lost()).map_or(0, KeyChange::revision)
    }
}

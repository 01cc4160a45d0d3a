//! Old values that this node cannot read.
//!
//! The start of the history can decide the outcome of a transaction, so damage on one node must not
//! move [`History::oldest`]. The changes stay, with their weights, and are evicted as on all other
//! replicas. The node only refuses local reads of them, as if the history had been compacted.

use std::sync::atomic::Ordering;

use super::{History, KeyChange};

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
        let lost = self
            .from(revision)
            .filter(|change| change.before().is_some_and(|before| before.value.verify().is_err()));
        let newest = lost.last().map_or(0, KeyChange::revision);
        self.findings.lost.fetch_max(newest, Ordering::Relaxed);
        newest
    }

    fn newest_lost(&self) -> u64 {
        let mut changes = self.chunks.iter().flat_map(|chunk| &chunk.changes);
        changes.rfind(|change| change.is_lost()).map_or(0, KeyChange::revision)
    }
}

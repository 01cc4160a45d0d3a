//! Frees the space of values that are no longer used. Only the checkpoint's thread removes a file.
//!
//! A file may be removed once neither a value in memory nor the durable checkpoint refers to it. A
//! checkpoint never refers to a file that was unused or retired when the checkpoint began.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use quorate_protocol::store::StoreError;
use quorate_state::kv::ValueFile;

use super::ValueFiles;
use super::file::StoredFile;

/// A checkpoint is due when it would free this much, or would have this much to sync.
const MUCH_BYTES: u64 = 64 << 20;

/// One part in this many of a file may be bytes between its values. Moving the values does not free
/// those, so checkpoints that tried to would never end.
const OVERHEAD_SHARE: u64 = 512;

/// The files that the checkpoint in progress will not refer to.
pub(crate) struct Unnamed(Vec<Arc<StoredFile>>);

impl Unnamed {
    /// Whether earlier runs may refer to a retired file. Its values move, so all records must be
    /// written again.
    pub(crate) fn moves_values(&self) -> bool {
        self.0.iter().any(|file| file.usage().is_retired() && file.is_named.load(Ordering::Relaxed))
    }
}

impl ValueFiles {
    pub(super) fn all(&self) -> Vec<Arc<StoredFile>> {
        self.files.get().values().cloned().collect()
    }

    /// The total size of the values in the files that are still in use.
    pub(crate) fn used_bytes(&self) -> u64 {
        self.all().iter().map(|file| file.usage().bytes()).sum()
    }

    /// Allows unused space of at least half the state's size. Moving values also rewrites all
    /// records, which are no larger than the state, so this work stays in proportion to the writes.
    /// A disk that is low on space allows much less.
    pub(crate) fn allow_waste_for(&self, state_bytes: u64) {
        let allowed = (state_bytes / 2).max(self.used_bytes() / 8).max(MUCH_BYTES);
        let when_low = self.least_gain.copy().map(|gain| gain + self.used_bytes() / OVERHEAD_SHARE);
        self.allowed_waste.store(when_low.unwrap_or(allowed).min(allowed), Ordering::Relaxed);
    }

    pub(crate) fn is_disk_low(&self) -> bool {
        self.least_gain.copy().is_some()
    }

    /// Stops appending to the files that have unused values, because a file that still grows cannot
    /// be freed.
    pub(super) fn close_wasteful_heads(&self) {
        let has_waste = |file: &StoredFile| {
            file.length().saturating_sub(file.usage().bytes()) > file.length() / OVERHEAD_SHARE
        };
        for slot in &self.heads {
            slot.lock().take_if(|head| has_waste(&head.stored));
        }
    }

    /// The files that are partly used, and not retired yet.
    fn partly_used(&self) -> Vec<Arc<StoredFile>> {
        let mut files = self.all();
        files.retain(|file| !file.is_unused() && !file.usage().is_retired() && file.waste() > 0);
        files
    }

    pub(super) fn has_much_to_reclaim(&self) -> bool {
        let unused: u64 = self.all().iter().filter(|it| it.is_unused()).map(|it| it.length()).sum();
        let waste: u64 = self.partly_used().iter().map(|file| file.waste()).sum();
        self.spilled.load(Ordering::Relaxed) >= MUCH_BYTES
            || unused >= self.least_gain.copy().unwrap_or(MUCH_BYTES).min(MUCH_BYTES)
            || waste > self.allowed_waste.load(Ordering::Relaxed)
    }

    /// If the unused space exceeds its limit, retires the emptiest files until it is at most half
    /// the limit. At most `room` bytes of values will have to move. Returns whether any file was
    /// retired.
    pub(crate) fn retire_emptiest(&self, mut room: u64) -> bool {
        let allowed = self.allowed_waste.load(Ordering::Relaxed);
        let mut files = self.partly_used();
        let mut waste: u64 = files.iter().map(|file| file.waste()).sum();
        if waste <= allowed {
            return false;
        }
        files.sort_by_cached_key(|file| file.usage().bytes() * 1_024 / file.length());
        let mut has_retired = false;
        for file in files {
            let left = room.checked_sub(file.usage().bytes()).filter(|_| waste > allowed / 2);
            let Some(left) = left else { break };
            room = left;
            waste = waste.saturating_sub(file.waste());
            file.usage().retire();
            has_retired = true;
        }
        // If there was no room to move values, raise the limit: more checkpoints would not help.
        self.allowed_waste
            .fetch_max(if has_retired { 0 } else { waste + MUCH_BYTES }, Ordering::Relaxed);
        has_retired
    }

    /// Call this after retiring any files, and before dropping the state that the checkpoint saves.
    pub(crate) fn begin_checkpoint(&self) -> Unnamed {
        self.spilled.store(0, Ordering::Relaxed);
        let mut files = self.all();
        files.retain(|file| file.is_unused() || file.usage().is_retired());
        Unnamed(files)
    }

    /// Call this once the checkpoint is durable.
    pub(crate) fn end_checkpoint(&self, Unnamed(unnamed): Unnamed) -> Result<(), StoreError> {
        self.all().iter().for_each(|file| file.is_named.store(true, Ordering::Relaxed));
        unnamed.iter().for_each(|file| file.is_named.store(false, Ordering::Relaxed));
        self.remove_unused()
    }

    /// Removes the files that nothing needs. No checkpoint may be under way.
    pub(crate) fn remove_unused(&self) -> Result<(), StoreError> {
        for file in self.all() {
            if file.is_unused() && !file.is_named.load(Ordering::Relaxed) {
                self.unsynced.lock().remove(&file.number());
                self.files.update(|files| files.remove(&file.number()));
                self.folder.remove(file.number())?;
            }
        }
        Ok(())
    }
}

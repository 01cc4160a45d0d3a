//! While the disk is low on space, a node gives back all that its state does not need.
//!
//! With enough space it keeps much more, to save work: covered entries, spare segments, and deleted
//! keys and values in the checkpoint. New writes push those out. A full disk refuses the writes, so
//! without this rule it would stay full even after all keys are deleted.
//!
//! Each step must free a [least gain](Space::least_gain), so a node without writes comes to rest.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_protocol::types::Index;
use quorate_sync::Published;

use super::Space;

/// What even the checkpoint of an empty store needs: one segment of sled.
const LEAST_CHECKPOINT_BYTES: u64 = 8 << 20;

/// What a node has found to give back.
#[derive(Debug, Default)]
pub(crate) struct Waste {
    /// Whether a new checkpoint would be smaller than the last one.
    pub(crate) in_checkpoint: AtomicBool,
    /// The entry through which the log must be trimmed.
    pub(crate) in_log_through: Published<Option<Index>>,
    /// The size of the state and its history in the last checkpoint. `None` unless that was made while
    /// the disk was low, because any other one may have waste.
    saved_bytes: Published<Option<u64>>,
    /// The size of the state and its history now.
    data_bytes: AtomicU64,
}

impl Space {
    /// The fewest bytes that are worth freeing; `None` unless the disk is low on space. It is an
    /// eighth of what ends the alarm, so that the waste in all places together stays below that.
    pub(crate) fn least_gain(&self) -> Option<u64> {
        self.low.load(Ordering::Relaxed).then(|| (self.least / 64).max(1 << 20))
    }

    /// Whether a checkpoint of this size fits. One that frees twice its size may also use the last
    /// half of the space that is kept free, because nothing else would give that space back.
    pub(crate) fn fits_checkpoint(&self, bytes: u64) -> bool {
        let in_files =
            self.log_bytes.load(Ordering::Relaxed) + self.checkpoint_bytes.load(Ordering::Relaxed);
        let waste = in_files.saturating_sub(self.waste.data_bytes.load(Ordering::Relaxed));
        let pays = bytes.saturating_mul(2) <= waste.min(self.free_now());
        self.has_room_for(bytes) || (pays && self.inodes.has_room())
    }

    /// Decides whether a checkpoint is due for a state and a history of `data_bytes`.
    pub(super) fn look_for_waste(&self, data_bytes: u64) {
        self.waste.data_bytes.store(data_bytes, Ordering::Relaxed);
        let has_waste = |least_gain| match self.waste.saved_bytes.copy() {
            Some(saved) => {
                saved.saturating_sub(data_bytes) >= least_gain || self.values.wants_checkpoint()
            }
            None => self.checkpoint_bytes.load(Ordering::Relaxed) >= least_gain,
        };
        let may_fit = self.has_room_for(0) || self.fits_checkpoint(LEAST_CHECKPOINT_BYTES);
        let is_due = may_fit && self.least_gain().is_some_and(has_waste);
        self.waste.in_checkpoint.store(is_due, Ordering::Relaxed);
    }

    /// Records a durable checkpoint. `lean_bytes` is the size of its state and history, if it began
    /// while the disk was low.
    pub(crate) fn note_checkpoint(&self, lean_bytes: Option<u64>) {
        self.waste.saved_bytes.set(lean_bytes);
        self.waste.in_checkpoint.store(false, Ordering::Relaxed);
    }
}

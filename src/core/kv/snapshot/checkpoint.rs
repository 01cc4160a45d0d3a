//! The interface to the storage that holds checkpoints.

use crate::kv::{Changes, StateMachine};
use crate::store::StoreError;

/// Stores a node's single checkpoint: its state as of one log entry.
pub trait CheckpointStore: Send {
    /// Replaces the checkpoint atomically: after a crash, either the old or the new one exists. The
    /// new one is durable when this returns.
    ///
    /// `changes` must cover everything since the last `save`, and only those records are written.
    /// With `None` the whole state is written, as for a first checkpoint or a received snapshot.
    /// Implementations drop `state` as early as possible, because writes cost more while a clone
    /// exists.
    ///
    /// # Errors
    /// If the disk fails. This is fatal, and the store must not be used again.
    fn save(&mut self, state: StateMachine, changes: Option<Changes>) -> Result<(), StoreError>;

    /// Estimates how many bytes of free disk space `save` needs.
    fn room(&self, state: &StateMachine, changes: Option<&Changes>) -> u64;

    /// The checkpoint's size on disk, in bytes.
    fn bytes(&self) -> u64;
}

//! Rebuilds a damaged state from the node's own checkpoint and log, while the node goes on voting.
//!
//! Raft is not taken back. The log is applied to the checkpoint up to the very entry that the damaged
//! state has reached, and the new state then takes its place. Nothing that is damaged replaces a
//! checkpoint, and the log is trimmed only up to one, so both are always there.

use quorate_protocol::types::{Entry, Index, Position};
use quorate_state::kv::{Spill, StateMachine};

use crate::corruption_check::CorruptionCheck;

/// A state on its way from the checkpoint to the last applied entry.
pub struct Rebuild {
    state: StateMachine,
    spill: Spill,
}

/// What happens next with a [`Rebuild`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// It needs the entries after this index.
    Read(Index),
    /// It replaces the damaged state.
    Replace,
    /// It is no longer needed, because a snapshot replaces the damaged state.
    Drop,
}

impl Rebuild {
    /// Begins with the state of the checkpoint. Replaced values go to `spill`.
    #[must_use]
    pub fn new(checkpoint: StateMachine, spill: Spill) -> Self {
        Self { state: checkpoint, spill }
    }

    /// Decides by the damaged state's position. Only that state's owner may act on `Replace`, since
    /// it may still have entries to apply.
    #[must_use]
    pub fn next(&self, comparison: &CorruptionCheck, damaged: Position) -> Next {
        let applied = self.state.applied();
        if !comparison.wants_rebuild() || applied > damaged.index {
            return Next::Drop;
        }
        if applied < damaged.index { Next::Read(applied) } else { Next::Replace }
    }

    /// Applies the next entries. Writes at most `room` bytes of replaced values, and returns how many.
    ///
    /// # Errors
    /// If the disk fails.
    pub fn apply(&mut self, entries: &[Entry], room: u64) -> Result<u64, String> {
        let written = self.state.apply_all(entries, &mut self.spill, room, |_, _| ());
        written.map(|bytes| bytes as u64).map_err(|error| error.to_string())
    }

    /// The rebuilt state.
    #[must_use]
    pub fn finish(self) -> StateMachine {
        self.state
    }
}

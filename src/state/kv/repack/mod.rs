//! Moves data out of nearly empty pages of memory, so that the allocator can give them back.
//!
//! An allocator keeps blocks of one size together, and a page stays resident while any of its blocks
//! is in use. So when sizes drift, or most keys are deleted, a few survivors keep many pages. A pass
//! has these stages:
//!
//! 1. It moves keys from the last slots into free ones, and shrinks the hash index.
//! 2. It counts how much of each region of memory the keys and the history use.
//! 3. It copies their blocks out of the sparse regions. The allocator puts the copies into the gaps
//!    of a few regions. Those become dense, so their blocks stay, and the others become empty.
//! 4. It rebuilds the trees, whose nodes it cannot count.
//!
//! Addresses differ from run to run, but they change no result, record or hash. The state may change
//! between steps, or be replaced: outdated counts only make a pass less effective.
//!
//! Large values move even while a copy of the state shares them. Other shared data stays, since
//! moving would double it. Sessions and their replies are not moved.

use std::sync::Arc;

use bytes::Bytes;
use quorate_protocol::types::LeaseId;

use super::key_map::small_bytes::SmallBytes;
use super::state_machine::StateMachine;
use super::value::spill::Spill;

pub(super) mod mover;
mod regions;
pub(super) mod trees;

use mover::{Mover, Vacated};

/// One pass over a state.
#[derive(Default)]
pub struct Repack {
    stage: Stage,
    mover: Mover,
    sheds: usize,
}

/// What a pass does next, and where it goes on.
#[derive(Default)]
enum Stage {
    #[default]
    Slots,
    Index(usize),
    Keys(usize),
    /// The chunks before this position are left. Going backwards ends however fast the history grows.
    History(usize),
    Order(Option<SmallBytes>),
    LeasedKeys(Option<(LeaseId, SmallBytes)>),
    Leases(Option<LeaseId>),
    Expiries(Option<(u64, LeaseId)>),
    Removals(Option<(SmallBytes, u64)>),
    Samples(Option<(SmallBytes, u64)>),
    Forgotten(Option<Bytes>),
    Done,
}

impl Repack {
    /// Whether to call [`Spill::shed`] before the next step. That ends even if writes go on.
    pub fn sheds(&mut self, spill: &Spill) -> bool {
        self.sheds += 1;
        self.sheds <= Spill::PARTS && !spill.is_empty()
    }

    /// Does a little work, on at most a few hundred keys or changes.
    pub fn step(&mut self, state: &mut StateMachine) {
        let Self { stage, mover, .. } = self;
        let (map, leases, changes) = state.memory_mut();
        mover.has_copy_now = Arc::strong_count(&changes.sharers) > 1;
        mover.has_met_copy |= mover.has_copy_now;
        let history = &mut changes.history;
        let goes_on = match stage {
            // A key's old slot may be listed for the next checkpoint, so its new slot must be too.
            Stage::Slots => !mover.has_copy_now && map.fill_gaps(|slot| changes.slots.push(slot)),
            Stage::Index(shard) => map.shrink_index(shard),
            Stage::Keys(end) => map.repack_page(end, mover),
            Stage::History(end) => history.repack_chunk(end, map, mover),
            Stage::Order(end) => map.rebuild_order(end, mover),
            Stage::LeasedKeys(end) => leases.rebuild_keys(end, map, mover),
            Stage::Leases(end) => leases.rebuild_map(end, mover),
            Stage::Expiries(end) => leases.rebuild_queue(end, mover),
            Stage::Removals(end) => history.rebuild_removals(end, mover),
            Stage::Samples(end) => history.rebuild_samples(end, mover),
            Stage::Forgotten(end) => history.rebuild_forgotten(end, mover),
            Stage::Done => false,
        };
        if !goes_on {
            self.next_stage();
        }
    }

    fn next_stage(&mut self) {
        self.stage = match self.stage {
            Stage::Slots => Stage::Index(0),
            Stage::Index(_) => Stage::Keys(usize::MAX),
            Stage::Keys(_) => Stage::History(usize::MAX),
            Stage::History(_) if !self.mover.has_counted => {
                self.mover.has_counted = true;
                Stage::Keys(usize::MAX)
            }
            Stage::History(_) if self.mover.has_met_copy => Stage::Done,
            Stage::History(_) => Stage::Order(None),
            Stage::Order(_) => Stage::LeasedKeys(None),
            Stage::LeasedKeys(_) => Stage::Leases(None),
            Stage::Leases(_) => Stage::Expiries(None),
            Stage::Expiries(_) => Stage::Removals(None),
            Stage::Removals(_) => Stage::Samples(None),
            Stage::Samples(_) => Stage::Forgotten(None),
            Stage::Forgotten(_) | Stage::Done => Stage::Done,
        };
    }

    /// Whether the pass has ended.
    #[must_use]
    pub fn is_done(&self) -> bool {
        matches!(self.stage, Stage::Done)
    }

    /// Whether some data has stayed because a copy of the state shares it.
    #[must_use]
    pub fn has_met_copy(&self) -> bool {
        self.mover.has_met_copy
    }

    /// The size of the blocks that have left sparse regions.
    #[must_use]
    pub fn moved_bytes(&self) -> u64 {
        self.mover.moved_bytes
    }

    /// Frees the old blocks. Call this on another thread than [`step`](Self::step): allocators give
    /// a thread the block that it has freed last, so the next copy would land in a sparse region.
    pub fn free_vacated(&mut self) {
        self.mover.vacated = Vacated::default();
    }
}

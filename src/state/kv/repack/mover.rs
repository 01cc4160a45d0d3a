//! Counts and moves single blocks. A pass visits each block twice: first to count, then to move.

use std::sync::Arc;

use super::regions::{Block, Regions};
use crate::kv::key_map::small_bytes::Inline;

/// What a pass knows of the memory.
#[derive(Default)]
pub(in crate::kv) struct Mover {
    regions: Regions,
    pub(super) has_counted: bool,
    /// Whether a copy of the state exists, and whether one has existed during this pass.
    pub(super) has_copy_now: bool,
    pub(super) has_met_copy: bool,
    pub(super) moved_bytes: u64,
    pub(super) vacated: Vacated,
}

/// The old blocks, until they are freed.
#[derive(Default)]
pub(super) struct Vacated {
    bytes: Vec<Arc<[u8]>>,
    pub(super) others: Vec<Arc<dyn Send + Sync>>,
}

impl Mover {
    /// Counts a block, or returns whether it should move.
    pub(in crate::kv) fn visit<T: ?Sized>(&mut self, shared: &Arc<T>) -> bool {
        if !self.has_counted {
            self.regions.set(Block::of(shared), true);
        }
        self.has_counted && self.regions.is_sparse(Block::of(shared))
    }

    /// Visits a byte string that cannot move.
    pub(in crate::kv) fn visit_inline<const SHORT: usize>(
        &mut self,
        bytes: &Inline<SHORT>,
    ) -> bool {
        matches!(bytes, Inline::Long(bytes) if self.visit(bytes))
    }

    /// Visits a byte string, and moves it if it should.
    pub(in crate::kv) fn repack_inline<const SHORT: usize>(&mut self, bytes: &mut Inline<SHORT>) {
        if let Inline::Long(bytes) = bytes
            && self.visit(bytes)
            && (!self.has_copy_now || Arc::strong_count(bytes) == 1)
        {
            self.move_bytes(bytes);
        }
    }

    pub(in crate::kv) fn move_bytes(&mut self, bytes: &mut Arc<[u8]>) {
        let old = self.replace(bytes, Arc::from(&**bytes));
        self.vacated.bytes.push(old);
    }

    /// Replaces a byte string by an equal one, which then shares its block with `equal`.
    pub(in crate::kv) fn share<const SHORT: usize>(
        &mut self,
        bytes: &mut Inline<SHORT>,
        equal: &Inline<SHORT>,
    ) {
        if let (Inline::Long(bytes), Inline::Long(equal)) = (bytes, equal) {
            let old = self.replace(bytes, Arc::clone(equal));
            self.vacated.bytes.push(old);
        }
    }

    /// Visits a block, and moves it if it should and has no other owner. `take` gets its contents.
    pub(in crate::kv) fn repack<T: Send + Sync + 'static>(
        &mut self,
        shared: &mut Arc<T>,
        take: impl FnOnce(&mut T) -> T,
    ) {
        if self.visit(shared)
            && let Some(contents) = Arc::get_mut(shared).map(take)
        {
            let old = self.replace(shared, Arc::new(contents));
            self.vacated.others.push(old);
        }
    }

    fn replace<T: ?Sized>(&mut self, old: &mut Arc<T>, new: Arc<T>) -> Arc<T> {
        self.regions.set(Block::of(old), false);
        self.regions.set(Block::of(&new), true);
        self.moved_bytes += Block::of(&new).bytes as u64;
        std::mem::replace(old, new)
    }
}

//! Remembers what the latest entries have cost this node, in bytes touched.
//!
//! A node answers a write only after it has applied it, whichever node leads. So the index in the
//! answer leads to the work, by every protocol and route.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_protocol::types::Index;

/// How many entries are remembered. An answer reaches its client's thread long before this many more
/// are applied, or else the entries are cheap.
const SLOTS: u64 = 4_096;

/// Less work than this is not recorded, so cheap entries displace nothing.
const UNIT_BYTES: u64 = 64 << 10;

/// The low bits of a slot hold the work in units, and the others the index divided by [`SLOTS`].
const WORK_BITS: u32 = 16;
const MOST_UNITS: u64 = (1 << WORK_BITS) - 1;

/// Only StateMachineActor records. Reading takes no lock.
#[derive(Debug)]
pub(crate) struct AppliedWork(Box<[AtomicU64]>);

impl Default for AppliedWork {
    fn default() -> Self {
        Self((0..SLOTS).map(|_| AtomicU64::new(0)).collect())
    }
}

impl AppliedWork {
    /// Call it before the entry's answer is sent.
    pub(crate) fn record(&self, index: Index, work: u64) {
        let units = (work / UNIT_BYTES).min(MOST_UNITS);
        if units > 0 {
            self.slot(index).store((index.0 / SLOTS) << WORK_BITS | units, Ordering::Relaxed);
        }
    }

    /// The work of the entry at `index`; 0 if it was cheap, or is forgotten.
    pub(crate) fn at(&self, index: Index) -> u64 {
        let slot = self.slot(index).load(Ordering::Relaxed);
        if slot >> WORK_BITS == index.0 / SLOTS { (slot & MOST_UNITS) * UNIT_BYTES } else { 0 }
    }

    fn slot(&self, index: Index) -> &AtomicU64 {
        &self.0[(index.0 % SLOTS) as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entrys_work_is_found_by_its_index_and_by_no_other() {
        let work = AppliedWork::default();
        work.record(Index(7), 3 << 20);
        work.record(Index(7 + SLOTS), 100);
        assert_eq!([7, 8, 7 + SLOTS].map(|it| work.at(Index(it))), [3 << 20, 0, 0]);
        work.record(Index(7 + 2 * SLOTS), u64::MAX);
        assert_eq!([7, 7 + 2 * SLOTS].map(|it| work.at(Index(it))), [0, MOST_UNITS * UNIT_BYTES]);
    }
}

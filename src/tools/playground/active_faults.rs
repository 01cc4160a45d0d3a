//! The faults that are in effect, which the page marks on its ring.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

/// The faults of all nodes, by node id.
#[derive(Debug, Default, Serialize)]
pub(super) struct Faults {
    pub(super) running: BTreeSet<u64>,
    pub(super) paused: BTreeSet<u64>,
    /// The sender and receiver of each blocked direction.
    pub(super) cuts: BTreeSet<(u64, u64)>,
    pub(super) delays_ms: BTreeMap<u64, u128>,
    pub(super) disks: BTreeMap<u64, String>,
}

impl Faults {
    /// Drops the faults of a node that has been removed.
    pub(super) fn forget(&mut self, id: u64) {
        self.cuts.retain(|(from, to)| *from != id && *to != id);
        self.delays_ms.remove(&id);
        self.disks.remove(&id);
    }
}

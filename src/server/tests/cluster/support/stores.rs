//! In-memory replacements for a node's disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use quorate_core::floor::FloorStore;
use quorate_core::kv::{Changes, CheckpointStore, StateMachine};
use quorate_core::store::FreeSpace;
use quorate_core::store::Incarnations;
use quorate_core::store::{Fetched, LogStore, StoreError};
use quorate_core::types::{Entry, HardState, Index, NodeId, Position};

/// A log that is kept only in memory.
#[derive(Default)]
pub(super) struct Memory {
    entries: Vec<Entry>,
    syncs: u64,
    pub(super) disk: Arc<Platter>,
}

/// Lets a test observe and stall the log's syncs.
#[derive(Default)]
pub(crate) struct Platter {
    /// The number of completed syncs.
    pub(crate) syncs: AtomicU64,
    /// Syncs block while this is set.
    pub(crate) stuck: AtomicBool,
}

impl LogStore for Memory {
    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.entries.extend_from_slice(entries);
        Ok(())
    }
    fn truncate_from(&mut self, from: Index) -> Result<(), StoreError> {
        self.entries.retain(|entry| entry.index < from);
        Ok(())
    }
    fn save_hard_state(&mut self, _: HardState) -> Result<(), StoreError> {
        Ok(())
    }
    fn make_durable(&mut self) -> Result<(), StoreError> {
        while self.disk.stuck.load(Ordering::SeqCst) {
            std::thread::yield_now();
        }
        self.syncs += 1;
        self.disk.syncs.fetch_add(1, Ordering::SeqCst);
        Ok(())
    }
    fn reset(&mut self, _: Position) -> Result<(), StoreError> {
        self.entries.clear();
        Ok(())
    }
    fn trim(&mut self, through: Index) -> Result<(), StoreError> {
        self.entries.retain(|entry| entry.index > through);
        Ok(())
    }
    fn fetch(
        &mut self,
        _: Index,
        _: Index,
        _: usize,
        _: usize,
    ) -> Result<Option<Fetched>, StoreError> {
        Ok(None)
    }
    fn last_index(&self) -> Index {
        self.entries.last().map_or(Index(1), |entry| entry.index)
    }
    fn bytes(&self) -> u64 {
        0
    }
    fn syncs(&self) -> u64 {
        self.syncs
    }
}

/// A checkpoint store that discards everything.
pub(super) struct Forgetful;

impl CheckpointStore for Forgetful {
    fn save(&mut self, _: StateMachine, _: Option<Changes>) -> Result<(), StoreError> {
        Ok(())
    }
    fn room(&self, _: &StateMachine, _: Option<&Changes>) -> u64 {
        0
    }
    fn bytes(&self) -> u64 {
        0
    }
}

/// Free space that the test controls.
#[derive(Debug)]
pub(super) struct Left(pub(super) Arc<AtomicU64>);

impl FreeSpace for Left {
    fn free_bytes(&self) -> std::io::Result<u64> {
        Ok(self.0.load(Ordering::SeqCst))
    }
    fn place(&self) -> String {
        "memory".into()
    }
}

#[derive(Default)]
pub(super) struct KnownDisks(pub(super) BTreeMap<NodeId, u64>);

impl Incarnations for KnownDisks {
    fn known(&self, node: NodeId, _: Index) -> Option<u64> {
        self.0.get(&node).copied()
    }
    fn met(&self, node: NodeId, incarnation: u64) -> bool {
        self.0.get(&node) == Some(&incarnation)
    }
    fn remember(&mut self, node: NodeId, _: Index, incarnation: u64) -> std::io::Result<()> {
        self.0.insert(node, incarnation);
        Ok(())
    }
}

impl FloorStore for Forgetful {
    fn found(&self) -> Option<Position> {
        None
    }

    fn record(&self, _: Position) -> Result<(), StoreError> {
        Ok(())
    }

    fn sync(&self) -> Result<(), StoreError> {
        Ok(())
    }
}

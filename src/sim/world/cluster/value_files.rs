//! A node's files of large values. Retired files disappear once a full checkpoint has replaced the
//! checkpoint that referred to them.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use quorate_protocol::store::StoreError;
use quorate_state::kv::{MemoryFiles, ValueLocation, ValueStore, Writer};

use crate::coverage::{Coverage, Sometimes};

#[derive(Debug, Default)]
pub(crate) struct Files {
    files: MemoryFiles,
    /// How many files were written.
    count: AtomicU64,
    /// The lowest file number that a checkpoint can still find.
    first: AtomicU64,
    spilled: AtomicU64,
    received: AtomicU64,
    found: AtomicU64,
}

impl Files {
    /// Retires all files. The next checkpoint must be a full one. Returns whether there were any.
    pub(crate) fn retire(&self) -> bool {
        self.files.retire();
        let count = self.count.load(Relaxed);
        self.first.swap(count, Relaxed) < count
    }

    /// Runs a check whose reads must not count as a node's.
    pub(crate) fn uncounted<T>(&self, check: impl FnOnce() -> T) -> T {
        let found = self.found.load(Relaxed);
        let result = check();
        self.found.store(found, Relaxed);
        result
    }

    /// Counts what has happened since the last call.
    pub(crate) fn cover(&self, coverage: &mut Coverage) {
        for (count, what) in [
            (&self.spilled, Sometimes::ValuesSpilled),
            (&self.received, Sometimes::SnapshotValuesWentToFiles),
            (&self.found, Sometimes::CheckpointNamedPlaces),
        ] {
            if count.swap(0, Relaxed) > 0 {
                coverage.hit(what);
            }
        }
    }
}

impl ValueStore for Files {
    fn append(&self, writer: Writer, values: &[&[u8]]) -> Result<Vec<ValueLocation>, StoreError> {
        self.count.fetch_add(1, Relaxed);
        self.spilled.fetch_add((writer == Writer::State).into(), Relaxed);
        self.received.fetch_add((writer == Writer::Snapshot).into(), Relaxed);
        self.files.append(writer, values)
    }

    fn find(&self, file: u64, offset: u64, length: u64) -> Option<ValueLocation> {
        self.found.fetch_add(1, Relaxed);
        self.files.find(file, offset, length).filter(|_| file >= self.first.load(Relaxed))
    }
}

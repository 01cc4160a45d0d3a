//! Keeps sled's cache within its configured size.
//!
//! The cache has 256 shards, chosen by page number. A shard evicts only once in 64 accesses, and
//! never evicts the page that was used last (`sled-0.34.7:src/lru.rs`). A part of a checkpoint is
//! one page of 1 MiB with few accesses, so several hundred MiB would stay in memory.
//!
//! A large checkpoint therefore gets empty trees, whose pages spread over the shards. Reading them
//! often enough makes each shard evict its parts. They hold no data, and all versions ignore them.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

const PREFIX: &str = "evict-";
/// A tree has two pages, so 128 would suffice if sled did not reuse page numbers.
const TREES: usize = 192;
/// The number of accesses that certainly makes a shard evict.
const ACCESSES: usize = 65;
/// The bytes that are read or written between two evictions.
const EVERY_BYTES: usize = 8 << 20;
/// After this time a checkpoint goes on, although its garbage is not freed.
const LONGEST_WAIT: Duration = Duration::from_secs(2);
/// Garbage is freed two epochs later, and a flush advances by at most one.
const FLUSHES: usize = 4;

/// Evicts parts from sled's cache while they are read or written. Does nothing without its trees.
#[derive(Clone, Default)]
pub(super) struct Evictor {
    trees: Arc<[sled::Tree]>,
    /// The bytes counted since the last eviction. Clones share the count, so that the bytes of
    /// short runs add up to an eviction.
    bytes: Arc<AtomicUsize>,
}

impl Evictor {
    /// Uses the trees that exist already, and writes nothing.
    pub(super) fn open(db: &sled::Db) -> Result<Self, sled::Error> {
        let names = db.tree_names().into_iter().filter(|name| name.starts_with(PREFIX.as_bytes()));
        let trees = names.map(|name| db.open_tree(name)).collect::<Result<_, _>>()?;
        Ok(Self { trees, ..Self::default() })
    }

    /// Creates the trees that are missing.
    pub(super) fn enable(&mut self, db: &sled::Db) -> Result<(), sled::Error> {
        let trees = (0..TREES).map(|number| db.open_tree(format!("{PREFIX}{number}")));
        self.trees = trees.collect::<Result<_, _>>()?;
        Ok(())
    }

    /// Counts bytes that entered the cache, and evicts when enough have.
    pub(super) fn count(&self, bytes: usize) -> Result<(), sled::Error> {
        if self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes < EVERY_BYTES {
            return Ok(());
        }
        self.release()
    }

    /// Evicts now, and frees the evicted pages.
    pub(super) fn release(&self) -> Result<(), sled::Error> {
        self.bytes.store(0, Ordering::Relaxed);
        for tree in self.trees.iter() {
            (0..ACCESSES).try_for_each(|_| tree.get([]).map(drop))?;
        }
        free_garbage();
        Ok(())
    }
}

/// Waits until the pages that this thread has evicted or replaced are freed.
///
/// sled frees them in order, during later work, and not while any thread is still in an earlier
/// operation (`collect` in `crossbeam-epoch-0.9.21:src/internal.rs`). If a thread of sled waits for
/// a CPU, a checkpoint that went on would pile up as much garbage as it has data.
pub(super) fn free_garbage() {
    let marker = Arc::new(());
    let pending = Arc::downgrade(&marker);
    sled::crossbeam_pin().defer(move || drop(marker));
    let started = Instant::now();
    loop {
        (0..FLUSHES).for_each(|_| sled::crossbeam_pin().flush());
        if pending.strong_count() == 0 || started.elapsed() > LONGEST_WAIT {
            return;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

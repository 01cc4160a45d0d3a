//! The log stored in sled. It suits users who want a single storage engine, and tests compare it
//! with the default engine, which uses segment files ([`quorate_core::wal`]).
//!
//! All changes between two syncs form one record, which sled writes as one atomic batch:
//!
//! ```text
//!   i                the log's owner
//!   m                the log's start, term and vote, the last record's number and checksum
//!   r NUMBER PIECE   checksum 8 │ chain 8 │ length 4 │ entries and truncations
//!   watermark        (a separate file) the last durable record, term and vote
//! ```
//!
//! * `chain` is the checksum of the previous record, which reveals missing, stale or swapped
//!   records.
//! * Neither the chain nor sled detects records missing at the *end*. The `watermark` module does.
//! * Trimming removes whole records from the front. A record that restarts the log after a snapshot
//!   removes all earlier records.
//!
//! This engine has two costs. Each entry is written at least twice, because sled compacts its
//! segments. And sled's batches and flushes share one process-wide lock, so the log can be delayed
//! by a checkpoint. `sled_db.rs` lists the behaviour of sled that this code works around.

mod fetch;
mod format;
mod inspect;
mod scan;

use std::collections::VecDeque;
use std::path::Path;

use quorate_core::wal::{Identity, Keep, Recovered, Terms};
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Entry, HardState, Index, Position};
use quorate_raft::{Fetched, LogStore};

use self::format::{Extent, META, Meta, Staged};
use super::sled_db::Db;
use super::sled_watermark::{DurableEnd, SledWatermark};

/// The size of sled's cache. It is small, because the log is rarely read after startup.
const CACHE_BYTES: u64 = 16 << 20;
/// The most removals in one batch.
const REMOVALS: usize = 1_000;

/// A log in sled.
pub struct SledLog {
    db: Db,
    watermark: SledWatermark,
    /// The durable metadata.
    meta: Meta,
    /// The durable records, oldest first.
    extents: VecDeque<Extent>,
    staged: Staged,
    /// The log's positions, including staged changes.
    terms: Terms,
    syncs: u64,
    bytes: u64,
    failed: Option<StoreError>,
}

impl SledLog {
    /// Opens and recovers the log in a directory, or creates it.
    ///
    /// # Errors
    /// `Foreign` if the log belongs to another node, `Damaged` if it is unreadable or durable data
    /// was lost, and `Io` if the disk fails.
    pub fn open(
        path: &Path,
        identity: Identity,
        keep: Keep,
    ) -> Result<(Self, Recovered), StoreError> {
        scan::without_panic(path, || scan::open(path, CACHE_BYTES, &identity, keep))
    }

    /// Whether a directory contains a sled log.
    #[must_use]
    pub fn is_in(path: &Path) -> bool {
        path.join(scan::DATABASE).exists() || path.join(scan::WATERMARK).exists()
    }

    fn usable(&self) -> Result<(), StoreError> {
        self.failed.clone().map_or(Ok(()), Err)
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        let staged = std::mem::take(&mut self.staged);
        let number = self.meta.last + 1;
        let mut batch = sled::Batch::default();
        let (checksum, pieces) =
            format::record(&mut batch, number, self.meta.checksum, &staged.payload);
        let before = staged.before.unwrap_or(self.terms.last());
        let mut meta = Meta { last: number, checksum, ..self.meta };
        meta.hard_state = staged.hard_state.unwrap_or(meta.hard_state);
        if staged.restarts {
            meta.first = number;
            meta.base = before;
        }
        batch.insert(META, meta.encode());
        self.db.db.apply_batch(batch).map_err(|error| self.db.failed("write", error))?;
        self.db.sync()?;
        self.syncs += 1;
        self.meta = meta;
        let last = self.terms.last().index;
        let hard_state = meta.hard_state;
        self.watermark.save(DurableEnd { batch: number, checksum, last, hard_state })?;
        if staged.restarts {
            let gone = std::mem::take(&mut self.extents);
            self.remove(gone.into_iter().flat_map(Extent::keys))?;
        }
        let cuts_from = staged.cuts_from;
        self.extents.push_back(Extent { number, pieces, base: before, cuts_from });
        self.bytes = self.db.bytes()?;
        Ok(())
    }

    /// Removes the pieces of obsolete records.
    fn remove(&self, keys: impl IntoIterator<Item = Vec<u8>>) -> Result<(), StoreError> {
        let keys: Vec<Vec<u8>> = keys.into_iter().collect();
        for some in keys.chunks(REMOVALS) {
            let mut batch = sled::Batch::default();
            some.iter().for_each(|key| batch.remove(key.as_slice()));
            self.db.db.apply_batch(batch).map_err(|error| self.db.failed("write", error))?;
        }
        Ok(())
    }

    /// How many of the oldest records can be removed. The first remaining record must have its base
    /// at or below `through`, and no remaining truncation may reach into a removed record.
    fn needless(&self, through: Index) -> usize {
        let mut cuts_from = self.staged.cuts_from;
        for (place, extent) in self.extents.iter().enumerate().rev() {
            cuts_from = [cuts_from, extent.cuts_from].into_iter().flatten().min();
            let whole = cuts_from.is_none_or(|from| from > extent.base.index);
            if whole && extent.base.index <= through {
                return place;
            }
        }
        0
    }

    fn trim_until(&mut self, through: Index) -> Result<(), StoreError> {
        let count = self.needless(through);
        let Some(first) = self.extents.get(count).copied().filter(|_| count > 0) else {
            return Ok(());
        };
        // Make the log's new start durable before removing anything.
        self.meta.first = first.number;
        self.meta.base = first.base;
        let said = self.db.db.insert(META, self.meta.encode());
        said.map_err(|error| self.db.failed("write", error))?;
        self.db.sync()?;
        let gone: Vec<Extent> = self.extents.drain(..count).collect();
        self.remove(gone.into_iter().flat_map(Extent::keys))?;
        self.terms.trim_through(first.base);
        Ok(())
    }
}

impl LogStore for SledLog {
    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.usable()?;
        for entry in entries {
            self.staged.entry(self.terms.last(), entry);
            self.terms.append(entry.position());
        }
        Ok(())
    }

    fn truncate_from(&mut self, from: Index) -> Result<(), StoreError> {
        self.usable()?;
        if from > self.terms.last().index {
            return Ok(());
        }
        self.staged.truncate(self.terms.last(), from);
        self.terms.truncate_from(from);
        Ok(())
    }

    fn save_hard_state(&mut self, hard_state: HardState) -> Result<(), StoreError> {
        self.usable()?;
        let term = self.staged.hard_state.unwrap_or(self.meta.hard_state).term;
        assert!(hard_state.term >= term, "the term falls");
        self.staged.before.get_or_insert(self.terms.last());
        self.staged.hard_state = Some(hard_state);
        Ok(())
    }

    fn reset(&mut self, base: Position) -> Result<(), StoreError> {
        self.usable()?;
        self.staged.restart_after(base);
        self.terms = Terms::after(base);
        Ok(())
    }

    fn trim(&mut self, through: Index) -> Result<(), StoreError> {
        self.usable()?;
        if self.staged.restarts {
            // The next sync removes all old records anyway.
            return Ok(());
        }
        let trimmed = self.trim_until(through);
        self.failed = trimmed.clone().err();
        trimmed
    }

    fn make_durable(&mut self) -> Result<(), StoreError> {
        self.usable()?;
        if self.staged.before.is_none() {
            return Ok(());
        }
        let flushed = self.flush();
        self.failed = flushed.clone().err();
        flushed
    }

    fn fetch(
        &mut self,
        after: Index,
        to: Index,
        entries: usize,
        bytes: usize,
    ) -> Result<Option<Fetched>, StoreError> {
        self.usable()?;
        self.read_back(after, to, entries, bytes)
    }

    fn last_index(&self) -> Index {
        self.terms.last().index
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }

    fn syncs(&self) -> u64 {
        self.syncs
    }
}

//! The file `applied`, which holds a node's [floor](quorate_core::floor).
//!
//! Two slots are written in turn, so a write that a power failure tears leaves one intact. Their
//! checksum covers the directory's incarnation, so a file that was copied from elsewhere counts as
//! missing.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_core::floor::FloorStore;
use quorate_core::store::StoreError;
use quorate_core::types::{Index, Position, Term};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::sled_db::io_error;

/// The distance between the slots: one disk sector.
const SLOT: u64 = 512;

/// A slot's words: term, index and checksum.
type Slot = [[u8; 8]; 3];

/// The open file.
pub struct FloorFile {
    path: PathBuf,
    file: File,
    incarnation: u64,
    found: Option<Position>,
    /// Counts the writes. It starts at 0 or 1, so that the first write goes to the older slot.
    writes: AtomicU64,
    /// The value of `writes` at the last sync.
    synced: AtomicU64,
}

impl FloorFile {
    /// Opens the file in a data directory, or creates it without a record.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn open(dir: &Path, incarnation: u64) -> Result<Self, StoreError> {
        let path = dir.join("applied");
        let failed = |error: io::Error| io_error("open", &path, &error);
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false).mode(0o600);
        let file = options.open(&path).map_err(failed)?;
        if file.metadata().map_err(failed)?.len() < SLOT + size_of::<Slot>() as u64 {
            // Takes the space now, so that a full disk does not fail a later write.
            file.write_all_at(Slot::default().as_flattened(), SLOT).map_err(failed)?;
            File::open(dir).and_then(|directory| directory.sync_all()).map_err(failed)?;
        }
        let read = |place: u64| {
            let mut slot = Slot::default();
            file.read_exact_at(slot.as_flattened_mut(), place * SLOT).map_err(failed)?;
            Ok(decode(slot, incarnation))
        };
        let first = read(0)?;
        let second = read(1)?;
        // What the last process wrote may not be durable yet, so the first sync is not skipped.
        let synced = AtomicU64::new(u64::MAX);
        let writes = AtomicU64::new(u64::from(first > second));
        Ok(Self { path, file, incarnation, found: first.max(second), writes, synced })
    }
}

impl FloorStore for FloorFile {
    fn found(&self) -> Option<Position> {
        self.found
    }

    fn record(&self, applied: Position) -> Result<(), StoreError> {
        let writes = self.writes.load(Ordering::Relaxed);
        let slot = encode(applied, self.incarnation);
        let written = self.file.write_all_at(slot.as_flattened(), writes % 2 * SLOT);
        self.writes.store(writes + 1, Ordering::Release);
        written.map_err(|error| io_error("write", &self.path, &error))
    }

    fn sync(&self) -> Result<(), StoreError> {
        let writes = self.writes.load(Ordering::Acquire);
        if self.synced.swap(writes, Ordering::Relaxed) == writes {
            return Ok(());
        }
        self.file.sync_data().map_err(|error| io_error("sync", &self.path, &error))
    }
}

fn encode(Position { term, index }: Position, incarnation: u64) -> Slot {
    let words = [term.0, index.0].map(u64::to_le_bytes);
    let checksum = xxh3_64_with_seed(words.as_flattened(), incarnation);
    [words[0], words[1], checksum.to_le_bytes()]
}

fn decode(slot: Slot, incarnation: u64) -> Option<Position> {
    let [term, index, _] = slot.map(u64::from_le_bytes);
    let position = Position { term: Term(term), index: Index(index) };
    (encode(position, incarnation) == slot).then_some(position)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: u64) -> Position {
        Position { term: Term(2), index: Index(index) }
    }

    #[test]
    fn a_torn_write_leaves_the_record_before_it_however_often_the_node_restarts() {
        for writes in 2..6 {
            let dir = tempfile::tempdir().unwrap();
            let open = || FloorFile::open(dir.path(), 7).unwrap();
            assert_eq!(open().found(), None);
            (1..=writes).for_each(|index| open().record(at(index)).unwrap());
            assert_eq!(open().found(), Some(at(writes)));
            open().file.write_all_at(b"torn", (writes - 1) % 2 * SLOT + 9).unwrap();
            assert_eq!(open().found(), Some(at(writes - 1)));
        }
    }

    #[test]
    fn the_file_of_another_directory_counts_as_missing() {
        let dir = tempfile::tempdir().unwrap();
        FloorFile::open(dir.path(), 7).unwrap().record(at(5)).unwrap();
        assert_eq!(FloorFile::open(dir.path(), 8).unwrap().found(), None);
    }
}

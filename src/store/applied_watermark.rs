//! The file `applied`, which holds a node's [applied watermark](quorate_core::applied_watermark).
//!
//! Two slots are written in turn, so a write that a power failure tears leaves one intact. Their
//! checksum covers the directory's incarnation, so a file that was copied from elsewhere counts as
//! missing. Stored data needs the fourth word of a slot to be optional: it may be absent, or left from
//! an earlier record.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_core::applied_watermark::{Applied, DurableIn, WatermarkStore};
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{Index, Position, Term};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::sled_db::io_error;

/// The distance between the slots: one disk sector.
const SLOT: usize = 512;
/// The file's length.
const LENGTH: usize = SLOT + size_of::<Slot>();

/// A slot's words: term, index, checksum, and a hash of that checksum and the [`DurableIn`].
type Slot = [[u8; 8]; 4];

/// The open file.
pub struct WatermarkFile {
    path: PathBuf,
    file: File,
    incarnation: u64,
    found: Option<Position>,
    /// Counts the writes. It starts at 0 or 1, so that the first write goes to the older slot.
    writes: AtomicU64,
    /// The value of `writes` at the last sync.
    synced: AtomicU64,
}

impl WatermarkFile {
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
        let length = file.metadata().map_err(failed)?.len();
        let zeros = [0; LENGTH];
        if let Some(missing @ [_, ..]) = zeros.get(usize::try_from(length).unwrap_or(LENGTH)..) {
            // Takes the space now, so that a full disk does not fail a later write.
            file.write_all_at(missing, length).map_err(failed)?;
            File::open(dir).and_then(|directory| directory.sync_all()).map_err(failed)?;
        }
        let [first, second] = slots(&file, incarnation).map_err(failed)?;
        let found = first.max(second).map(|applied| applied.entry);
        // What the last process wrote may not be durable yet, so the first sync is not skipped.
        let synced = AtomicU64::new(u64::MAX);
        let writes = AtomicU64::new(u64::from(first > second));
        Ok(Self { path, file, incarnation, found, writes, synced })
    }
}

impl WatermarkStore for WatermarkFile {
    fn found(&self) -> Option<Position> {
        self.found
    }

    fn record(&self, applied: Applied) -> Result<(), StoreError> {
        let writes = self.writes.load(Ordering::Relaxed);
        let slot = encode(applied, self.incarnation);
        let written = self.file.write_all_at(slot.as_flattened(), writes % 2 * SLOT as u64);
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

/// Reads the record in a data directory, and changes nothing.
///
/// # Errors
/// Any I/O error.
pub fn read(dir: &Path, incarnation: u64) -> Result<Option<Applied>, StoreError> {
    let path = dir.join("applied");
    match File::open(&path).and_then(|file| slots(&file, incarnation)) {
        Ok([first, second]) => Ok(first.max(second)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(io_error("read", &path, &error)),
    }
}

/// Whether any node has applied more than its first entry here. Without the incarnation, the
/// checksum cannot be verified.
pub(crate) fn is_used(dir: &Path) -> bool {
    let bytes = std::fs::read(dir.join("applied")).unwrap_or_default();
    let mut indexes = bytes.chunks(SLOT).filter_map(|slot| slot.as_chunks().0.get(1));
    indexes.any(|index| u64::from_le_bytes(*index) > 1)
}

fn slots(file: &File, incarnation: u64) -> io::Result<[Option<Applied>; 2]> {
    let mut bytes = [0; LENGTH];
    file.chain(io::repeat(0)).read_exact(&mut bytes)?;
    Ok([0, SLOT].map(|at| decode(*bytes[at..].as_chunks().0.first_chunk()?, incarnation)))
}

fn encode(Applied { entry, source }: Applied, incarnation: u64) -> Slot {
    let words = [entry.term.0, entry.index.0].map(u64::to_le_bytes);
    let checksum = xxh3_64_with_seed(words.as_flattened(), incarnation);
    let source = match source {
        DurableIn::Log => xxh3_64_with_seed(b"log", checksum),
        DurableIn::Snapshot => xxh3_64_with_seed(b"snapshot", checksum),
        DurableIn::Unknown => 0,
    };
    [words[0], words[1], checksum.to_le_bytes(), source.to_le_bytes()]
}

fn decode(slot: Slot, incarnation: u64) -> Option<Applied> {
    let [term, index, ..] = slot.map(u64::from_le_bytes);
    let entry = Position { term: Term(term), index: Index(index) };
    let encoded = |source| encode(Applied { entry, source }, incarnation);
    let known = [DurableIn::Log, DurableIn::Snapshot].into_iter().find(|it| encoded(*it) == slot);
    let source = known.unwrap_or(DurableIn::Unknown);
    (encoded(source)[..3] == slot[..3]).then_some(Applied { entry, source })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: u64) -> Position {
        Position { term: Term(2), index: Index(index) }
    }

    fn logged(index: u64) -> Applied {
        Applied { entry: at(index), source: DurableIn::Log }
    }

    #[test]
    fn a_record_of_three_words_is_kept_and_has_no_source() {
        let dir = tempfile::tempdir().unwrap();
        let watermark = WatermarkFile::open(dir.path(), 7).unwrap();
        for source in [DurableIn::Snapshot, DurableIn::Log] {
            watermark.record(Applied { entry: at(4), source }).unwrap();
            assert_eq!(read(dir.path(), 7), Ok(Some(Applied { entry: at(4), source })));
        }
        watermark.file.write_all_at(encode(logged(5), 7)[..3].as_flattened(), 512).unwrap();
        for length in [544, 536] {
            watermark.file.set_len(length).unwrap();
            let expected = Applied { entry: at(5), source: DurableIn::Unknown };
            assert_eq!(read(dir.path(), 7), Ok(Some(expected)));
            assert_eq!(WatermarkFile::open(dir.path(), 7).unwrap().found(), Some(at(5)));
        }
    }

    #[test]
    fn a_torn_write_leaves_the_record_before_it_however_often_the_node_restarts() {
        for writes in 2..6 {
            let dir = tempfile::tempdir().unwrap();
            let open = || WatermarkFile::open(dir.path(), 7).unwrap();
            assert_eq!(open().found(), None);
            (1..=writes).for_each(|index| open().record(logged(index)).unwrap());
            assert_eq!(open().found(), Some(at(writes)));
            open().file.write_all_at(b"torn", (writes - 1) % 2 * SLOT as u64 + 9).unwrap();
            assert_eq!(open().found(), Some(at(writes - 1)));
        }
    }

    #[test]
    fn the_file_of_another_directory_counts_as_missing() {
        let dir = tempfile::tempdir().unwrap();
        WatermarkFile::open(dir.path(), 7).unwrap().record(logged(5)).unwrap();
        assert_eq!(WatermarkFile::open(dir.path(), 8).unwrap().found(), None);
    }
}

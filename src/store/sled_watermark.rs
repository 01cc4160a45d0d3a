//! A small file next to a sled log that records how much of the log is durable.
//!
//! sled may open a damaged file and silently return less than it stored. So the log updates the
//! watermark after each sync, and must contain at least that much at startup.
//!
//! Two slots are written alternately, so a torn write leaves one intact. A slot is written after
//! the sync that it describes, so it never claims too much. The file is synced periodically and
//! whenever the term or vote changes. After a power loss it may miss a few batches of entries, but
//! never a vote.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use quorate_protocol::store::StoreError;
use quorate_protocol::types::{HardState, Index, NodeId, Term};
use xxhash_rust::xxh3::xxh3_64;

use super::sled_db::io_error;

/// The size of a slot: one disk block.
const SLOT: u64 = 4_096;
const WORDS: usize = 6;
/// The number of batches between periodic syncs of the watermark.
const SYNC_EVERY: u64 = 64;

/// The durable end of the log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct DurableEnd {
    /// The number of the last batch; 0 before the first.
    pub(super) batch: u64,
    /// Its checksum.
    pub(super) checksum: u64,
    /// The last entry's index.
    pub(super) last: Index,
    /// The term and vote.
    pub(super) hard_state: HardState,
}

/// An open watermark file.
pub(super) struct SledWatermark {
    path: PathBuf,
    file: File,
    newest: DurableEnd,
}

impl SledWatermark {
    /// Creates the watermark of an empty log, atomically and durably.
    pub(super) fn create(path: &Path) -> Result<Self, StoreError> {
        let failed = |error: io::Error| io_error("create", path, &error);
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(true).mode(0o600);
        let new = path.with_extension("new");
        let file = options.open(&new).map_err(failed)?;
        let newest = DurableEnd::default();
        for slot in 0..2 {
            file.write_all_at(&encode(newest), slot * SLOT).map_err(failed)?;
        }
        file.sync_all().map_err(failed)?;
        std::fs::rename(&new, path).map_err(failed)?;
        if let Some(parent) = path.parent() {
            File::open(parent).and_then(|directory| directory.sync_all()).map_err(failed)?;
        }
        Ok(Self { path: path.to_owned(), file, newest })
    }

    /// Opens the file; `None` if it is missing or its creation was interrupted.
    pub(super) fn open(path: &Path) -> Result<Option<Self>, StoreError> {
        Self::open_with(path, OpenOptions::new().read(true).write(true))
    }

    /// The newest mark in the file, which may be read-only.
    pub(super) fn read(path: &Path) -> Result<Option<DurableEnd>, StoreError> {
        Ok(Self::open_with(path, OpenOptions::new().read(true))?.map(|file| file.newest))
    }

    fn open_with(path: &Path, options: &OpenOptions) -> Result<Option<Self>, StoreError> {
        let failed = |error: io::Error| io_error("open", path, &error);
        let file = match options.open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(failed(error)),
        };
        if file.metadata().map_err(failed)?.len() < SLOT + 8 * (WORDS as u64 + 1) {
            return Ok(None);
        }
        let mut newest = None::<DurableEnd>;
        for slot in 0..2 {
            let mut bytes = [0; 8 * (WORDS + 1)];
            file.read_exact_at(&mut bytes, slot * SLOT).map_err(failed)?;
            let found = decode(&bytes);
            newest = match (newest, found) {
                (Some(a), Some(b)) => Some(if b.batch > a.batch { b } else { a }),
                (a, b) => a.or(b),
            };
        }
        let Some(newest) = newest else {
            return Err(StoreError::Damaged {
                path: path.display().to_string(),
                offset: 0,
                what: "neither of its two slots can be read".to_owned(),
            });
        };
        Ok(Some(Self { path: path.to_owned(), file, newest }))
    }

    pub(super) fn newest(&self) -> DurableEnd {
        self.newest
    }

    /// Records the log's new durable end.
    pub(super) fn save(&mut self, mark: DurableEnd) -> Result<(), StoreError> {
        let written = self.file.write_all_at(&encode(mark), mark.batch % 2 * SLOT);
        written.map_err(|error| io_error("write", &self.path, &error))?;
        let votes = mark.hard_state != self.newest.hard_state;
        self.newest = mark;
        if votes || mark.batch.is_multiple_of(SYNC_EVERY) {
            let synced = self.file.sync_data();
            synced.map_err(|error| io_error("sync", &self.path, &error))?;
        }
        Ok(())
    }
}

fn encode(mark: DurableEnd) -> Vec<u8> {
    let DurableEnd { batch, checksum, last, hard_state: HardState { term, vote } } = mark;
    let vote = vote.map_or(0, |vote| vote.0);
    let words: [u64; WORDS] = [1, batch, checksum, last.0, term.0, vote];
    let body = words.map(u64::to_le_bytes).concat();
    [xxh3_64(&body).to_le_bytes().as_slice(), &body].concat()
}

fn decode(bytes: &[u8]) -> Option<DurableEnd> {
    let (checksum, body) = bytes.split_at_checked(8)?;
    if xxh3_64(body).to_le_bytes() != checksum {
        return None;
    }
    let mut words = body.as_chunks().0.iter().copied().map(u64::from_le_bytes);
    let mut word = || words.next();
    if word()? != 1 {
        return None;
    }
    let batch = word()?;
    let checksum = word()?;
    let last = Index(word()?);
    let term = Term(word()?);
    let vote = word()?;
    let vote = (vote != 0).then_some(NodeId(vote));
    Some(DurableEnd { batch, checksum, last, hard_state: HardState { term, vote } })
}

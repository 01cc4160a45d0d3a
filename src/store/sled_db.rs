//! Code shared by all users of sled: opening without a panic, durable syncs, and error conversion.
//! It works around this behaviour of sled:
//!
//! * Damage shows as a panic or as missing data. Panics are caught while opening. Callers must
//!   detect missing data themselves.
//! * Opening a damaged database overwrites what follows the damage. `scratch_copy.rs` opens a copy
//!   first.
//! * Once a database is open, sled uses its path only for the separate files that are described below
//!   (`get_path` in `sled-0.34.7:src/config.rs`). So its file may be moved.
//! * Files left by an interrupted start are reported as damage. `sled_files.rs` removes them.
//! * On Linux `flush` uses `sync_file_range`, which neither flushes the disk's cache nor writes the
//!   file's size. [`Db::sync`] therefore also calls `fdatasync` on sled's file.
//! * sled itself relies on `sync_file_range`. Once the last pages of a segment have been copied
//!   elsewhere and two later segments are full, it overwrites the segment (`stabilize` in
//!   `sled-0.34.7:src/pagecache/segment.rs`). Callers must therefore call [`Db::sync`] at least
//!   once per [`SEGMENT_BYTES`] written.
//! * Anything larger than a quarter of a segment goes into a separate file that is never synced.
//!   The limit applies to the list of all trees and to whole tree nodes, which sled writes in one
//!   piece when it moves or splits them. Callers must keep both below that size.

use std::fs::{DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_protocol::store::StoreError;

use super::sled_files;
use super::sled_scrub::{OpenFile, is_clean};
#[cfg(test)]
use super::tests::power;

/// The size of the values stored in sled. Together with a checksum and sled's reference count, a
/// value fits the allocator's 32 KiB size class; the next class is 40 KiB.
pub(super) const PIECE: usize = (32 << 10) - ROUNDED;

/// Room for a checksum and sled's reference count.
pub(super) const ROUNDED: usize = 64;

/// sled's file grows in steps of this size, and sled keeps a buffer of this size in memory.
pub(super) const SEGMENT_BYTES: usize = 8 << 20;

/// An opened database.
pub(super) struct Db {
    pub(super) path: PathBuf,
    pub(super) db: sled::Db,
    /// sled's data file, opened separately for `fdatasync`. sled only logs a failure of its own
    /// periodic sync, but Linux reports that to this descriptor too (fsync(2), EIO).
    file: File,
    pub(super) shared: Arc<OpenFile>,
    /// The file in which sled has stored its settings.
    pub(super) conf: Vec<u8>,
}

/// Whether sled moves pages out of half-empty segments, on a thread of its own.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Space {
    /// It does.
    Reclaimed,
    /// It does not, because the database is only added to, and is then replaced.
    Kept,
}

/// Why a database cannot be opened.
pub(super) enum NotOpened {
    /// The database is damaged.
    Damaged(String),
    /// An I/O operation failed.
    Store(StoreError),
}

impl Db {
    /// Opens or creates a database. May panic; see [`catching`].
    pub(super) fn open(path: &Path, cache_bytes: u64, space: Space) -> Result<Self, NotOpened> {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(path);
        made.map_err(|error| NotOpened::Store(io_error("create", path, &error)))?;
        let ready = sled_files::repair(path);
        ready.map_err(|error| NotOpened::Store(io_error("read", path, &error)))?;
        let config = sled::Config::new()
            .path(path)
            .cache_capacity(cache_bytes)
            .segment_size(SEGMENT_BYTES)
            .flush_every_ms((space == Space::Reclaimed).then_some(1_000));
        let db = config.open().map_err(|error| {
            // Opening also syncs. Errors of kind `Other` come from sled, not from the system.
            if matches!(&error, sled::Error::Io(error) if error.kind() != io::ErrorKind::Other) {
                sled_files::note_failed_sync(path);
            }
            NotOpened::of(path, error)
        })?;
        crate::permissions::protect(path);
        let not_opened = |error| NotOpened::Store(io_error("open", path, &error));
        let file = File::options().read(true).write(true).open(path.join("db"));
        let file = file.map_err(not_opened)?;
        let inode = crate::open_file_check::inode(&path.join("db")).map_err(not_opened)?;
        // Make the names of sled's files and of its directory durable.
        for directory in [Some(path), path.parent()].into_iter().flatten() {
            let synced = File::open(directory).and_then(|directory| directory.sync_all());
            synced.map_err(|error| NotOpened::Store(io_error("sync", directory, &error)))?;
        }
        let written = written_by(&db).into();
        let shared = Arc::new(OpenFile { inode, written, is_damaged: false.into() });
        let conf = std::fs::read(path.join("conf")).map_err(not_opened)?;
        Ok(Self { path: path.to_owned(), db, file, shared, conf })
    }

    /// Gives the last segment its whole length. sled does that when it opens the file, so a start would
    /// otherwise need free space, and change the file.
    pub(super) fn complete_segment(&self) -> Result<(), StoreError> {
        let length = self.bytes()?;
        let end = length.next_multiple_of(SEGMENT_BYTES as u64);
        let extend = || {
            #[cfg(target_os = "linux")]
            match rustix::fs::fallocate(
                &self.file,
                rustix::fs::FallocateFlags::empty(),
                length,
                end - length,
            ) {
                Err(rustix::io::Errno::OPNOTSUPP) => {}
                done => return Ok(done?),
            }
            self.file.set_len(end)
        };
        if length == end {
            Ok(())
        } else {
            extend().map_err(|it| io_error("write", &self.path, &it))
        }
    }

    /// Whether the file on disk is [clean](crate::sled_scrub::is_clean). It must be synced.
    pub(super) fn is_clean_on_disk(&self) -> Result<bool, StoreError> {
        crate::values::forget_cached(&self.file, 0, self.bytes()?);
        is_clean(&self.file).map_err(|error| io_error("read", &self.path, &error))
    }

    /// Flushes sled's buffers and then syncs its file. Both are needed to survive a power loss.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.make_durable().map_err(|error| self.failed("sync", error))
    }

    /// Like [`Db::sync`], but returns sled's error type.
    pub(super) fn make_durable(&self) -> Result<(), sled::Error> {
        let synced = self.flush_and_sync();
        if synced.is_err() {
            sled_files::note_failed_sync(&self.path);
        }
        synced
    }

    fn flush_and_sync(&self) -> Result<(), sled::Error> {
        self.db.flush()?;
        self.shared.written.store(written_by(&self.db), Ordering::Release);
        #[cfg(test)]
        power::may_fail(&self.path, power::SyncStage::Flushed)?;
        self.file.sync_data()?;
        #[cfg(test)]
        power::may_fail(&self.path, power::SyncStage::Durable)?;
        Ok(())
    }

    /// The size of sled's file.
    pub(super) fn bytes(&self) -> Result<u64, StoreError> {
        let found = self.file.metadata();
        found.map(|found| found.len()).map_err(|error| io_error("measure", &self.path, &error))
    }

    /// Converts an error from an open database.
    pub(super) fn failed(&self, action: &'static str, error: sled::Error) -> StoreError {
        match error {
            sled::Error::Io(error) => io_error(action, &self.path, &error),
            other => StoreError::Io {
                action,
                path: self.path.display().to_string(),
                error: other.to_string(),
                full: false,
            },
        }
    }
}

impl NotOpened {
    /// Classifies an error at startup. Anything other than an operating system failure is damage.
    pub(super) fn of(path: &Path, error: sled::Error) -> Self {
        match error {
            sled::Error::Io(error) if is_refusal(&error) => {
                NotOpened::Store(io_error("open", path, &error))
            }
            other => NotOpened::Damaged(format!("sled: {other}")),
        }
    }

    /// Classifies a panic that occurred while opening or reading the database.
    pub(super) fn of_panic(path: &Path, said: &str) -> Self {
        // sled unwraps some I/O errors, and this is how they appear in the panic message.
        if said.contains("Os { code: ") {
            return NotOpened::Store(io_error("open", path, &io::Error::other(said)));
        }
        NotOpened::Damaged(format!("sled: {said}"))
    }
}

/// These fields are public but undocumented (`sled-0.34.7:src/db.rs`), so sled's version is pinned.
fn written_by(db: &sled::Db) -> u64 {
    db.context.pagecache.log.stable_offset().try_into().unwrap_or(0)
}

/// Whether an error is an operating system failure. A truncated or missing file is damage instead.
/// So are sled's own errors (kind `Other`), except the one for a database that is already open.
fn is_refusal(error: &io::Error) -> bool {
    match error.kind() {
        io::ErrorKind::UnexpectedEof | io::ErrorKind::NotFound | io::ErrorKind::InvalidData => {
            false
        }
        io::ErrorKind::Other => error.to_string().contains("could not acquire lock"),
        _ => true,
    }
}

/// Converts an I/O error, adding the operation and the file.
pub(super) fn io_error(action: &'static str, path: &Path, error: &io::Error) -> StoreError {
    StoreError::Io {
        action,
        path: path.display().to_string(),
        error: crate::inodes::describe(path, error),
        full: error.kind() == io::ErrorKind::StorageFull,
    }
}

/// How many databases are being opened. sled may then panic on any of its threads.
static OPENING: AtomicUsize = AtomicUsize::new(0);

/// Whether a panic now is probably sled's reaction to damage, which is reported as an error. A
/// panic hook need not print it.
#[must_use]
pub fn expects_panics() -> bool {
    OPENING.load(Ordering::SeqCst) > 0
}

/// Runs `act`. If it panics, returns the panic message.
pub(super) fn catching<T>(act: impl FnOnce() -> T) -> Result<T, String> {
    OPENING.fetch_add(1, Ordering::SeqCst);
    let done = catch_unwind(AssertUnwindSafe(act));
    OPENING.fetch_sub(1, Ordering::SeqCst);
    done.map_err(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()))
            .unwrap_or_else(|| "it panicked".to_owned())
    })
}

//! Chooses between the log's two storage engines: segment files and sled.

use std::path::Path;
use std::sync::Arc;

use quorate_core::wal::{self, Identity, Keep, Options, Recovered, Salvaged, Scan, Wal};
use quorate_protocol::store::StoreError;
use quorate_raft::LogStore;

use super::disk::Disk;
use super::scratch_copy::WithoutRoom;
use super::sled_log::SledLog;

/// The engine of an existing log, as a value of `storage.log`; `None` if there is no log.
#[must_use]
pub fn kept_in(data_dir: &Path) -> Option<&'static str> {
    let path = data_dir.join("log");
    if SledLog::is_in(&path) {
        return Some("sled");
    }
    let mut names = std::fs::read_dir(path).ok()?.flatten();
    names.any(|entry| entry.path().extension() == Some("wal".as_ref())).then_some("segments")
}

/// Opens or creates a data directory's log, with the engine that `storage.log` names.
///
/// # Errors
/// The same as for [`Wal::open`] and [`SledLog::open`].
pub fn open(
    data_dir: &Path,
    engine: &str,
    options: Options,
    keep: Keep,
) -> Result<(Box<dyn LogStore>, Recovered), StoreError> {
    open_on(Arc::new(Disk::new(data_dir)), engine, options, keep, None)
}

/// Like [`open`], for a caller that keeps the disk, and may have read the log already.
///
/// # Errors
/// The same as for [`open`].
pub fn open_on(
    disk: Arc<Disk>,
    engine: &str,
    options: Options,
    keep: Keep,
    read: Option<Unopened>,
) -> Result<(Box<dyn LogStore>, Recovered), StoreError> {
    if engine == "sled" {
        let (log, found) = SledLog::open(&disk.root.join("log"), options.identity, keep)?;
        return Ok((Box::new(log), found));
    }
    let (log, found) = match read {
        Some(Unopened::Segments(scan)) => Wal::resume(disk, options, *scan)?,
        Some(Unopened::Sled(_)) | None => Wal::open_keeping(disk, options, keep)?,
    };
    Ok((Box::new(log), found))
}

/// A log that was read, and whose files are unchanged.
pub enum Unopened {
    /// In segment files.
    Segments(Box<Scan>),
    /// In sled.
    Sled(Box<Recovered>),
}

impl Unopened {
    /// The log's contents.
    #[must_use]
    pub fn found(&self) -> &Recovered {
        match self {
            Self::Segments(scan) => &scan.recovered,
            Self::Sled(found) => found,
        }
    }
}

/// Reads a data directory's log from either engine; `None` if it has no files.
pub(crate) fn read(
    disk: &Disk,
    options: &Options,
    keep: Keep,
    without_room: WithoutRoom,
) -> Result<Option<Unopened>, StoreError> {
    let engine = kept_in(&disk.root);
    if engine == Some("sled") {
        let found = SledLog::inspect(&disk.root, &options.identity, keep, without_room)?;
        return Ok(found.map(|found| Unopened::Sled(Box::new(found))));
    }
    match wal::scan(disk, options, keep) {
        Err(error @ StoreError::Io { .. }) => Err(error),
        _ if engine.is_none() => Ok(None),
        scan => Ok(Some(Unopened::Segments(Box::new(scan?)))),
    }
}

/// The entries that can still be read from a damaged log.
pub(crate) fn salvage(data_dir: &Path, owner: &Identity) -> Result<Salvaged, StoreError> {
    if kept_in(data_dir) == Some("sled") {
        return SledLog::salvage(data_dir);
    }
    wal::salvage(&Disk::read_only(data_dir), owner)
}

//! Chooses between the log's two storage engines: segment files and sled.

use std::path::Path;
use std::sync::Arc;

use quorate_core::store::{LogStore, StoreError};
use quorate_core::wal::{self, Identity, Keep, Options, Recovered, Wal};

use super::disk::Disk;
use super::locks::await_release;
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
    open_on(Arc::new(Disk::new(data_dir)), engine, options, keep)
}

/// Like [`open`], for a caller that keeps the disk.
///
/// # Errors
/// The same as for [`open`].
pub fn open_on(
    disk: Arc<Disk>,
    engine: &str,
    options: Options,
    keep: Keep,
) -> Result<(Box<dyn LogStore>, Recovered), StoreError> {
    if engine == "sled" {
        let (log, found) = SledLog::open(&disk.root.join("log"), options.identity, keep)?;
        return Ok((Box::new(log), found));
    }
    let (log, found) = Wal::open_keeping(disk, options, keep)?;
    Ok((Box::new(log), found))
}

/// Reads a data directory's log from either engine. Nothing is modified, except that sled rewrites
/// some of its files whenever it is opened.
///
/// # Errors
/// The same as for [`open`].
pub fn inspect(data_dir: &Path, identity: Identity) -> Result<Recovered, StoreError> {
    // The sizes matter only for writing.
    let options = Options { segment_bytes: u64::MAX, preallocate_bytes: 0, identity };
    if kept_in(data_dir) == Some("sled") {
        let found = open(data_dir, "sled", options, Keep::ALL).map(|(_, found)| found)?;
        await_release(&data_dir.join("log/db"));
        return Ok(found);
    }
    wal::inspect(&Disk::read_only(data_dir), &options)
}

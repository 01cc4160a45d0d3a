//! A full checkpoint: a fresh database, which takes the place of the old one once it is verified.
//!
//! ```text
//!   write state/next ─► read it back ─► remove state/snap.* ─► rename next/db to state/db
//! ```
//!
//! Only that one file is renamed, because `state` also holds the values, and may be a mount point.
//! After a crash at any step, `state` is a complete database for all versions. The old file is never
//! read, so its damage does no harm.

use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_protocol::store::StoreError;
use quorate_state::kv::{Builder, NotSaved, Record};

use super::database::{Current, Database};
use super::eviction::free_garbage;
use super::{CheckpointError, SledCheckpoints};
use crate::sled_db::{catching, io_error};
use crate::sled_files;

const NEXT: &str = "next";

/// A database that is not the checkpoint yet. Its folder is removed when this is dropped.
pub(super) struct FullCheckpoint {
    database: Database,
    _folder: Folder,
}

struct Folder(PathBuf);

impl Drop for Folder {
    fn drop(&mut self) {
        if let Err(error) = remove(&self.0) {
            log::warn!("checkpoint: {error}");
        }
    }
}

/// Removes what an interrupted full checkpoint has left in the directory `home`.
pub(super) fn remove_leftover(home: &Path) -> Result<(), StoreError> {
    remove(&home.join(NEXT))
}

fn remove(folder: &Path) -> Result<(), StoreError> {
    match std::fs::remove_dir_all(folder) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(io_error("remove", folder, &error))
        }
        _ => Ok(()),
    }
}

impl SledCheckpoints {
    /// Writes all records of a state into a fresh database. They take about `bytes`.
    pub(super) fn write_fresh(
        &self,
        mut records: impl Iterator<Item = Record>,
        bytes: u64,
    ) -> Result<FullCheckpoint, StoreError> {
        let home = &self.database.db.path;
        remove_leftover(home)?;
        let path = home.join(NEXT);
        // This must not create `state` again, if that is lost.
        let made = DirBuilder::new().mode(0o700).create(&path);
        made.map_err(|error| io_error("create", &path, &error))?;
        let folder = Folder(path);
        let database =
            Database::open(&folder.0, self.cache_bytes).map_err(|it| failure(home, it))?;
        let mut fresh = FullCheckpoint { database, _folder: folder };
        let database = &mut fresh.database;
        let next = Current { generation: self.database.current.generation + 1, runs: 0 };
        let limited = if bytes > self.cache_bytes { database.limit_cache() } else { Ok(()) };
        let written = limited.and_then(|()| {
            database.add_run(next, self.rests, |run| records.try_for_each(|it| run.put(&it)))
        });
        written.map_err(|error| database.failed(error))?;
        database.db.complete_segment()?;
        Ok(fresh)
    }

    /// Verifies a fresh database, and makes it the checkpoint. The values that it names must be durable.
    pub(super) fn replace_with(&mut self, mut fresh: FullCheckpoint) -> Result<(), NotSaved> {
        fresh.verify()?;
        let home = self.database.db.path.clone();
        crate::damaged_checkpoints::mark_as_used(&home)?;
        let failed = |error| io_error("replace", &home.join("db"), &error);
        sled_files::adopt(&home, &fresh.database.db.conf).map_err(failed)?;
        self.file.set(None);
        let renamed = std::fs::rename(fresh.database.db.path.join("db"), home.join("db"));
        if renamed.is_ok() {
            fresh.database.db.path.clone_from(&home);
            std::mem::swap(&mut self.database, &mut fresh.database);
        }
        self.file.set(Some(Arc::clone(&self.database.db.shared)));
        let synced = renamed.and_then(|()| File::open(&home)?.sync_all());
        // sled panics if it cannot sync a file that it closes (`sled-0.34.7:src/pagecache/logger.rs`).
        if let Err(panic) = catching(|| drop(fresh)) {
            log::warn!("checkpoint: the replaced database could not be closed: {panic}");
        }
        free_garbage();
        Ok(synced.and_then(|()| sled_files::remove_replaced(&home)).map_err(failed)?)
    }
}

impl FullCheckpoint {
    /// Reads the file from the disk, and then the records as a start would.
    fn verify(&mut self) -> Result<(), NotSaved> {
        let path = self.database.db.path.clone();
        let differs =
            || io_error("verify", &path, &io::Error::other("it is not as it was written"));
        let has_blobs = path.join("blobs").read_dir().is_ok_and(|mut it| it.next().is_some());
        if has_blobs || !self.database.db.is_clean_on_disk()? {
            return Err(differs().into());
        }
        let mut builder = Builder::verifying();
        let mut is_valid = true;
        let read = self.database.read(|name, value| {
            is_valid = is_valid && builder.add(name, value).is_ok();
            Ok(())
        });
        read.map_err(|error| failure(&path, error))?;
        if !is_valid || builder.finish().is_err() {
            return Err(NotSaved::Memory("the state in memory does not match its hash"));
        }
        Ok(self.database.evictor.release().map_err(|error| self.database.failed(error))?)
    }
}

fn failure(path: &Path, error: CheckpointError) -> StoreError {
    match error {
        CheckpointError::Store(error) => error,
        CheckpointError::Damaged { what, .. } => io_error("verify", path, &io::Error::other(what)),
    }
}

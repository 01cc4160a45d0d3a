//! A temporary copy of a sled database, to find out what the original holds.
//!
//! sled cannot only read. When it opens a database, it overwrites everything after the first record
//! that it cannot read (`advance_snapshot` in `sled-0.34.7:src/pagecache/snapshot.rs`). So it gets
//! the original only after the [startup check](quorate_core::file_consistency).
//!
//! A clean file has no such record, so a starting node gives sled a link to it instead of a copy.
//! sled then writes its other files beside the link, and only zeros over the zeros at the file's end.

use std::fs::{DirBuilder, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use quorate_protocol::store::StoreError;

use crate::locks::await_release;
use crate::open_file_check::inode;
use crate::sled_db::{SEGMENT_BYTES, io_error};
use crate::{inodes, permissions, sled_files};

/// The space that a copy should leave to other programs, and the least that sled needs in it.
const SPARE_BYTES: [u64; 2] = [3 * SEGMENT_BYTES as u64, 1 << 20];
/// The inodes that must be free, for the copy's files and for the rest of a start.
const SPARE_INODES: u64 = 32;

/// What happens if no disk has room for a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WithoutRoom {
    /// It is an error.
    Fail,
    /// sled gets the original. A node must be able to start on a full disk, to delete data.
    OpenOriginal,
}

/// A database that sled may open. Close it before this is dropped, unless it is
/// [kept](ScratchCopy::keep).
#[derive(Debug)]
pub(crate) struct ScratchCopy {
    pub(crate) path: PathBuf,
    kind: Kind,
}

/// What sled gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Copy,
    /// A folder with a link to the original file.
    Link,
    Original,
    /// The check has ended, and the database stays open.
    Kept,
}

/// Where the copy of one of a data directory's databases may be, in order of preference. The names
/// are fixed, so that the next holder of the directory's lock removes what a killed process left.
#[must_use]
pub fn places(data_dir: &Path) -> [PathBuf; 2] {
    let [device, number] = inode(data_dir).unwrap_or_default();
    [data_dir.join("trial"), std::env::temp_dir().join(format!("quorate-trial-{device}-{number}"))]
}

impl ScratchCopy {
    /// Copies a database of a locked data directory. There can be only one copy at a time.
    pub(crate) fn of(
        data_dir: &Path,
        original: &Path,
        without_room: WithoutRoom,
    ) -> Result<Self, StoreError> {
        let failed = |error| io_error("read", original, &error);
        let files = files(original).map_err(failed)?;
        let bytes = files.iter().map(|(name, bytes)| opened_bytes(name, *bytes)).sum::<u64>();
        let places = places(data_dir);
        places.iter().for_each(|place| drop(std::fs::remove_dir_all(place)));
        let attempts =
            SPARE_BYTES.iter().flat_map(|spare| places.clone().map(|it| (it, bytes + spare)));
        for scratch in attempts.filter_map(|(place, bytes)| Self::begin(place, bytes)) {
            match files.iter().try_for_each(|(name, _)| scratch.copy(original, name)) {
                Err(error) if is_full(&error) => {}
                copied => return copied.map(|()| scratch).map_err(failed),
            }
        }
        let text = format!(
            "too little disk space for a copy: set TMPDIR to a directory with {} MiB free",
            (bytes + SPARE_BYTES[0]).div_ceil(1 << 20)
        );
        if without_room == WithoutRoom::Fail {
            return Err(io_error("check", original, &io::Error::other(text)));
        }
        log::warn!("disk: {} is opened before it is checked, because {text}", original.display());
        Ok(Self { path: original.to_owned(), kind: Kind::Original })
    }

    /// Links to a database of a locked data directory. `None` if it is not clean, or if there is no room.
    pub(crate) fn link(data_dir: &Path, original: &Path) -> Result<Option<Self>, StoreError> {
        let failed = |error| io_error("read", original, &error);
        if !sled_files::is_clean(original).map_err(failed)? {
            return Ok(None);
        }
        let db = std::path::absolute(original.join("db")).map_err(failed)?;
        let places = places(data_dir);
        places.iter().for_each(|place| drop(std::fs::remove_dir_all(place)));
        Ok(places.into_iter().find_map(|place| {
            let mut scratch = Self::begin(place, SPARE_BYTES[1])?;
            std::os::unix::fs::symlink(&db, scratch.path.join("db")).ok()?;
            scratch.kind = Kind::Link;
            Some(scratch)
        }))
    }

    /// Call it once sled has opened the database. Unless that is a copy, it may stay open, and this
    /// returns its scratch copy. A link is removed, to make room for the next one.
    pub(crate) fn of_original(&mut self, original: &Path) -> io::Result<Option<Self>> {
        if self.kind == Kind::Copy {
            return Ok(None);
        }
        if self.kind == Kind::Link {
            std::fs::remove_dir_all(&self.path)?;
        }
        self.kind = Kind::Kept;
        Ok(Some(Self { path: original.to_owned(), kind: Kind::Original }))
    }

    /// Ends the check without waiting for the database to close.
    pub(crate) fn keep(mut self) {
        self.kind = Kind::Kept;
    }

    fn begin(path: PathBuf, bytes: u64) -> Option<Self> {
        let make = |path: &Path| DirBuilder::new().mode(0o700).create(path).ok();
        make(&path)?;
        let scratch = Self { path, kind: Kind::Copy };
        make(&scratch.path.join("blobs"))?;
        let disk = rustix::fs::statvfs(&scratch.path).ok()?;
        let has_inodes = inodes::count(&scratch.path).is_none_or(|it| it.free >= SPARE_INODES);
        (has_inodes && disk.f_bavail.saturating_mul(disk.f_frsize) >= bytes).then_some(scratch)
    }

    fn copy(&self, original: &Path, name: &Path) -> io::Result<()> {
        // Unwritten pages count towards a cgroup's memory limit, and sled syncs the file anyway.
        const SYNC_EVERY: u64 = 16 << 20;
        let from = File::open(original.join(name))?;
        let mut to = permissions::create_new(&self.path.join(name))?;
        while io::copy(&mut (&from).take(SYNC_EVERY), &mut to)? == SYNC_EVERY {
            to.sync_data()?;
        }
        Ok(())
    }
}

impl Drop for ScratchCopy {
    fn drop(&mut self) {
        let db = self.path.join("db");
        match self.kind {
            // Frees the space at once, although a thread of sled may still have the file open.
            Kind::Copy => drop(File::options().write(true).truncate(true).open(db)),
            Kind::Link | Kind::Original => await_release(&db),
            Kind::Kept => return,
        }
        if self.kind != Kind::Original {
            drop(std::fs::remove_dir_all(&self.path));
        }
    }
}

/// The names and sizes of sled's own files.
fn files(database: &Path) -> io::Result<Vec<(PathBuf, u64)>> {
    let mut files = Vec::new();
    for folder in ["", "blobs"].map(Path::new) {
        let entries = match std::fs::read_dir(database.join(folder)) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            entries => entries?,
        };
        for entry in entries {
            let name = folder.join(entry?.file_name());
            let found = database.join(&name).metadata()?;
            files.extend(found.is_file().then_some((name, found.len())));
        }
    }
    Ok(files)
}

/// The size of a file once sled has opened it, and completed its last segment.
fn opened_bytes(name: &Path, bytes: u64) -> u64 {
    if name.ends_with("db") { bytes.next_multiple_of(SEGMENT_BYTES as u64) } else { bytes }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_has_sleds_files_replaces_a_leftover_and_goes_away() {
        let dir = tempfile::tempdir().unwrap();
        for name in ["state/db", "state/blobs/7", "state/values/1", "trial/snap.1"] {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, name).unwrap();
        }
        let scratch =
            ScratchCopy::of(dir.path(), &dir.path().join("state"), WithoutRoom::Fail).unwrap();
        assert_eq!(files(&scratch.path).unwrap(), [("db".into(), 8), ("blobs/7".into(), 13)]);
        drop(scratch);
        assert!(places(dir.path()).iter().all(|place| !place.exists()));
    }
}

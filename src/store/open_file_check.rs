//! Checks that the files which a node has open are still those in its data directory. Writes and
//! syncs of a deleted file succeed (unlink(2)), so the node would not notice otherwise.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{Access, access};
use rustix::io::Errno;

use super::checkpoint::SledCheckpoints;
use super::disk::Disk;
use super::layout::{self, Property};
use super::sled_scrub::CurrentFile;
use super::values::ValueFiles;

/// A file's device and inode, which distinguish it from a copy under the same name.
pub(crate) type Inode = [u64; 2];

/// A file that is no longer as the node has opened it.
#[derive(Debug, thiserror::Error)]
pub enum FileFault {
    /// Another file has its name.
    #[error("{} was replaced or unmounted", .0.display())]
    Replaced(PathBuf),
    /// A segment of the log is no longer in the directory.
    #[error("{} was removed or replaced", .0.display())]
    SegmentGone(PathBuf),
    /// It is missing, or this user may not use it.
    #[error("{path}: {1}", path = .0.display())]
    Unusable(PathBuf, std::io::Error),
}

/// What a running node's data directory must hold.
#[derive(Debug)]
pub struct OpenFileCheck {
    /// Each lasting path, with its device and inode at the start.
    lasting: Vec<(PathBuf, Inode)>,
    log: Arc<Disk>,
    values: Arc<ValueFiles>,
    /// Each full checkpoint replaces this file.
    checkpoint: CurrentFile,
}

impl OpenFileCheck {
    /// Notes the files of a directory whose log and checkpoint are open.
    #[must_use]
    pub fn of(log: Arc<Disk>, checkpoints: &SledCheckpoints) -> Self {
        let paths =
            [log.root.join("")].into_iter().chain(layout::paths(&log.root, Property::Lasting));
        let lasting = paths.filter_map(|path| Some((path.clone(), inode(&path).ok()?))).collect();
        Self { lasting, log, values: checkpoints.values(), checkpoint: checkpoints.file() }
    }

    /// Compares the directory with what the node has open. A missing file of values is not an
    /// error: it is only marked as damaged, since the current values are in memory.
    ///
    /// # Errors
    /// Names a file that is gone, replaced or read-only.
    pub fn check(&self) -> Result<(), FileFault> {
        self.lasting.iter().try_for_each(|(path, known)| check_file(path, *known))?;
        if let Some(file) = self.checkpoint.copy() {
            let checked = check_file(&self.log.root.join("state/db"), file.inode);
            let is_current = self.checkpoint.copy().is_some_and(|now| Arc::ptr_eq(&now, &file));
            if is_current {
                checked?;
            }
        }
        if let Some(path) = self.log.missing_segment() {
            return Err(FileFault::SegmentGone(path));
        }
        self.values.check();
        Ok(())
    }

    /// Checks that the node could open its files again after a restart.
    ///
    /// # Errors
    /// Names a file that this user may no longer read or write.
    pub fn check_access(&self) -> Result<(), FileFault> {
        let small = layout::paths(&self.log.root, Property::Reopened);
        small.into_iter().chain(self.log.segments()).try_for_each(|path| {
            match access(&path, Access::READ_OK | Access::WRITE_OK) {
                Ok(()) | Err(Errno::NOENT) => Ok(()),
                Err(error) => Err(FileFault::Unusable(path, error.into())),
            }
        })
    }
}

fn check_file(path: &Path, known: Inode) -> Result<(), FileFault> {
    let unusable = |error| FileFault::Unusable(path.to_owned(), error);
    match inode(path) {
        Ok(found) if found == known => {}
        Ok(_) => return Err(FileFault::Replaced(path.to_owned())),
        Err(error) => return Err(unusable(error)),
    }
    access(path, Access::WRITE_OK).map_err(|error| unusable(error.into()))
}

pub(crate) fn inode(path: &Path) -> std::io::Result<Inode> {
    path.metadata().map(|found| [found.dev(), found.ino()])
}

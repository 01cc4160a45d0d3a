//! Replaces the store in a data directory, be it etcd's or a node's. The old one is kept.
//!
//! ```text
//! DIR/incoming/     the new store: a whole data directory. It means nothing until the switch
//! DIR/replacing/    collects the old files, and is then renamed to
//! DIR/replaced-N/   a whole data directory again, which only an operator removes
//! ```
//!
//! **The switch happens when the new store's [marker](etcd_member_file) takes the place of
//! `DIR/member`.** Before that the old store can start, and after it etcd cannot. The next start
//! repeats any later step.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::io::Errno;

use crate::data_dir::files::write;
use crate::data_dir::{DataDir, DataDirError};
use crate::dir_error::failed;
use crate::etcd_member_file::{self, MARKER_COPY, NAME};
use crate::layout::{self, Property};
use crate::locks::{Lock, take};

const INCOMING: &str = "incoming";
const REPLACING: &str = "replacing";
/// In `incoming`, once the new store is whole. It has the caller's description of that store.
const NOTE: &str = "origin.json";

/// A locked data directory.
#[derive(Debug)]
pub struct Replacing {
    dir: PathBuf,
    _lock: Arc<Lock>,
}

/// Whether a switch has happened, but has not moved all files.
pub(crate) fn is_unfinished(dir: &Path) -> bool {
    let [new, current] = [dir.join(INCOMING).join(MARKER_COPY), dir.join(NAME)].map(fs::read);
    let is_moved = || dir.join(REPLACING).join(NAME).is_dir();
    new.is_ok_and(|new| current.is_ok_and(|current| current == new) || is_moved())
}

/// Checks that the store in a directory could be moved aside. The directory may be in use.
///
/// # Errors
/// If it could not.
pub fn check_movable(dir: &Path) -> Result<(), DataDirError> {
    refuse_mount_points(dir).map_err(|error| failed("replace the store in", dir, error))
}

#[expect(clippy::missing_errors_doc, reason = "each fails if the disk does")]
impl Replacing {
    /// Locks a directory, unless it is in use.
    pub fn lock(dir: &Path) -> Result<Self, DataDirError> {
        Ok(Self { dir: dir.to_owned(), _lock: Arc::new(take(dir)?) })
    }

    /// Keeps the lock of a node's directory.
    #[must_use]
    pub fn of(data: DataDir) -> Self {
        Self { dir: data.path().to_owned(), _lock: data.into_lock() }
    }

    /// Discards what an earlier attempt has prepared, and returns the place for the new store.
    pub fn begin(&self) -> Result<PathBuf, DataDirError> {
        let incoming = self.dir.join(INCOMING);
        self.attempt(|| {
            refuse_mount_points(&self.dir)?;
            if incoming.try_exists()? {
                write(&incoming, NOTE, "")?;
                fs::remove_dir_all(&incoming)?;
            }
            Ok(incoming)
        })
    }

    /// Records that the new store is whole.
    pub fn set_prepared(&self, note: &str) -> Result<(), DataDirError> {
        let incoming = self.dir.join(INCOMING);
        self.attempt(|| {
            etcd_member_file::put(&incoming).and_then(|()| write(&incoming, NOTE, note))
        })
    }

    /// What [`Self::set_prepared`] has recorded, also in an earlier process.
    #[must_use]
    pub fn prepared(&self) -> Option<String> {
        fs::read_to_string(self.dir.join(INCOMING).join(NOTE)).ok().filter(|it| !it.is_empty())
    }

    /// Switches to the prepared store, or finishes a switch. Returns the folder with the old files.
    pub fn switch(self) -> Result<PathBuf, DataDirError> {
        self.attempt(|| {
            self.exchange_member()?;
            if self.dir.join(REPLACING).try_exists()? {
                self.move_old_files()?;
            }
            self.move_new_files()?;
            Ok(self.replaced(self.last_number()?))
        })
    }

    /// Moves the node's files away, so that it starts without data. Returns their folder.
    pub fn reset(self) -> Result<PathBuf, DataDirError> {
        self.attempt(|| {
            refuse_mount_points(&self.dir)?;
            let marker_copy = fs::read_to_string(self.dir.join(MARKER_COPY))?;
            write(&self.make_replacing()?, NAME, &marker_copy)?;
            self.move_old_files()?;
            Ok(self.replaced(self.last_number()?))
        })
    }

    fn exchange_member(&self) -> io::Result<()> {
        let new = fs::read_to_string(self.dir.join(INCOMING).join(MARKER_COPY))?;
        let member = self.dir.join(NAME);
        if etcd_member_file::read(&member)?.as_ref() == Some(&new) {
            return Ok(());
        }
        let replacing = self.make_replacing()?;
        let old = replacing.join(NAME);
        if member.is_dir() && !old.is_dir() {
            write(&replacing, NAME, &new)?;
            match renameat_with(CWD, &member, CWD, &old, RenameFlags::EXCHANGE) {
                // Some file systems cannot exchange two names (rename(2)).
                Err(Errno::INVAL | Errno::NOSYS | Errno::NOTSUP) => {
                    fs::remove_file(&old)?;
                    fs::rename(&member, &old)?;
                }
                exchanged => exchanged?,
            }
            sync(&replacing)?;
        } else if let Some(text) = etcd_member_file::read(&member)? {
            write(&replacing, NAME, &text)?;
        }
        write(&self.dir, NAME, &new)
    }

    /// The marker copy is renamed last, so that an interrupted reset is repeated.
    fn move_old_files(&self) -> io::Result<()> {
        let replacing = self.dir.join(REPLACING);
        let is_old = |name: &String| {
            layout::has(name, Property::Store) || self.dir.join(INCOMING).join(name).exists()
        };
        move_all(&self.dir, &replacing, names(&self.dir)?.into_iter().filter(is_old))?;
        fs::rename(&replacing, self.replaced(self.last_number()? + 1))?;
        sync(&self.dir)
    }

    fn move_new_files(&self) -> io::Result<()> {
        let incoming = self.dir.join(INCOMING);
        move_all(&incoming, &self.dir, names(&incoming)?.into_iter())?;
        fs::remove_dir_all(incoming)
    }

    /// A folder with a marker copy is complete: a reset was interrupted just before it renamed that
    /// folder.
    fn make_replacing(&self) -> io::Result<PathBuf> {
        let replacing = self.dir.join(REPLACING);
        if replacing.join(MARKER_COPY).try_exists()? {
            fs::rename(&replacing, self.replaced(self.last_number()? + 1))?;
        }
        DirBuilder::new().recursive(true).mode(0o700).create(&replacing)?;
        sync(&self.dir).map(|()| replacing)
    }

    fn last_number(&self) -> io::Result<u32> {
        let number = |name: String| name.strip_prefix("replaced-")?.parse().ok();
        Ok(names(&self.dir)?.into_iter().filter_map(number).max().unwrap_or(0))
    }

    fn replaced(&self, number: u32) -> PathBuf {
        self.dir.join(format!("replaced-{number}"))
    }

    fn attempt<T>(&self, work: impl FnOnce() -> io::Result<T>) -> Result<T, DataDirError> {
        work().map_err(|error| failed("replace the store in", &self.dir, error))
    }
}

/// Moves the files, and then the marker copy. Each folder keeps its lock and its `member`.
fn move_all(from: &Path, to: &Path, names: impl Iterator<Item = String>) -> io::Result<()> {
    for name in names.filter(|name| !["LOCK", NAME, MARKER_COPY].contains(&name.as_str())) {
        fs::rename(from.join(&name), to.join(&name))?;
    }
    sync(to)?;
    sync(from)?;
    match fs::rename(from.join(MARKER_COPY), to.join(MARKER_COPY)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        moved => moved.and_then(|()| sync(to)),
    }
}

fn names(dir: &Path) -> io::Result<Vec<String>> {
    dir.read_dir()?.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}

fn refuse_mount_points(dir: &Path) -> io::Result<()> {
    let device = dir.metadata()?.dev();
    let is_mounted = |name: &&str| {
        dir.join(name).symlink_metadata().is_ok_and(|it| it.dev() != device && it.is_dir())
    };
    match [NAME, "log", "state"].into_iter().find(is_mounted) {
        Some(name) => {
            Err(io::Error::other(format!("{name} is a mount point, and cannot be moved")))
        }
        None => Ok(()),
    }
}

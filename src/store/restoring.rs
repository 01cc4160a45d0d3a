//! Makes a restore atomic: either all of its data directories become usable, or none does.
//!
//! ```text
//! DIR/restoring     a marker, written first in each directory; contains the path of `restored`
//! FIRST/restored    written last, in the first directory; once it exists, all are complete
//! ```
//!
//! The directories are filled in place. Building one elsewhere and renaming it would need a
//! writable parent, and fails for a mount point such as a container volume (rename(2): EBUSY,
//! EXDEV). A `DIR.restoring` next to `DIR` also counts as a marker.
//!
//! A node refuses to start on an incomplete directory ([`interrupted`]). Running the same restore
//! again starts over.

use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_core::start::InterruptedRestore;

use super::dir_error::{DataDirError, failed};
use super::layout::{self, Property};
use super::locks::{Lock, is_new, take};
use super::old_formats::restoring_beside;

/// The marker file of a directory that is being restored.
const MARKER: &str = "restoring";
/// The file whose existence means that all directories are complete.
const DONE: &str = "restored";

/// The locked directories of a restore in progress. If this is dropped before
/// [`Restoring::finish`], they are emptied except for their markers.
#[derive(Debug)]
pub struct Restoring {
    places: Vec<(PathBuf, Arc<Lock>)>,
    done: PathBuf,
    is_done: bool,
}

impl Restoring {
    /// Locks and marks the directories, creating them if needed. Each must be empty or contain only
    /// an interrupted restore.
    ///
    /// # Errors
    /// If a directory is in use or not empty, or the disk fails.
    pub fn begin(dirs: &[&Path]) -> Result<Self, DataDirError> {
        let mut places = Vec::new();
        for dir in dirs {
            let lock = Arc::new(take(dir)?);
            // A node may have run in this directory since the caller checked it.
            if !is_free(dir).map_err(|error| failed("read", dir, error))? {
                return Err(DataDirError::NotEmpty { path: dir.display().to_string() });
            }
            places.push(((*dir).to_owned(), lock));
        }
        let first = dirs.first().copied().unwrap_or(Path::new("."));
        let first = first.canonicalize().map_err(|error| failed("find", first, error))?;
        let restoring = Self { places, done: first.join(DONE), is_done: false };
        // Mark all directories before changing any.
        for (dir, _) in &restoring.places {
            let marked = write(&dir.join(MARKER), restoring.done.as_os_str().as_bytes());
            marked.map_err(|error| failed("write", &dir.join(MARKER), error))?;
        }
        for (dir, _) in &restoring.places {
            clear(dir).map_err(|error| failed("empty", dir, error))?;
        }
        Ok(restoring)
    }

    /// Another handle to the lock of one of the directories.
    pub(super) fn lock_of(&self, dir: &Path) -> io::Result<Arc<Lock>> {
        let place = self.places.iter().find(|(path, _)| path == dir);
        Ok(Arc::clone(&place.ok_or(ErrorKind::NotFound)?.1))
    }

    /// Syncs all the directories, and then marks them as complete in one atomic step.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn finish(mut self) -> io::Result<()> {
        for (dir, _) in &self.places {
            sync_all(dir)?;
        }
        write(&self.done, b"")?;
        self.is_done = true;
        // If this loop is interrupted, each node removes its own marker at startup.
        for (dir, _) in &self.places {
            remove(&dir.join(MARKER))?;
        }
        remove(&self.done)
    }
}

impl Drop for Restoring {
    fn drop(&mut self) {
        // Free the space but keep the markers, or nodes would bootstrap an empty cluster here.
        if !self.is_done && remove(&self.done).is_ok() {
            for (dir, _) in &self.places {
                let _ = clear(dir);
            }
        }
    }
}

/// The unfinished restore in a directory or next to it.
///
/// # Errors
/// Any I/O error.
pub fn interrupted(dir: &Path) -> io::Result<Option<InterruptedRestore>> {
    let restore =
        || InterruptedRestore { path: dir.display().to_string(), leftover: leftover(dir) };
    Ok(is_unfinished(dir)?.then(restore))
}

fn is_unfinished(dir: &Path) -> io::Result<bool> {
    Ok(has_unfinished_marker(dir)? || is_new(dir) && restoring_beside(dir).exists())
}

/// Whether a directory has the marker of an unfinished restore.
fn has_unfinished_marker(dir: &Path) -> io::Result<bool> {
    match std::fs::read(dir.join(MARKER)) {
        // A truncated marker names no file, so it counts as unfinished.
        Ok(done) => Ok(!Path::new(OsStr::from_bytes(&done)).is_file()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

/// Whether a restore has left a marker in a directory, or a `DIR.restoring` next to it.
#[must_use]
pub fn is_marked(dir: &Path) -> bool {
    dir.join(MARKER).exists() || restoring_beside(dir).exists()
}

/// Whether a backup may be restored into a directory: it must be missing, empty, or contain only an
/// interrupted restore.
///
/// # Errors
/// Any I/O error.
pub fn is_free(dir: &Path) -> io::Result<bool> {
    let entries = match std::fs::read_dir(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(true),
        entries => entries?,
    };
    for entry in entries {
        if !is_allowed_if_empty(&entry?.file_name()) {
            return has_unfinished_marker(dir);
        }
    }
    Ok(true)
}

/// Marks a locked directory as an interrupted restore, so that a restore may overwrite it.
///
/// # Errors
/// Any I/O error.
pub fn mark_as_free(dir: &Path) -> io::Result<()> {
    write(&dir.join(MARKER), dir.canonicalize()?.join(DONE).as_os_str().as_bytes())
}

/// Removes the marker of a finished restore.
pub(super) fn settle(dir: &Path) -> io::Result<()> {
    remove(&dir.join(MARKER))
}

/// Describes the files that an operator must remove to discard an interrupted restore.
fn leftover(dir: &Path) -> String {
    let beside = restoring_beside(dir);
    if beside.exists() && !dir.join(MARKER).exists() {
        return beside.display().to_string();
    }
    format!("everything in {}", dir.display())
}

fn is_allowed_if_empty(name: &OsStr) -> bool {
    layout::has(&name.to_string_lossy(), Property::Empty)
}

/// Removes the files of an interrupted restore, except the marker.
fn clear(dir: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let name = entry.file_name();
        if is_allowed_if_empty(&name) || name == MARKER {
            continue;
        }
        if entry.file_type()?.is_dir() {
            std::fs::remove_dir_all(entry.path())?;
        } else {
            std::fs::remove_file(entry.path())?;
        }
    }
    // A failure is harmless: this leftover is ignored once the directory is filled.
    let _ = std::fs::remove_dir_all(restoring_beside(dir));
    Ok(())
}

/// Writes a small file and makes it and its name durable.
fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    sync_name(path)
}

/// Removes a file, if it is there, and makes that durable.
fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync_name(path)),
    }
}

fn sync_name(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}

fn sync_all(dir: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        if entry.file_name() == "lost+found" {
            continue;
        }
        if entry.file_type()?.is_dir() {
            sync_all(&entry.path())?;
        } else {
            File::open(entry.path())?.sync_all()?;
        }
    }
    File::open(dir)?.sync_all()
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    /// Two directories, and a function that returns whether each is unfinished.
    fn two(dir: &Path) -> ([PathBuf; 2], impl Fn() -> [bool; 2]) {
        let dirs = [dir.join("n1"), dir.join("n2")];
        let asked = dirs.clone();
        (dirs, move || asked.clone().map(|dir| is_unfinished(&dir).unwrap()))
    }

    #[test]
    fn all_directories_are_whole_at_the_same_moment() {
        let dir = tempfile::tempdir().unwrap();
        let (dirs, unfinished) = two(dir.path());
        let restoring = Restoring::begin(&[&dirs[0], &dirs[1]]).unwrap();
        assert_eq!(unfinished(), [true, true]);
        // The state just before the markers are removed.
        write(&restoring.done, b"").unwrap();
        assert_eq!(unfinished(), [false, false]);
        settle(&dirs[0]).unwrap();
        assert_eq!(unfinished(), [false, false]);
        restoring.finish().unwrap();
        assert_eq!(unfinished(), [false, false]);
        assert!(dirs.iter().all(|dir| std::fs::read_dir(dir).unwrap().count() == 1), "a lock each");
    }

    #[test]
    fn what_was_given_up_takes_no_space_and_is_not_taken_for_new() {
        let dir = tempfile::tempdir().unwrap();
        let (dirs, unfinished) = two(dir.path());
        std::fs::create_dir_all(dirs[0].join("lost+found")).unwrap();
        let restoring = Restoring::begin(&[&dirs[0], &dirs[1]]).unwrap();
        std::fs::create_dir(dirs[1].join("log")).unwrap();
        drop(restoring);
        assert!(!dirs[1].join("log").exists() && dirs[0].join("lost+found").exists());
        assert_eq!(unfinished(), [true, true]);
        assert!(is_free(&dirs[0]).unwrap() && is_free(&dirs[1]).unwrap());
    }

    #[test]
    fn a_directory_that_holds_anything_is_not_restored_into() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("n1");
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::write(dir.join("notes.txt"), "mine").unwrap();
        for leftover in [false, true] {
            if leftover {
                std::fs::create_dir(restoring_beside(&dir)).unwrap();
            }
            let refused = Restoring::begin(&[&dir]);
            assert_matches!(refused, Err(DataDirError::NotEmpty { .. }));
            assert!(dir.join("notes.txt").exists());
        }
    }
}

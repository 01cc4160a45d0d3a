//! Checkpoints that were moved aside because they failed to open or to verify. Only an operator
//! removes them: one may be the last copy of the state, and the failure may have been temporary.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use quorate_protocol::store::StoreError;
use tempfile::Builder;

use super::disk::make_dir;
use super::permissions;
use super::sled_db::io_error;

/// Marks the directory that has replaced a damaged one, until it gets a checkpoint. A damaged
/// database can look empty too, and only that one is worth keeping.
const BLANK: &str = "blank";

/// The checkpoints that were moved aside from `path`, newest first.
#[must_use]
pub fn found(path: &Path) -> Vec<PathBuf> {
    let names = path.parent().and_then(|dir| std::fs::read_dir(dir).ok());
    let entries = names.into_iter().flatten().flatten();
    let mut found: Vec<(u32, PathBuf)> = entries
        .filter_map(|entry| {
            let name = entry.file_name();
            let number = name.to_str()?.strip_prefix("state.damaged-")?.parse().ok()?;
            Some((number, entry.path()))
        })
        .collect();
    found.sort_unstable_by(|a, b| b.cmp(a));
    found.into_iter().map(|(_, path)| path).collect()
}

/// Moves a checkpoint's directory aside and returns its new path. A mount point cannot be renamed
/// (rename(2): EBUSY), so its contents go into a subdirectory, which the node never searches.
///
/// # Errors
/// Any I/O error.
pub fn put(path: &Path) -> Result<PathBuf, StoreError> {
    let aside = next(path);
    let moved = match std::fs::rename(path, &aside) {
        Err(error) if error.kind() == ErrorKind::ResourceBusy => put_within(path),
        moved => moved.map(|()| aside),
    };
    moved.map_err(|error| io_error("move aside", path, &error))
}

/// The next unused name for a checkpoint that is moved aside.
fn next(path: &Path) -> PathBuf {
    let newest = found(path).into_iter().next();
    let number = newest.and_then(|path| path.to_str()?.rsplit('-').next()?.parse::<u32>().ok());
    path.with_file_name(format!("state.damaged-{}", number.unwrap_or(0) + 1))
}

/// Moves a directory's contents into a new subdirectory, which sled ignores.
fn put_within(path: &Path) -> io::Result<PathBuf> {
    let aside = Builder::new().prefix("damaged-").tempdir_in(path)?.keep();
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        let from = entry.path();
        let name = entry.file_name();
        let stays = name == "lost+found" || name.to_string_lossy().starts_with("damaged-");
        if !stays {
            std::fs::rename(from, aside.join(name))?;
        }
    }
    Ok(aside)
}

/// Whether a directory has been waiting for its first checkpoint since [`make_blank`].
#[must_use]
pub fn is_blank(path: &Path) -> bool {
    path.join(BLANK).exists()
}

/// Creates the directory that replaces one that was moved aside.
///
/// # Errors
/// Any I/O error.
pub fn make_blank(path: &Path) -> Result<(), StoreError> {
    let made = make_dir(path).and_then(|()| permissions::write(&path.join(BLANK), b""));
    made.map_err(|error| io_error("create", path, &error))
}

/// Call this before a directory gets a checkpoint.
pub(crate) fn mark_as_used(path: &Path) -> Result<(), StoreError> {
    match std::fs::remove_file(path.join(BLANK)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed
            .and_then(|()| File::open(path)?.sync_all())
            .map_err(|error| io_error("write", path, &error)),
    }
}

/// Moves a checkpoint back to `path`, which must be blank or missing.
///
/// # Errors
/// Any I/O error.
pub fn take_back(aside: &Path, path: &Path) -> Result<(), StoreError> {
    if is_blank(path) {
        std::fs::remove_dir_all(path).map_err(|error| io_error("remove", path, &error))?;
    }
    std::fs::rename(aside, path).map_err(|error| io_error("move back", aside, &error))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoint::SledCheckpoints;

    #[test]
    fn what_a_mount_point_holds_moves_aside_within_it() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("state");
        drop(SledCheckpoints::open(&path, 1 << 20).unwrap());
        std::fs::create_dir(path.join("lost+found")).unwrap();
        let aside = put_within(&path).unwrap();
        assert!(aside.join("db").exists() && !path.join("db").exists());
        assert!(path.join("lost+found").exists());
        let (_, state) = SledCheckpoints::open(&path, 1 << 20).unwrap();
        assert!(state.is_none() && aside.join("db").exists());
    }
}

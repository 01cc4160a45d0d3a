//! Keeps other users from reading a node's data.
//!
//! The data directory itself keeps its mode: it may be a mount point, or hold the operator's own
//! files. sled leaves the modes of its files to the umask, so their folder protects them.

use std::fs::{File, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

use crate::layout::{self, Property};

/// Creates a file that only its owner can read.
pub(crate) fn create_new(path: &Path) -> io::Result<File> {
    File::options().read(true).write(true).create_new(true).mode(0o600).open(path)
}

/// Like [`std::fs::write`], but only its owner can read a new file.
///
/// # Errors
/// Any I/O error.
pub fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?.write_all(bytes)
}

/// The files and folders with data that every local user who reaches the directory can open.
#[must_use]
pub fn exposed(data_dir: &Path) -> Vec<PathBuf> {
    let is_open = |path: &Path| path.metadata().is_ok_and(|it| it.permissions().mode() & 0o5 != 0);
    with_data(data_dir).filter(|path| is_open(data_dir) && is_open(path)).collect()
}

/// Makes the data in a directory private, whichever version or tool has put it there.
pub(crate) fn protect_all(data_dir: &Path) {
    with_data(data_dir).for_each(|path| protect(&path));
}

/// Makes a file, or a folder and its contents, private. Some file systems have no modes, and only
/// the owner may change them, so a failure is only a warning.
pub(crate) fn protect(path: &Path) {
    match restrict(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            log::warn!("disk: other users may be able to read {}: chmod: {error}", path.display());
        }
        _ => {}
    }
}

fn restrict(path: &Path) -> io::Result<()> {
    let found = path.metadata()?;
    let mode = found.permissions().mode();
    if mode & 0o077 != 0 {
        std::fs::set_permissions(path, Permissions::from_mode(mode & 0o7700))?;
    }
    if found.is_dir() {
        for entry in std::fs::read_dir(path)? {
            let entry = entry?;
            if !entry.file_type()?.is_symlink() && entry.file_name() != "lost+found" {
                restrict(&entry.path())?;
            }
        }
    }
    Ok(())
}

fn with_data(data_dir: &Path) -> impl Iterator<Item = PathBuf> {
    layout::paths(data_dir, Property::Private).into_iter()
}

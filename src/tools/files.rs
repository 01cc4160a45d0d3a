//! Reads, replaces and protects small files.

use std::fs::{File, Permissions};
use std::io::{self, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use bytes::Bytes;
use tempfile::Builder;

/// The configuration file in the current directory, or in a data directory.
pub const LOCAL_CONFIG: &str = "config.toml";

/// Reads at most one byte more than `most`: the source may have no end.
///
/// # Errors
/// If a read fails.
pub fn read_bounded(source: impl Read, most: u64) -> io::Result<Bytes> {
    let mut bytes = Vec::new();
    source.take(most + 1).read_to_end(&mut bytes)?;
    Ok(bytes.into())
}

/// Replaces a small file atomically. It installs no signal handlers, so a node may call it.
pub(crate) fn replace(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file = Builder::new().prefix(".quorate-").suffix(".partial").tempfile_in(dir(path))?;
    file.write_all(bytes)?;
    file.persist(path).map(drop).map_err(|refused| refused.error)
}

/// The directory that a file is in.
pub fn dir(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Restricts a file or folder to its owner. Pipes and devices stay as they are.
///
/// # Errors
/// If the mode cannot be changed.
pub fn restrict(file: impl AsFd) -> io::Result<()> {
    clear_mode_bits(file, 0o077)
}

/// Creates a private file without a name. `tempfile` leaves its mode to the umask.
pub(crate) fn scratch_in(dir: &Path) -> io::Result<File> {
    tempfile::tempfile_in(dir).inspect(|file| drop(restrict(file)))
}

/// Clears these bits in the mode of a file or folder.
///
/// # Errors
/// If the mode cannot be changed.
pub fn clear_mode_bits(file: impl AsFd, rights: u32) -> io::Result<()> {
    let file = File::from(file.as_fd().try_clone_to_owned()?);
    let found = file.metadata()?;
    let mode = found.permissions().mode();
    if !(found.is_file() || found.is_dir()) || mode & rights == 0 {
        return Ok(());
    }
    file.set_permissions(Permissions::from_mode(mode & !rights))
}

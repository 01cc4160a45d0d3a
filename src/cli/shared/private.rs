//! Keeps other users out of files whose mode somebody else has chosen. A shell's `> FILE`, for
//! example, usually creates a file that everybody can read.

use std::fs::{File, Permissions};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use crate::cli::shared::output::warn;

/// Restricts a file or folder to its owner. Pipes and devices stay as they are.
pub(crate) fn restrict(file: impl AsFd) -> io::Result<()> {
    take_away(file, 0o077)
}

/// Like [`restrict`], for an output that the user has chosen. It may belong to another user, or be
/// on a file system without modes, so a failure does not stop the command.
pub(crate) fn restrict_or_warn(file: impl AsFd, name: &str, json: bool) {
    if let Err(error) = restrict(file) {
        warn(json, &format!("others can read {name}, whose mode cannot be changed: {error}"));
    }
}

/// Restricts standard error, whose audit lines name keys and users. Log collectors read through
/// the file's group, so the group keeps its rights.
pub(crate) fn restrict_log() {
    // This fails for a supervisor's file, whose mode is the supervisor's choice.
    let _ = take_away(io::stderr(), 0o007);
}

/// Creates a private file without a name. `tempfile` leaves its mode to the umask.
pub(crate) fn scratch_in(dir: &Path) -> io::Result<File> {
    tempfile::tempfile_in(dir).inspect(|file| drop(restrict(file)))
}

fn take_away(file: impl AsFd, rights: u32) -> io::Result<()> {
    let file = File::from(file.as_fd().try_clone_to_owned()?);
    let found = file.metadata()?;
    let mode = found.permissions().mode();
    if !(found.is_file() || found.is_dir()) || mode & rights == 0 {
        return Ok(());
    }
    file.set_permissions(Permissions::from_mode(mode & !rights))
}

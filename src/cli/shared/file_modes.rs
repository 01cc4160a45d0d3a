//! Keeps other users out of files whose mode somebody else has chosen. A shell's `> FILE`, for
//! example, usually creates a file that everybody can read. A file that is replaced keeps its
//! owner, so that its reader is not locked out.

use std::fs::{File, Metadata};
use std::io;
use std::os::fd::AsFd;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::Path;

use quorate_tools::files::{clear_mode_bits, dir, restrict};

use crate::cli::shared::output::warn;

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
    let _ = clear_mode_bits(io::stderr(), 0o007);
}

/// Gives `new` the owner and the group of the file that it will replace, as far as this user may.
/// Returns that file's metadata. In a directory that others can write to, such as `/tmp`, anybody
/// could have put the file there to get the secret, so only the directory's owner counts.
pub(crate) fn keep_owner(new: &File, replaced: &Path) -> Option<Metadata> {
    let old = replaced.symlink_metadata().ok().filter(Metadata::is_file)?;
    let place = dir(replaced).metadata().ok()?;
    if place.mode() & 0o022 != 0 && place.uid() != old.uid() {
        return None;
    }
    drop(fchown(new, Some(old.uid()), None));
    drop(fchown(new, None, Some(old.gid())));
    Some(old)
}

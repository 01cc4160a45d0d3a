//! Keeps other users out of files whose mode somebody else has chosen. A shell's `> FILE`, for
//! example, usually creates a file that everybody can read.

use std::io;
use std::os::fd::AsFd;

use quorate_tools::files::{clear_mode_bits, restrict};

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

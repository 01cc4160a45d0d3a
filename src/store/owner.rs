//! Explains errors that come from running as the wrong user.

use std::io::{Error, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Adds both user ids to a permission error, if the path belongs to another user.
pub(super) fn explained(path: &Path, error: Error) -> Error {
    let user = rustix::process::geteuid().as_raw();
    let visible = path.ancestors().find_map(|part| Some((part, part.metadata().ok()?.uid())));
    match visible {
        Some((part, owner)) if error.kind() == ErrorKind::PermissionDenied && owner != user => {
            let text = format!(
                "{error}. {} belongs to user {owner}, and this process runs as user {user}: run \
                 it as the owner, or give it the data directory with chown -R",
                part.display()
            );
            Error::new(error.kind(), text)
        }
        _ => error,
    }
}

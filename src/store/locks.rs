//! Checks whether a node that has stopped has released its data directory.

use std::fs::{File, TryLockError};
use std::path::Path;

/// Whether any lock in a data directory is held. The locks of a node that has stopped can outlive
/// it for a moment: in sled's threads, or in a child process that has not called `exec` yet.
#[must_use]
pub fn is_locked(path: &Path) -> bool {
    let files = ["LOCK", "state/db", "log/db"].map(|name| File::open(path.join(name)));
    files.into_iter().flatten().any(|file| match file.try_lock() {
        // Closing the file would not unlock it if a child process has just inherited it.
        Ok(()) => file.unlock().is_err(),
        Err(error) => matches!(error, TryLockError::WouldBlock),
    })
}

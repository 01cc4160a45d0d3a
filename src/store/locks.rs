//! Creates and locks a data directory, so that one process at a time uses it.

use std::fs::{DirBuilder, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, fchown};
use std::path::Path;
use std::time::{Duration, Instant};

use quorate_core::start::Holder;

use super::dir_error::{DataDirError, failed};
use super::layout::{self, Property};
use super::ownership::Owner;

/// How long sled's threads may hold the lock of a database that was closed.
const RELEASE_TIME: Duration = Duration::from_secs(5);

/// The lock of a data directory, which is held until this is dropped.
#[derive(Debug)]
pub(crate) struct Lock(File);

impl Drop for Lock {
    fn drop(&mut self) {
        // Closing the file unlocks it only once all its duplicates are closed too (flock(2)). A child
        // process that another thread starts has one until it calls `exec`.
        drop(self.0.unlock());
    }
}

/// Whether no node has taken a directory yet.
pub(super) fn is_new(path: &Path) -> bool {
    !path.join("identity.toml").exists()
}

/// Creates a directory if needed, and locks it.
pub(super) fn take(path: &Path) -> Result<Lock, DataDirError> {
    if is_new(path) {
        make(path).map_err(|error| failed("create", path, error))?;
    }
    lock(path)
}

/// Creates a directory and its ancestors, and makes each name durable by syncing its parent
/// (fsync(2)). Existing ancestors are synced too: an interrupted start may have created them.
fn make(path: &Path) -> io::Result<()> {
    let missing = path.ancestors().take_while(|dir| !dir.exists()).count();
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    for (place, above) in path.ancestors().skip(1).enumerate() {
        let above = if above.as_os_str().is_empty() { Path::new(".") } else { above };
        let synced = File::open(above).and_then(|directory| directory.sync_all());
        // Existing ancestors may be unreadable or not support syncing, as on a network mount.
        if place < missing {
            synced?;
        }
    }
    Ok(())
}

pub(super) fn lock(dir: &Path) -> Result<Lock, DataDirError> {
    let path = dir.join("LOCK");
    let mut options = OpenOptions::new();
    let opened =
        options.read(true).write(true).create(true).truncate(false).mode(0o600).open(&path);
    let mut lock = locked(dir, opened.map_err(|error| failed("open", &path, error))?)?;
    let written = lock.0.set_len(0).and_then(|()| writeln!(lock.0, "{}", std::process::id()));
    written.map_err(|error| failed("write", &path, error))?;
    Ok(lock)
}

/// Like [`lock`], but also on a disk that cannot be written: a lock needs no write (flock(2)).
pub(super) fn lock_to_read(dir: &Path) -> Result<Lock, DataDirError> {
    let is_created = dir.join("LOCK").symlink_metadata().is_err();
    match lock(dir) {
        Err(in_use @ DataDirError::InUse { .. }) => Err(in_use),
        Err(error) => {
            let path = Some(dir.join("LOCK")).filter(|path| path.exists());
            locked(dir, File::open(path.as_deref().unwrap_or(dir)).map_err(|_| error)?)
        }
        Ok(lock) => {
            // A file that root has created would keep the node's own user from starting.
            if is_created && let Some(Owner { user, group }) = Owner::of_new_files(dir) {
                drop(fchown(&lock.0, Some(user), Some(group)));
            }
            Ok(lock)
        }
    }
}

/// The process that has locked a directory. It creates no file.
pub(super) fn holder(dir: &Path) -> Option<Holder> {
    match locked(dir, File::open(dir.join("LOCK")).ok()?) {
        Err(DataDirError::InUse { holder, .. }) => Some(holder),
        _ => None,
    }
}

fn locked(dir: &Path, mut file: File) -> Result<Lock, DataDirError> {
    match file.try_lock() {
        Ok(()) => Ok(Lock(file)),
        Err(TryLockError::WouldBlock) => {
            let mut holder = String::new();
            let _ = file.read_to_string(&mut holder);
            let holder = holder.trim();
            let is_own_id = holder == std::process::id().to_string();
            let process = if holder.is_empty() { "(unknown)" } else { holder }.to_owned();
            let holder = Holder { process, is_own_id };
            Err(DataDirError::InUse { path: dir.display().to_string(), holder })
        }
        Err(TryLockError::Error(error)) => Err(failed("lock", &dir.join("LOCK"), error)),
    }
}

/// Waits until a database that this process has closed can be opened again.
pub(super) fn await_release(db: &Path) {
    let started = Instant::now();
    while is_held(db) && started.elapsed() < RELEASE_TIME {
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Whether any lock in a data directory is held. sled's locks can outlive a stopped node for a
/// moment: in its threads, or in a child process that has not called `exec` yet.
#[must_use]
pub fn is_locked(path: &Path) -> bool {
    layout::paths(path, Property::Locked).iter().any(|file| is_held(file))
}

fn is_held(path: &Path) -> bool {
    File::open(path).is_ok_and(|file| match file.try_lock() {
        // Closing is not enough, as for a `Lock`.
        Ok(()) => file.unlock().is_err(),
        Err(error) => matches!(error, TryLockError::WouldBlock),
    })
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn a_dropped_lock_is_free_although_a_child_process_has_inherited_it() {
        for acquire in [take, lock_to_read] {
            let dir = tempfile::TempDir::new().unwrap();
            let held = acquire(dir.path()).unwrap();
            let inherited = held.0.try_clone().unwrap();
            let mut child =
                Command::new("cat").stdin(Stdio::piped()).stdout(inherited).spawn().unwrap();
            let while_held = take(dir.path());
            drop(held);
            let once_dropped = take(dir.path());
            child.wait().unwrap();
            assert_matches!(while_held, Err(DataDirError::InUse { .. }));
            once_dropped.unwrap();
        }
    }
}

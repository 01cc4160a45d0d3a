//! Reads the data directory of etcd, without changing it.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_etcd::file::log::{Account, Log, OldStore};
use quorate_etcd::file::{EtcdFile, Frozen};

use crate::error::{Cause, Error};
use crate::etcd_snapshot::{Demands, Growing, Input, Snapshot};
use crate::progress_callbacks::Observer;

/// Where a data directory has its database.
pub const DATABASE: &str = "member/snap/db";

/// How long to try to read a running etcd's files, and the pause between two attempts.
const RUNNING_TIME: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_millis(200);

/// The files of one member.
pub struct EtcdDirectory {
    /// What the files hold.
    pub account: Account,
    /// The hash of the keys.
    pub keys_hash: u64,
    /// See [`Snapshot::hash`].
    pub hash: u64,
    /// What the database asks of the limits.
    pub demands: Demands,
    /// Holds the lock, if one was taken.
    _file: EtcdFile<Input>,
}

impl EtcdDirectory {
    /// Reads the database in `dir`, and the log in the files `logs`. No etcd can open the database
    /// until the result is dropped.
    ///
    /// # Errors
    /// If etcd runs, or a file is damaged or cannot be read.
    pub fn read(observer: &dyn Observer, dir: &Path, logs: &[PathBuf]) -> Result<Self, Error> {
        let path = dir.join(DATABASE);
        let input = Input::of(&path, Some(open(&path)?), io::empty(), dir)?;
        Self::of(observer, dir, input, logs)
    }

    /// Like [`Self::read`], but takes no lock, so etcd may be running. `wal` is the folder of its log.
    ///
    /// # Errors
    /// If a file is damaged or cannot be read, or etcd compacts during every attempt.
    pub fn read_running(observer: &dyn Observer, dir: &Path, wal: &Path) -> Result<Self, Error> {
        let deadline = Instant::now() + RUNNING_TIME;
        let mut last_error = None;
        loop {
            let is_last = Instant::now() > deadline;
            match Self::attempt(observer, dir, wal) {
                Ok(Some(found)) => return Ok(found),
                Ok(None) if is_last => {
                    let text = format!(
                        "{} was not checked, because etcd has compacted it during every attempt to \
                         read it: try again",
                        dir.join(DATABASE).display()
                    );
                    return Err(Error::new(Cause::InUse, text));
                }
                Ok(None) => {}
                // The end of the log may be half written, and its old files may be removed.
                Err(error) if is_last || last_error.as_ref() == Some(&error.message) => {
                    return Err(error);
                }
                Err(error) => last_error = Some(error.message),
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Returns `None` if etcd's writes may have torn the read.
    fn attempt(observer: &dyn Observer, dir: &Path, wal: &Path) -> Result<Option<Self>, Error> {
        let path = dir.join(DATABASE);
        let frozen = Frozen::of(Growing(open(&path)?));
        let frozen = frozen.map_err(|what| crate::input::damaged(&path, &what))?;
        let Some(frozen) = frozen.map(Arc::new) else { return Ok(None) };
        let input = Input::Running(Arc::clone(&frozen));
        let found = Self::of(observer, dir, input, &files(wal, "wal")?);
        frozen.is_whole().then_some(found).transpose()
    }

    fn of(
        observer: &dyn Observer,
        dir: &Path,
        input: Input,
        logs: &[PathBuf],
    ) -> Result<Self, Error> {
        let path = dir.join(DATABASE);
        let (snapshot, outline) = Snapshot::read(observer, &path, input, 0)?;
        let mut log = Log::of(&snapshot.file).map_err(|what| damaged(&path, &what))?;
        for file in logs {
            let read = log.read(BufReader::new(open(file)?), Some(file) == logs.last());
            read.map_err(|what| damaged(file, &what))?;
        }
        let snaps = files(&dir.join("member/snap"), "snap")?;
        let stores = snaps.iter().rev().filter_map(|it| OldStore::of(&std::fs::read(it).ok()?));
        let account = log.account(&snapshot.file, &snapshot.scan, stores);
        Ok(Self {
            account: account.map_err(|what| damaged(dir, &what))?,
            keys_hash: snapshot.keys_hash,
            hash: snapshot.hash(),
            demands: snapshot.demands(&outline),
            _file: snapshot.into_file(),
        })
    }
}

/// A folder's files with this extension, oldest first. A missing folder has none.
///
/// # Errors
/// If the folder cannot be read.
pub fn files(folder: &Path, extension: &str) -> Result<Vec<PathBuf>, Error> {
    let listed = folder.read_dir().and_then(|all| all.map(|entry| Ok(entry?.path())).collect());
    let mut all: Vec<PathBuf> = match listed {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|error| Error::file(&folder.to_string_lossy(), &error))?,
    };
    all.retain(|file| file.extension().is_some_and(|it| it == extension));
    all.sort();
    Ok(all)
}

fn open(path: &Path) -> Result<File, Error> {
    File::open(path).map_err(|error| Error::file(&path.to_string_lossy(), &error))
}

fn damaged(path: &Path, what: &str) -> Error {
    let text = format!(
        "{} is not taken over: {what}. Replace this member in etcd first, or restore a snapshot",
        path.display()
    );
    Error::new(Cause::Damaged, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_listed_oldest_first_in_whichever_order_they_were_made() {
        let dir = tempfile::tempdir().unwrap();
        let file = |number: u64| dir.path().join(format!("{number:016x}-{:016x}.wal", 9 * number));
        for number in (0..17).map(|it| it * 7 % 17) {
            File::create(file(number)).unwrap();
            File::create(file(number).with_extension("wal.broken")).unwrap();
        }
        assert_eq!(files(dir.path(), "wal").unwrap(), Vec::from_iter((0..17).map(file)));
        assert!(files(&dir.path().join("missing"), "wal").unwrap().is_empty());
    }
}

//! Reads the data directory of a stopped etcd, without changing it.

use std::fs::File;
use std::io::{self, BufReader};
use std::path::{Path, PathBuf};

use quorate_etcd::file::EtcdFile;
use quorate_etcd::file::log::{Account, Log, OldStore};

use crate::error::{Cause, Error};
use crate::etcd_snapshot::{Input, Snapshot};
use crate::progress_callbacks::Observer;

/// Where a data directory has its database.
pub const DATABASE: &str = "member/snap/db";

/// The files of one member. No etcd can open its database until this is dropped.
pub struct EtcdDirectory {
    /// What the files hold.
    pub account: Account,
    /// The hash of the keys.
    pub keys_hash: u64,
    /// See [`Snapshot::hash`].
    pub hash: u64,
    _locked: EtcdFile<Input>,
}

impl EtcdDirectory {
    /// Reads the database in `dir`, and the log in the files `logs`.
    ///
    /// # Errors
    /// If etcd runs, or a file is damaged or cannot be read.
    pub fn read(observer: &dyn Observer, dir: &Path, logs: &[PathBuf]) -> Result<Self, Error> {
        let path = dir.join(DATABASE);
        let input = Input::of(&path, Some(open(&path)?), io::empty(), dir)?;
        let (snapshot, _) = Snapshot::read(observer, &path, input, 0)?;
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
            _locked: snapshot.into_file(),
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

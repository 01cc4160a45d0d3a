//! `backup save --keep`: a directory of backups that are named after their times.
//!
//! Several clusters may save into one directory, so a file is removed only if it is known to be
//! from the store that has just been saved.
//!
//! ```text
//! 20270131T020000Z.backup                  its head names its store
//! 20270131T020000Z-CLUSTER-STORE.backup    it is encrypted, has etcd's format, or the name was taken
//! ```

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use quorate_protocol::types::{ClusterId, StoreId};
use quorate_state::kv::backup::Head;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::error::Error;
use crate::input::BackupInput;
use crate::old_formats::are_different_stores;
use crate::progress_callbacks::Observer;
use crate::verified_source::read_head;

const TIME: &str = "%Y%m%dT%H%M%SZ";
const EXTENSION: &str = ".backup";

/// One run of `backup save --keep`.
pub struct Rotation<'a> {
    dir: &'a Path,
    keep_ms: u64,
    now: Timestamp,
    earlier: Vec<PathBuf>,
}

/// The store that a backup is from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Origin {
    cluster: ClusterId,
    store: StoreId,
}

impl<'a> Rotation<'a> {
    /// Lists the directory.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn begin(dir: &'a Path, keep_ms: u64) -> Result<Self, Error> {
        let list = || dir.read_dir()?.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>();
        let earlier = list().map_err(|error| failed(dir, &error))?;
        Ok(Self { dir, keep_ms, now: Timestamp::now(), earlier })
    }

    /// Where to save the backup until its store is known. No other run has this name.
    #[must_use]
    pub fn draft(&self) -> PathBuf {
        self.dir.join(format!(".quorate-{}.partial", self.now.as_nanosecond()))
    }

    /// Gives the [draft](Self::draft) its name, which it returns. It replaces no other store's file.
    /// `shows_head` says whether anybody can read the head at the file's start.
    ///
    /// # Errors
    /// If the directory cannot be changed.
    pub fn name_draft(&self, head: &Head, shows_head: bool) -> Result<PathBuf, Error> {
        let (draft, time) = (self.draft(), self.now.strftime(TIME));
        let mut path = self.dir.join(format!("{time}{EXTENSION}"));
        if !shows_head || rename_to_new(&draft, &path).is_err() {
            path.set_file_name(format!("{time}-{:x}-{:x}{EXTENSION}", head.cluster_id, head.store));
            fs::rename(&draft, &path).map_err(|error| failed(&path, &error))?;
        }
        let synced = File::open(self.dir).and_then(|dir| dir.sync_all());
        synced.map(|()| path).map_err(|error| failed(self.dir, &error))
    }

    /// Removes the old backups of the store that was saved to `new`.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub fn remove_old(
        &self,
        observer: &dyn Observer,
        new: &Path,
        head: &Head,
    ) -> Result<(), Error> {
        let own = Origin::of(head);
        let mut kept = Vec::new();
        for path in self.earlier.iter().filter(|path| *path != new) {
            let Some((time, named)) = parse_name(path) else { continue };
            if u64::try_from(self.now.duration_since(time).as_millis()).ok() <= Some(self.keep_ms) {
                continue;
            }
            match named.or_else(|| Origin::read(observer, path)) {
                Some(origin) if origin.is_same(own) => remove(path)?,
                // An empty file is nobody's backup.
                None if path.metadata().is_ok_and(|it| it.is_file() && it.len() == 0) => {
                    remove(path)?;
                }
                _ => kept.push(path),
            }
        }
        if let Some(oldest) = kept.iter().min() {
            observer.note(&format!(
                "--keep leaves the old backups that are from another store, or do not show theirs: \
                 {} in all, such as {}",
                kept.len(),
                oldest.display()
            ));
        }
        Ok(())
    }
}

impl Origin {
    fn of(head: &Head) -> Self {
        Self { cluster: head.cluster_id, store: head.store }
    }

    /// `None` if the file is encrypted, damaged or unreadable.
    fn read(observer: &dyn Observer, path: &Path) -> Option<Self> {
        let identities = Box::new(|| Err(Error::usage("no private key was given")));
        let source = BackupInput { path, identities, to: None, line: None };
        let (head, _) = path.is_file().then(|| read_head(observer, &source, false))?.ok()?;
        Some(Self::of(&head))
    }

    /// Two clusters with the same name and addresses have one id, and differ only in their stores.
    fn is_same(self, other: Self) -> bool {
        self.cluster == other.cluster && !are_different_stores(self.store, other.store)
    }
}

/// The time and the origin in a name. `None` if a rotation does not give such names.
fn parse_name(path: &Path) -> Option<(Timestamp, Option<Origin>)> {
    let stem = path.file_name()?.to_str()?.strip_suffix(EXTENSION)?;
    let number = |text| u64::from_str_radix(text, 16).ok();
    let (time, origin) = match stem.split('-').collect::<Vec<_>>()[..] {
        [time] => (time, None),
        [time, cluster, store] => (
            time,
            Some(Origin { cluster: ClusterId(number(cluster)?), store: StoreId(number(store)?) }),
        ),
        _ => return None,
    };
    let time = Offset::UTC.to_timestamp(DateTime::strptime(TIME, time).ok()?).ok()?;
    Some((time, origin))
}

/// Renames a file unless the name is taken. NFS has no such rename, but has links (rename(2)).
fn rename_to_new(from: &Path, to: &Path) -> io::Result<()> {
    renameat_with(CWD, from, CWD, to, RenameFlags::NOREPLACE)
        .or_else(|_| fs::hard_link(from, to).and_then(|()| fs::remove_file(from)))
}

/// Another run may remove the same file.
fn remove(path: &Path) -> Result<(), Error> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(failed(path, &error)),
        _ => Ok(()),
    }
}

fn failed(path: &Path, error: &io::Error) -> Error {
    Error::file(&path.to_string_lossy(), error)
}

//! `backup save --keep`: a directory of backups that are named after their times.
//!
//! An old file is removed only if the new backup [succeeds](Label::succeeds) it. So several clusters
//! may share a directory, and an emptied store does not remove the backups that have its keys.
//!
//! ```text
//! 20270131T020000Z.backup
//! 20270131T020000Z-STORE-REVISION.backup    the first name was taken
//! ```

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;
use quorate_client::last_copy::Label;
use quorate_state::kv::backup::Head;
use rustix::fs::{CWD, RenameFlags, renameat_with};

use crate::error::Error;
use crate::label::Content;
use crate::progress_callbacks::Observer;

const TIME: &str = "%Y%m%dT%H%M%SZ";
const EXTENSION: &str = ".backup";

/// One run of `backup save --keep`.
pub struct Rotation<'a> {
    dir: &'a Path,
    keep_ms: u64,
    now: Timestamp,
    earlier: Vec<PathBuf>,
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

    /// Gives the [draft](Self::draft) its name, which it returns. It replaces only a backup
    /// of the same store and revision.
    ///
    /// # Errors
    /// If the directory cannot be changed.
    pub fn name_draft(&self, head: &Head) -> Result<PathBuf, Error> {
        let (draft, time) = (self.draft(), self.now.strftime(TIME));
        let mut path = self.dir.join(format!("{time}{EXTENSION}"));
        if rename_to_new(&draft, &path).is_err() {
            path.set_file_name(format!("{time}-{:x}-{:x}{EXTENSION}", head.store, head.revision));
            fs::rename(&draft, &path).map_err(|error| failed(&path, &error))?;
        }
        let synced = File::open(self.dir).and_then(|dir| dir.sync_all());
        synced.map(|()| path).map_err(|error| failed(self.dir, &error))
    }

    /// Removes the old backups that `new` succeeds.
    ///
    /// # Errors
    /// If a file cannot be removed.
    pub fn remove_old(
        &self,
        observer: &dyn Observer,
        new: &Path,
        head: &Head,
    ) -> Result<(), Error> {
        let own = Label::of(head);
        let mut kept = Vec::new();
        for path in self.earlier.iter().filter(|path| *path != new) {
            let Some(time) = time_in_name(path).filter(|_| path.is_file()) else { continue };
            if u64::try_from(self.now.duration_since(time).as_millis()).ok() <= Some(self.keep_ms) {
                continue;
            }
            match Content::of(observer, path) {
                Content::Backup(old) if own.succeeds(old).is_ok() => remove(path)?,
                Content::Nothing => remove(path)?,
                _ => kept.push(path),
            }
        }
        if let Some(oldest) = kept.iter().min() {
            observer.note(&format!(
                "--keep leaves the old backups that may be the last copy of their data: {} in \
                 all, such as {}",
                kept.len(),
                oldest.display()
            ));
        }
        Ok(())
    }
}

/// The time in a name. `None` if a rotation does not give such names.
fn time_in_name(path: &Path) -> Option<Timestamp> {
    let stem = path.file_name()?.to_str()?.strip_suffix(EXTENSION)?;
    let is_number = |text| u64::from_str_radix(text, 16).is_ok();
    let time = match stem.split('-').collect::<Vec<_>>()[..] {
        [time] => time,
        [time, store, revision] if is_number(store) && is_number(revision) => time,
        _ => return None,
    };
    Offset::UTC.to_timestamp(DateTime::strptime(TIME, time).ok()?).ok()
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

//! Reads a backup or a snapshot of etcd: once to verify it, and then again for each data directory.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;

use quorate_core::kv::backup::{Head, Reader};
use quorate_core::kv::{Outline, Record};

use super::etcd::{Input, Snapshot, bytes_bar};
use super::spool::Spool;
use super::{NotCopied, copy_verified, damaged, exact_reader, not_read, open, recognized};
use crate::cli::args::Common;
use crate::cli::shared::output::Failed;

/// A verified backup whose keys can be read again.
pub(crate) struct Verified<'a> {
    pub(crate) head: Head,
    common: &'a Common,
    path: &'a Path,
    contents: Contents,
}

enum Contents {
    /// The file, and a copy of it if it is a pipe.
    Backup(File, Option<Spool>),
    Etcd(Box<Snapshot>),
}

impl<'a> Verified<'a> {
    /// Verifies a backup. A pipe is copied to the file system of `data_dir`, which need not exist.
    pub(crate) fn read(
        common: &'a Common,
        path: &'a Path,
        data_dir: &Path,
        history_bytes: u64,
    ) -> Result<(Self, Outline), Failed> {
        let file = open(path)?;
        let is_file = path != Path::new("-") && file.metadata().is_ok_and(|found| found.is_file());
        let dir = data_dir.ancestors().find(|dir| dir.is_dir()).unwrap_or(Path::new("."));
        let (is_etcds, from) = recognized(path, &file)?;
        if is_etcds {
            let input = Input::of(path, &file, from, dir)?;
            let (snapshot, outline) = Snapshot::read(common, path, input, history_bytes)?;
            let head = snapshot.head(&outline);
            return Ok((
                Self { head, common, path, contents: Contents::Etcd(snapshot.into()) },
                outline,
            ));
        }
        let mut spool = (!is_file).then(|| Spool::new(dir));
        let copied = match &mut spool {
            Some(spool) => copy_verified(common, from, spool),
            None => copy_verified(common, from, io::sink()),
        };
        let (head, outline) = copied.map_err(|error| not_read(path, error))?;
        Ok((Self { head, common, path, contents: Contents::Backup(file, spool) }, outline))
    }

    /// Whether the file's format holds a history.
    pub(crate) fn has_history(&self) -> bool {
        matches!(self.contents, Contents::Etcd(_))
    }

    /// The snapshot, if etcd has written it.
    pub(crate) fn of_etcd(&self) -> Option<&Snapshot> {
        match &self.contents {
            Contents::Etcd(snapshot) if snapshot.file.own.is_none() => Some(snapshot),
            Contents::Etcd(_) | Contents::Backup(..) => None,
        }
    }

    /// Passes the records of all keys to `write`. If the file has changed since it was verified,
    /// this fails, and the caller must discard what was written.
    pub(crate) fn with_keys(&self, write: impl Fill) -> Result<(), Failed> {
        match &self.contents {
            Contents::Backup(file, spool) => {
                let from = rewound(file, spool.as_ref());
                self.keys_of_backup(
                    from.map_err(|error| not_read(self.path, NotCopied::File(error)))?,
                    write,
                )
            }
            Contents::Etcd(snapshot) => self.keys_of_snapshot(snapshot, write),
        }
    }

    fn keys_of_backup(&self, from: impl Read, write: impl Fill) -> Result<(), Failed> {
        let reader = Reader::new(exact_reader(from)).map_err(|what| self.changed(&what))?;
        if reader.head != self.head {
            return Err(self.changed("it is another backup"));
        }
        let mut failure = None;
        let chunks = reader.keys().map_while(|keys| keys.map_err(|what| failure = Some(what)).ok());
        write(&mut chunks.flatten())?;
        failure.map_or(Ok(()), |what| Err(self.changed(&what)))
    }

    fn keys_of_snapshot(&self, snapshot: &Snapshot, write: impl Fill) -> Result<(), Failed> {
        let bar = bytes_bar(self.common, "restoring", snapshot.scan.count());
        let mut failure = None;
        let mut hash = 0_u64;
        let keys = snapshot.file.keys(&snapshot.scan);
        let keys = keys.map_while(|key| key.map_err(|what| failure = Some(what)).ok());
        write(&mut keys.map(|key| {
            bar.inc(1);
            hash = hash.wrapping_add(key.hash());
            key.record()
        }))?;
        let differs = (hash != snapshot.keys_hash).then(|| "it has other keys".to_owned());
        failure.or(differs).map_or(Ok(()), |what| Err(self.changed(&what)))
    }

    fn changed(&self, what: &str) -> Failed {
        damaged(self.path, &format!("on a second reading, {what}"))
    }
}

/// Writes the records of all keys somewhere.
pub(crate) trait Fill:
    FnOnce(&mut dyn Iterator<Item = Record>) -> Result<(), Failed>
{
}

impl<T: FnOnce(&mut dyn Iterator<Item = Record>) -> Result<(), Failed>> Fill for T {}

fn rewound<'a>(mut file: &'a File, spool: Option<&'a Spool>) -> io::Result<Box<dyn Read + 'a>> {
    if let Some(spool) = spool {
        return spool.read();
    }
    file.rewind()?;
    Ok(Box::new(file))
}

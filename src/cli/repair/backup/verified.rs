//! Reads a backup, an archive or a snapshot of etcd: once to verify it, and then again for each data directory.

use std::fs::File;
use std::io::{self, Read, Seek};
use std::path::Path;

use quorate_protocol::types::Membership;
use quorate_state::kv::backup::{Head, Reader};
use quorate_state::kv::{Outline, Record, StateMachine};

use super::etcd::{Input, Snapshot, bytes_bar};
use super::input::{Opened, open};
use super::spool::Spool;
use super::{NotCopied, Source, copy_verified, damaged, exact_reader, not_read};
use crate::cli::args::Common;
use crate::cli::repair::archive;
use crate::cli::shared::output::Failed;

/// A verified backup whose keys can be read again.
pub(crate) struct Verified<'a> {
    pub(crate) head: Head,
    common: &'a Common,
    path: &'a Path,
    contents: Contents,
}

enum Contents {
    Backup(File),
    /// The plain bytes of a backup from a pipe, or of an encrypted one.
    Copy(Spool),
    /// A moment of an archive.
    State(Box<StateMachine>),
    Etcd(Box<Snapshot>),
}

impl<'a> Verified<'a> {
    /// Verifies a backup. A pipe is copied to the file system of `data_dir`, which need not exist.
    pub(crate) fn read(
        common: &'a Common,
        source: &Source<'a>,
        data_dir: &Path,
        history_bytes: u64,
    ) -> Result<(Self, Outline), Failed> {
        let path = source.path;
        let verified = |head, contents| Self { head, common, path, contents };
        if archive::is_archive(path) {
            let (head, state) = archive::replay::read(common, source)?;
            let outline = Outline::of(&state).map_err(|error| damaged(path, &error.to_string()))?;
            return Ok((verified(head, Contents::State(state.into())), outline));
        }
        let Opened { from, file, is_etcds } = open(source)?;
        let dir = data_dir.ancestors().find(|dir| dir.is_dir()).unwrap_or(Path::new("."));
        if is_etcds {
            let input = Input::of(path, file, from, dir)?;
            let (snapshot, outline) = Snapshot::read(common, path, input, history_bytes)?;
            return Ok((
                verified(snapshot.head(&outline), Contents::Etcd(snapshot.into())),
                outline,
            ));
        }
        let mut contents = file.map_or_else(|| Contents::Copy(Spool::new(dir)), Contents::Backup);
        let copied = match &mut contents {
            Contents::Copy(spool) => copy_verified(common, from, spool),
            _ => copy_verified(common, from, io::sink()),
        };
        let (head, outline) = copied.map_err(|error| not_read(path, error))?;
        Ok((verified(head, contents), outline))
    }

    /// The old cluster's members, given the `state` that was read. It is empty if they are unknown.
    pub(crate) fn membership(&self, state: &Outline) -> Membership {
        match &self.contents {
            Contents::Etcd(snapshot) => snapshot.file.membership(),
            _ => state.membership().cloned().unwrap_or_default(),
        }
    }

    /// Whether the file's format holds a history.
    pub(crate) fn has_history(&self) -> bool {
        matches!(self.contents, Contents::Etcd(_))
    }

    /// The snapshot, if it was written by etcd and not by a Quorate node.
    pub(crate) fn of_etcd(&self) -> Option<&Snapshot> {
        match &self.contents {
            Contents::Etcd(snapshot) if snapshot.file.own.is_none() => Some(snapshot),
            _ => None,
        }
    }

    /// Passes the records of all keys to `write`. If the file has changed since it was verified,
    /// this fails, and the caller must discard what was written.
    pub(crate) fn with_keys(&self, write: impl Fill) -> Result<(), Failed> {
        let failed = |error| not_read(self.path, NotCopied::File(error));
        match &self.contents {
            Contents::Backup(file) => self.keys_of_backup(rewound(file).map_err(failed)?, write),
            Contents::Copy(spool) => self.keys_of_backup(spool.read().map_err(failed)?, write),
            Contents::State(state) => write(&mut state.key_records()),
            Contents::Etcd(snapshot) => self.keys_of_snapshot(snapshot, write),
        }
    }

    fn keys_of_backup(&self, from: impl Read, write: impl Fill) -> Result<(), Failed> {
        let reader = Reader::new(exact_reader(from)).map_err(|what| self.changed(&what))?;
        if reader.head != self.head {
            return Err(self.changed("it is a different backup"));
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

fn rewound(mut file: &File) -> io::Result<&File> {
    file.rewind().map(|()| file)
}

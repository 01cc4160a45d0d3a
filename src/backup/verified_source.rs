//! Reads a backup, an archive or a snapshot of etcd: once to verify it, and then again for each data directory.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;

use quorate_client::download::{NotCopied, copy_while, exact_reader};
use quorate_protocol::types::Membership;
use quorate_state::kv::backup::{Head, Reader};
use quorate_state::kv::{Access, Outline, Record, StateMachine};

use crate::archive;
use crate::error::Error;
use crate::etcd_snapshot::{Input, Snapshot};
use crate::input::{BackupInput, Opened, damaged, not_read, open};
use crate::progress_callbacks::Observer;
use crate::spool::Spool;

/// A verified backup whose keys can be read again.
pub struct Verified<'a> {
    /// What the backup says about itself.
    pub head: Head,
    observer: &'a dyn Observer,
    path: &'a Path,
    contents: Contents,
}

enum Contents {
    Backup(File),
    /// The plain bytes of a backup from a pipe, or of an encrypted one.
    Copy(Spool),
    /// A moment of an archive, or what a data directory holds.
    State(Box<StateMachine>),
    Etcd(Box<Snapshot>),
}

impl<'a> Verified<'a> {
    /// Verifies a backup. A pipe is copied to the file system of `data_dir`, which need not exist.
    ///
    /// # Errors
    /// If it cannot be read or decrypted, is damaged, or lacks the requested moment.
    pub fn read(
        observer: &'a dyn Observer,
        source: &BackupInput<'a>,
        data_dir: &Path,
        history_bytes: u64,
    ) -> Result<(Self, Outline), Error> {
        let path = source.path;
        if archive::is_archive(path) {
            let (head, state) = archive::replay::read(observer, source)?;
            return Self::of_state(observer, path, head, state);
        }
        let Opened { from, file, is_etcds } = open(source)?;
        let dir = data_dir.ancestors().find(|dir| dir.is_dir()).unwrap_or(Path::new("."));
        if is_etcds {
            return Self::of_etcds(observer, path, (file, from), dir, history_bytes);
        }
        let mut contents = file.map_or_else(|| Contents::Copy(Spool::new(dir)), Contents::Backup);
        let copied = match &mut contents {
            Contents::Copy(spool) => copy_verified(observer, from, spool),
            _ => copy_verified(observer, from, io::sink()),
        };
        let (head, outline) = copied.map_err(|error| not_read(path, error))?;
        Ok((Self { head, observer, path, contents }, outline))
    }

    /// Like [`Self::read`], and also returns the tokens and users that a restore may bring back. An
    /// archive knows which of them were revoked after the requested moment.
    ///
    /// # Errors
    /// See [`Self::read`].
    pub fn read_to_restore(
        observer: &'a dyn Observer,
        source: &BackupInput<'a>,
        data_dir: &Path,
        history_bytes: u64,
    ) -> Result<(Self, Outline, Access), Error> {
        if archive::is_archive(source.path) {
            let (head, state, access) = archive::replay::read_with_revocations(observer, source)?;
            let (backup, outline) = Self::of_state(observer, source.path, head, state)?;
            return Ok((backup, outline, access));
        }
        let (backup, outline) = Self::read(observer, source, data_dir, history_bytes)?;
        let access = outline.access().clone();
        Ok((backup, outline, access))
    }

    /// Verifies one of etcd's files. Without `file`, the bytes of `from` are copied to `dir`.
    ///
    /// # Errors
    /// If it cannot be read, or is damaged.
    pub fn of_etcds(
        observer: &'a dyn Observer,
        path: &'a Path,
        (file, from): (Option<File>, impl Read),
        dir: &Path,
        history_bytes: u64,
    ) -> Result<(Self, Outline), Error> {
        let input = Input::of(path, file, from, dir)?;
        let (snapshot, outline) = Snapshot::read(observer, path, input, history_bytes)?;
        let head = snapshot.head(&outline);
        Ok((Self { head, observer, path, contents: Contents::Etcd(snapshot.into()) }, outline))
    }

    /// Verifies a state that was read from `path`.
    ///
    /// # Errors
    /// If the state does not match its hash.
    pub fn of_state(
        observer: &'a dyn Observer,
        path: &'a Path,
        head: Head,
        state: StateMachine,
    ) -> Result<(Self, Outline), Error> {
        let outline = Outline::of(&state).map_err(|error| damaged(path, &error.to_string()))?;
        Ok((Self { head, observer, path, contents: Contents::State(state.into()) }, outline))
    }

    /// The old cluster's members, given the `state` that was read. It is empty if they are unknown.
    #[must_use]
    pub fn membership(&self, state: &Outline) -> Membership {
        match &self.contents {
            Contents::Etcd(snapshot) => snapshot.file.membership(),
            _ => state.membership().cloned().unwrap_or_default(),
        }
    }

    /// Whether the file's format holds a history.
    #[must_use]
    pub fn has_history(&self) -> bool {
        matches!(self.contents, Contents::Etcd(_))
    }

    /// The snapshot, if it was written by etcd and not by a Quorate node.
    #[must_use]
    pub fn of_etcd(&self) -> Option<&Snapshot> {
        match &self.contents {
            Contents::Etcd(snapshot) if snapshot.file.own.is_none() => Some(snapshot),
            _ => None,
        }
    }

    /// Passes the records of all keys to `write`. If the file has changed since it was verified,
    /// this fails, and the caller must discard what was written.
    ///
    /// # Errors
    /// If the file has changed or cannot be read, or `write` fails.
    pub fn with_keys<E: From<Error>>(&self, write: impl Fill<E>) -> Result<(), E> {
        let failed = |error| not_read(self.path, NotCopied::File(error));
        match &self.contents {
            Contents::Backup(file) => self.keys_of_backup(rewound(file).map_err(failed)?, write),
            Contents::Copy(spool) => self.keys_of_backup(spool.read().map_err(failed)?, write),
            Contents::State(state) => write(&mut state.key_records()),
            Contents::Etcd(snapshot) => self.keys_of_snapshot(snapshot, write),
        }
    }

    fn keys_of_backup<E: From<Error>>(
        &self,
        from: impl Read,
        write: impl Fill<E>,
    ) -> Result<(), E> {
        let reader = Reader::new(exact_reader(from)).map_err(|what| self.changed(&what))?;
        if reader.head != self.head {
            return Err(self.changed("it is a different backup").into());
        }
        let mut failure = None;
        let chunks = reader.keys().map_while(|keys| keys.map_err(|what| failure = Some(what)).ok());
        write(&mut chunks.flatten())?;
        failure.map_or(Ok(()), |what| Err(self.changed(&what).into()))
    }

    fn keys_of_snapshot<E: From<Error>>(
        &self,
        snapshot: &Snapshot,
        write: impl Fill<E>,
    ) -> Result<(), E> {
        let bar = self.observer.step("restoring", snapshot.scan.count());
        let mut failure = None;
        let mut hash = 0_u64;
        let keys = snapshot.file.keys(&snapshot.scan);
        let keys = keys.map_while(|key| key.map_err(|what| failure = Some(what)).ok());
        write(&mut keys.map(|key| {
            bar.add(1);
            hash = hash.wrapping_add(key.hash());
            key.record()
        }))?;
        let differs = (hash != snapshot.keys_hash).then(|| "it has other keys".to_owned());
        failure.or(differs).map_or(Ok(()), |what| Err(self.changed(&what).into()))
    }

    fn changed(&self, what: &str) -> Error {
        damaged(self.path, &format!("on a second reading, {what}"))
    }
}

/// Writes the records of all keys somewhere.
pub trait Fill<E>: FnOnce(&mut dyn Iterator<Item = Record>) -> Result<(), E> {}

impl<E, T: FnOnce(&mut dyn Iterator<Item = Record>) -> Result<(), E>> Fill<E> for T {}

/// Returns the head of a single file, and whether the file has a checksum. If `verifies`, it reads
/// the whole file.
///
/// # Errors
/// If the file cannot be read or decrypted, or is damaged.
pub fn read_head(
    observer: &dyn Observer,
    source: &BackupInput<'_>,
    verifies: bool,
) -> Result<(Head, bool), Error> {
    let path = source.path;
    let Opened { from, file, is_etcds } = open(source)?;
    // etcd's files have no head, so only reading them shows what they hold.
    if is_etcds {
        let input = Input::of(path, file, from, &std::env::temp_dir())?;
        let (snapshot, outline) = Snapshot::read(observer, path, input, 0)?;
        return Ok((snapshot.head(&outline), snapshot.file.has_checksum));
    }
    let head = match verifies {
        true => copy_verified(observer, from, io::sink()).map_err(|error| not_read(path, error))?.0,
        false => Reader::new(exact_reader(from)).map_err(|what| damaged(path, &what))?.head,
    };
    Ok((head, true))
}

/// Verifies a backup while it copies it, and reports the progress.
///
/// # Errors
/// If the backup is damaged, or cannot be written.
pub fn copy_verified(
    observer: &dyn Observer,
    from: impl Read,
    to: impl Write,
) -> Result<(Head, Outline), NotCopied> {
    copy_while(from, to, |read| {
        let reader = Reader::new(read)?;
        let head = reader.head.clone();
        let mut shown = None;
        let show = |done| shown.get_or_insert_with(|| observer.records(head.records)).set(done);
        let outline = reader.outline(show)?;
        Ok((head, outline))
    })
}

fn rewound(mut file: &File) -> io::Result<&File> {
    file.rewind().map(|()| file)
}

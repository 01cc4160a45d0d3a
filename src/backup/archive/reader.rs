//! Reads an archive's files, and checks that each holds what its name says.

use std::cell::Cell;
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use std::sync::Arc;

use quorate_client::download::exact_reader;
use quorate_core::log_feed::Excerpt;
use quorate_state::kv::StateMachine;
use quorate_state::kv::backup::{self, Head};

use super::catalog::Catalog;
use super::checksum::Checksummed;
use super::file_names::{File, Kind};
use super::manifest::{self, Manifest};
use super::storage::{self, Storage};
use crate::encryption::{Identities, Locked};
use crate::error::{Cause, Error};

/// How many files are downloaded at once.
const AT_ONCE: usize = 32;
/// The most files, and about the most bytes, that are read ahead.
const AHEAD: (usize, u64) = (512, 32 << 20);

/// Why a file was not read.
#[derive(Debug)]
pub(super) enum Unread {
    /// This file is damaged, but other files may be usable.
    Damaged(File, String),
    /// No key decrypts this file, but other files may be usable.
    Locked(File, Error),
    Failed(Error),
}

/// Converts an error of the archive's storage.
pub(super) fn failed(storage: &dyn Storage, error: &io::Error) -> Error {
    let cause = match error.kind() {
        ErrorKind::PermissionDenied => Cause::NotPermitted,
        ErrorKind::InvalidInput | ErrorKind::Unsupported => Cause::UnusableArchive,
        ErrorKind::InvalidData => Cause::Damaged,
        _ => Cause::File,
    };
    Error::new(cause, format!("archive {}: {error}", storage.place()))
}

pub(super) struct Reader {
    pub(super) storage: Arc<dyn Storage>,
    pub(super) identities: Identities,
}

impl Reader {
    /// Opens an archive, and lists its files.
    pub(super) fn open(path: &Path, identities: Identities) -> Result<(Self, Catalog), Error> {
        let reader = Self { storage: storage::open(path)?, identities };
        // Ignore a missing or damaged manifest: reading needs it only to detect an unknown format.
        if let Err(error) = Manifest::read(&*reader.storage)
            && error.kind() != ErrorKind::InvalidData
        {
            return Err(failed(&*reader.storage, &error));
        }
        let catalog = reader.catalog()?;
        if catalog.files.is_empty() {
            let text = format!(
                "{} is not a backup, and has no archived files: an archive has {} and folders \
                 named line-*",
                reader.storage.place(),
                manifest::NAME
            );
            return Err(Error::new(Cause::File, text));
        }
        Ok((reader, catalog))
    }

    pub(super) fn catalog(&self) -> Result<Catalog, Error> {
        storage::catalog(&*self.storage).map_err(|error| failed(&*self.storage, &error))
    }

    /// Passes a file's bytes to `decode`. A failure of the storage does not count as damage to the
    /// file.
    fn read<T>(
        &self,
        file: File,
        decrypts: bool,
        decode: impl FnOnce(&mut dyn Read) -> Result<T, String>,
    ) -> Result<T, Unread> {
        let name = file.name();
        let not_read = |error: io::Error| match error.kind() {
            ErrorKind::NotFound => Unread::Damaged(file, "it is gone".to_owned()),
            kind => Unread::Failed(failed(
                &*self.storage,
                &io::Error::new(kind, format!("{name}: {error}")),
            )),
        };
        let failure = Cell::new(None);
        let mut from = Watched {
            from: self.storage.read(&name, file.bytes).map_err(not_read)?,
            failure: &failure,
        };
        let decoded = match decrypts {
            false => decode(&mut from),
            true => match self.identities.decrypt(from, &name) {
                Ok(mut from) => decode(&mut from),
                Err(Locked::Damaged(what)) => Err(what),
                Err(Locked::NoKey(failed)) => return Err(Unread::Locked(file, failed)),
            },
        };
        decoded.map_err(|what| failure.take().map_or(Unread::Damaged(file, what), not_read))
    }

    pub(super) fn base(&self, file: File) -> Result<(Head, StateMachine), Unread> {
        self.read(file, file.is_encrypted, |from| {
            let reader = backup::Reader::new(exact_reader(from))?;
            let (head, state) = (reader.head.clone(), reader.state(|_| {})?);
            let found = (state.store(), state.applied(), state.revision());
            let is_named = found == (file.timeline.store(), file.last, file.moment.revision);
            is_named.then_some((head, state)).ok_or_else(misnamed)
        })
    }

    pub(super) fn log(&self, file: File) -> Result<Excerpt, Unread> {
        self.read(file, file.is_encrypted, |from| {
            let mut bytes = Vec::new();
            from.read_to_end(&mut bytes).map_err(|error| error.to_string())?;
            let excerpt = Excerpt::decode(&bytes.into()).map_err(|error| error.to_string())?;
            let found = (excerpt.head.store, excerpt.head.after, excerpt.last());
            let is_named = found == (file.timeline.store(), file.after, file.last);
            is_named.then_some(excerpt).ok_or_else(misnamed)
        })
    }

    /// Checks a base or a log without a key, and in little memory. It must have one of the checksums
    /// `sums`, unless it is in clear text and none is known.
    pub(super) fn check(&self, file: File, sums: &[u32]) -> Result<(), Unread> {
        if file.kind == Kind::Log && !file.is_encrypted {
            return self.log(file).map(drop);
        }
        self.read(file, false, |from| {
            if file.is_encrypted || !sums.is_empty() {
                let mut summed = Checksummed::new(io::sink());
                io::copy(from, &mut summed).map_err(|error| error.to_string())?;
                return sums
                    .contains(&summed.sum())
                    .then_some(())
                    .ok_or("its checksum is wrong".into());
            }
            let reader = backup::Reader::new(exact_reader(from))?;
            if (reader.head.position.index, reader.head.revision)
                != (file.last, file.moment.revision)
            {
                return Err(misnamed());
            }
            reader.keys().try_for_each(|keys| keys.map(drop))
        })
    }
}

/// Calls `read` for several files at once, and returns the results in order.
pub(super) fn in_parallel<T: Send>(
    mut files: &[File],
    read: impl Fn(File) -> T + Sync,
) -> impl Iterator<Item = (File, T)> {
    let batches = std::iter::from_fn(move || {
        let mut bytes = 0;
        let has_room = |file: &&File| {
            bytes += file.bytes;
            bytes - file.bytes < AHEAD.1
        };
        let count = files.iter().take(AHEAD.0).take_while(has_room).count();
        files.split_off(..count).filter(|batch| !batch.is_empty())
    });
    batches.flat_map(move |batch| {
        let read_all = |files: &[File]| files.iter().map(|it| (*it, read(*it))).collect::<Vec<_>>();
        std::thread::scope(|scope| {
            let parts = batch.chunks(batch.len().div_ceil(AT_ONCE));
            let threads: Vec<_> = parts.map(|part| scope.spawn(|| read_all(part))).collect();
            let results =
                threads.into_iter().map(|it| it.join().expect("a panic ends the process"));
            results.flatten().collect::<Vec<_>>()
        })
    })
}

fn misnamed() -> String {
    "it does not hold what its name says".to_owned()
}

/// Saves a reader's original error, because the decoders turn it into text.
struct Watched<'a> {
    from: Box<dyn Read + 'a>,
    failure: &'a Cell<Option<io::Error>>,
}

impl Read for Watched<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.from.read(buffer).map_err(|error| {
            let kind = error.kind();
            self.failure.set(Some(error));
            kind.into()
        })
    }
}

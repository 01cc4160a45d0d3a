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
use super::label::{self, Label};
use super::names::File;
use super::storage::{self, Storage};
use crate::encryption::{Identities, Locked};
use crate::error::{Cause, Error};

/// How many logs are downloaded at once.
const AT_ONCE: usize = 8;

/// Why a file was not read.
#[derive(Debug)]
pub(super) enum Unread {
    /// This file is damaged, but other files may be usable.
    Damaged(File, String),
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
        // Ignore a missing or damaged label: reading needs it only to detect an unknown format.
        if let Err(error) = Label::read(&*reader.storage)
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
                label::NAME
            );
            return Err(Error::new(Cause::File, text));
        }
        Ok((reader, catalog))
    }

    pub(super) fn catalog(&self) -> Result<Catalog, Error> {
        storage::catalog(&*self.storage).map_err(|error| failed(&*self.storage, &error))
    }

    /// Passes a file's decrypted bytes to `decode`. A failure of the storage does not count as
    /// damage to the file.
    fn read<T>(
        &self,
        file: File,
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
        let decoded = match file.is_encrypted {
            false => decode(&mut from),
            true => match self.identities.decrypt(from, &name) {
                Ok(mut from) => decode(&mut from),
                Err(Locked::Damaged(what)) => Err(what),
                Err(Locked::NoKey(failed)) => return Err(Unread::Failed(failed)),
            },
        };
        decoded.map_err(|what| failure.take().map_or(Unread::Damaged(file, what), not_read))
    }

    pub(super) fn base(&self, file: File) -> Result<(Head, StateMachine), Unread> {
        self.read(file, |from| {
            let reader = backup::Reader::new(exact_reader(from))?;
            let (head, state) = (reader.head.clone(), reader.state(|_| {})?);
            let found = (state.store(), state.applied(), state.revision());
            let is_named = found == (file.line.store(), file.last, file.moment.revision);
            is_named.then_some((head, state)).ok_or_else(misnamed)
        })
    }

    fn log(&self, file: File) -> Result<Excerpt, Unread> {
        self.read(file, |from| {
            let mut bytes = Vec::new();
            from.read_to_end(&mut bytes).map_err(|error| error.to_string())?;
            let excerpt = Excerpt::decode(&bytes.into())?;
            let found = (excerpt.head.store, excerpt.head.after, excerpt.last());
            let is_named = found == (file.line.store(), file.after, file.last);
            is_named.then_some(excerpt).ok_or_else(misnamed)
        })
    }

    /// Reads logs in order, several at once.
    pub(super) fn logs(
        &self,
        files: &[File],
    ) -> impl Iterator<Item = (File, Result<Excerpt, Unread>)> {
        files.chunks(AT_ONCE).flat_map(move |files| {
            std::thread::scope(|scope| {
                let reading: Vec<_> =
                    files.iter().map(|it| scope.spawn(|| (*it, self.log(*it)))).collect();
                reading
                    .into_iter()
                    .map(|it| it.join().expect("a panic ends the process"))
                    .collect::<Vec<_>>()
            })
        })
    }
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

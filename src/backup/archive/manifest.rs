//! The file `archive.json`, which names an archive's format, its cluster and how long it is kept.

use std::io::{self, ErrorKind};
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::storage::{Listed, Storage, read_whole, write_whole};

pub(super) const NAME: &str = "archive.json";
/// The format that this version writes, and the only one that it reads.
const FORMAT: u64 = 1;
/// How far back an archive reaches if no archiver was told: a week.
const KEEP_MS: u64 = 7 * 86_400_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Manifest {
    format: u64,
    pub(super) cluster: String,
    /// The archive's identity: a random number, which stays when its cluster is restored or renamed.
    pub(super) id: u64,
    /// The last `--keep`, so that a start without that option removes no more than the one before.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) keep_ms: Option<u64>,
}

impl Manifest {
    /// How far back the archive reaches.
    pub(super) fn keep(&self) -> Duration {
        Duration::from_millis(self.keep_ms.unwrap_or(KEEP_MS))
    }

    /// Fails with `InvalidData` if the manifest is damaged, and with `Unsupported` for another
    /// format.
    pub(super) fn read(storage: &dyn Storage) -> io::Result<Option<Self>> {
        let Some(Listed { bytes, .. }) = storage.list(NAME)?.into_iter().find(|it| it.name == NAME)
        else {
            return Ok(None);
        };
        let damaged = |_| {
            let text = format!("{NAME} is damaged: remove it, and start the archiver again");
            io::Error::new(ErrorKind::InvalidData, text)
        };
        let manifest: serde_json::Value =
            serde_json::from_slice(&read_whole(storage, NAME, bytes)?).map_err(damaged)?;
        if let Some(format) = manifest["format"].as_u64().filter(|format| *format != FORMAT) {
            let text = format!("it has format {format}, but this version reads {FORMAT}");
            return Err(io::Error::new(ErrorKind::Unsupported, text));
        }
        serde_json::from_value(manifest).map(Some).map_err(damaged)
    }

    /// Creates the manifest, with a known number or a new one. Of two archivers, the first wins.
    pub(super) fn create(
        storage: &dyn Storage,
        cluster: &str,
        known: Option<u64>,
        keep_ms: Option<u64>,
    ) -> io::Result<Self> {
        // Keep 53 bits, so that JavaScript holds the number exactly.
        let id = getrandom::u64().map_err(|error| io::Error::other(error.to_string()))? >> 11;
        let manifest =
            Self { format: FORMAT, cluster: cluster.to_owned(), id: known.unwrap_or(id), keep_ms };
        write_whole(storage, NAME, &serde_json::to_vec(&manifest)?)?;
        let found = Self::read(storage)?.ok_or_else(gone)?;
        known.map_or(Ok(()), |id| found.require(id)).map(|()| found)
    }

    /// Fails unless the destination still holds this manifest's archive.
    pub(super) fn confirm(&self, storage: &dyn Storage) -> io::Result<()> {
        // This spares the listing, which costs far more than a download in S3.
        let own = serde_json::to_vec(self)?;
        if read_whole(storage, NAME, own.len() as u64).is_ok_and(|found| found == own) {
            return Ok(());
        }
        Self::read(storage)?.ok_or_else(gone)?.require(self.id)
    }

    fn require(&self, id: u64) -> io::Result<()> {
        if self.id == id { Ok(()) } else { Err(io::Error::other(FOREIGN)) }
    }
}

/// Why an archiver refuses a destination whose manifest has changed its number.
pub(super) const FOREIGN: &str = "another archive has taken the place of this cluster's: mount the \
    right disk again. To use that archive instead, stop the archiver, run `quorate backup forget`, \
    and start it with --new-line";

/// The error of an archiver whose manifest has disappeared.
pub(super) fn gone() -> io::Error {
    io::Error::other(format!(
        "{NAME} is gone: mount its disk again, or restart the archiver with --new-line"
    ))
}

//! The file `last-heard`, with a node's [`Notes`]. It may be lost or damaged: no data depends on it.

use std::io;
use std::path::Path;

use quorate_actors::background::housekeeping::Notes;
use quorate_actors::runtime::clock::unix_ms;
use quorate_core::health::Archives;
use quorate_state::kv::backup::KnownArchive;

const NAME: &str = "last-heard";

pub(crate) fn load(dir: &Path) -> Notes {
    serde_json::from_slice(&std::fs::read(dir.join(NAME)).unwrap_or_default()).unwrap_or_default()
}

pub(crate) fn save(dir: &Path, notes: &Notes) -> io::Result<()> {
    let new = dir.join(NAME).with_extension("new");
    quorate_store::permissions::write(&new, &serde_json::to_vec(notes)?)?;
    std::fs::rename(&new, dir.join(NAME))
}

/// The archives that a stopped node knew.
#[must_use]
pub fn known_archives(dir: &Path) -> Vec<KnownArchive> {
    load(dir).archives.listed()
}

/// Makes a restored node raise the alarm unless these archives go on.
///
/// # Errors
/// If the file cannot be written.
pub fn expect_archives(dir: &Path, listed: &[KnownArchive]) -> io::Result<()> {
    let mut notes = Notes::default();
    notes.archives = Archives::expecting(listed, unix_ms());
    if listed.is_empty() { Ok(()) } else { save(dir, &notes) }
}

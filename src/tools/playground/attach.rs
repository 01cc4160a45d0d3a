//! Connects a node to a playground. Files in the playground's directory list the proxies that cut
//! and delay peer traffic, and the disk faults to inject.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use quorate_actors::lifecycle::Start;
use quorate_protocol::types::NodeId;
use quorate_store::fault_injection::{FaultyLog, FaultySpace, Trouble};

use crate::Error;

/// The file with the addresses to dial: one `ID HOST:PORT` line for each peer.
#[must_use]
pub(super) fn dial_file(folder: &Path, id: u64) -> PathBuf {
    folder.join(format!("n{id}.dial"))
}

/// The file that names the disk fault to inject.
#[must_use]
pub(super) fn disk_file(folder: &Path, id: u64) -> PathBuf {
    folder.join(format!("n{id}.disk"))
}

/// Makes a node use the playground's proxies and disk faults.
///
/// # Errors
/// If the file with the proxies cannot be read.
pub fn attach_to_playground(start: Start, folder: &Path) -> Result<Start, Error> {
    let id = start.settings.id.0;
    let file = dial_file(folder, id);
    let text = std::fs::read_to_string(&file)
        .map_err(|error| Error::file(&file.display().to_string(), &error))?;
    let dial: BTreeMap<NodeId, String> = text
        .lines()
        .filter_map(|line| line.split_once(' '))
        .filter_map(|(id, address)| Some((NodeId(id.parse().ok()?), address.to_owned())))
        .collect();
    let trouble = Trouble(disk_file(folder, id));
    let Start { mut settings, log_store, disk, .. } = start;
    settings.dial = dial;
    settings.playground = Some(folder.to_owned());
    let log_store = Box::new(FaultyLog { log: log_store, trouble: trouble.clone() });
    let disk = Box::new(FaultySpace { space: disk, trouble });
    Ok(Start { settings, log_store, disk, ..start })
}

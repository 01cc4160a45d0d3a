//! Reads files back, and remembers the results until a file changes.
//!
//! An archiver has no private key. It compares a base with its `.sum`, and an encrypted log
//! with the checksum that it had when this process wrote it. It cannot rely on other encrypted logs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use quorate_protocol::types::Index;
use quorate_sync::Mutex;

use super::super::catalog::Catalog;
use super::super::file_names::{File, Kind};
use super::super::reader::{Reader, Unread};
use super::{Archiver, Host};
use crate::encryption::Identities;
use crate::error::Error;

/// A file that seems unchanged is read again after this time, because a disk can fail silently.
const LIFETIME: Duration = Duration::from_secs(86_400);

pub(super) struct ReadBacks {
    reader: Reader,
    host: Arc<dyn Host>,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    /// The checksums of the attempts to write each log. One that has failed may be stored too.
    written: BTreeMap<File, Vec<u32>>,
    /// Whether each file was sound, and when.
    read: BTreeMap<File, (bool, Duration)>,
}

impl ReadBacks {
    pub(super) fn new(Archiver { storage, host, .. }: &Archiver) -> Self {
        let reader = Reader { storage: Arc::clone(storage), identities: Identities::default() };
        Self { reader, host: Arc::clone(host), known: Mutex::default() }
    }

    pub(super) fn note_written(&self, log: File, sum: u32) {
        self.known.lock().written.entry(log).or_default().push(sum);
    }

    fn sums(&self, catalog: &Catalog, file: File) -> Vec<u32> {
        if file.kind == Kind::Base {
            return catalog.sums_of(file);
        }
        let named = File { bytes: 0, stamp: 0, ..file };
        self.known.lock().written.get(&named).cloned().unwrap_or_default()
    }

    /// Whether a file was sound; `None` if it has not been read.
    pub(super) fn verdict(&self, file: File) -> Option<bool> {
        self.known.lock().read.get(&file).map(|(is_sound, _)| *is_sound)
    }

    /// Whether a file can be checked, and is not known to be damaged.
    pub(super) fn may_be_sound(&self, catalog: &Catalog, file: File) -> bool {
        self.verdict(file) != Some(false)
            && !(file.is_encrypted && self.sums(catalog, file).is_empty())
    }

    pub(super) fn is_due(&self, file: File) -> bool {
        let now = self.host.now();
        self.known.lock().read.get(&file).is_none_or(|(_, at)| now >= *at + LIFETIME)
    }

    /// Returns whether the file is sound.
    pub(super) fn read(&self, catalog: &Catalog, file: File) -> Result<bool, Error> {
        let is_sound = match self.reader.check(file, &self.sums(catalog, file)) {
            Ok(()) => true,
            Err(Unread::Damaged(_, what)) => {
                self.host.warn(&format!("{} is damaged: {what}", file.name()));
                false
            }
            Err(Unread::Locked(_, failed) | Unread::Failed(failed)) => return Err(failed),
        };
        let now = self.host.now();
        self.known.lock().read.insert(file, (is_sound, now));
        Ok(is_sound)
    }

    /// Forgets the sound files that end before an index.
    pub(super) fn forget_before(&self, index: Index) {
        let mut known = self.known.lock();
        known.written.retain(|file, _| file.last >= index);
        known.read.retain(|file, (is_sound, _)| file.last >= index || !*is_sound);
    }
}

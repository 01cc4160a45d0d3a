//! Keeps the earlier values in a file, so that the memory of a rollback does not depend on them.

use std::fs::File;
use std::os::unix::fs::FileExt;

use quorate_client::EventKind;
use quorate_state::kv::PastChange;

use crate::rollback::plan::Version;
use crate::rollback::plan_file::not_saved;
use crate::{Cause, Error};

/// A [`Version`] whose value is in the file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Saved {
    offset: u64,
    length: usize,
    lease: u64,
    created: u64,
}

pub(super) struct SavedValues {
    file: File,
    /// For messages.
    name: String,
    length: u64,
}

impl SavedValues {
    pub(super) fn new(file: File, name: String) -> Self {
        Self { file, name, length: 0 }
    }

    /// Saves what a change has replaced. `None` if it has created its key.
    pub(super) fn save_previous(&mut self, change: &PastChange) -> Result<Option<Saved>, Error> {
        if change.is_new {
            return Ok(None);
        }
        let Some(previous) = &change.previous else {
            let what = if change.kind == EventKind::Put { "replaced" } else { "deleted" };
            let text = format!(
                "the value that revision {} has {what} is unknown. Nothing was written",
                change.revision
            );
            return Err(Error::new(Cause::Refused, text));
        };
        let offset = self.length;
        let written = self.file.write_all_at(&previous.value, offset);
        written.map_err(|error| not_saved(&self.name, &error))?;
        let length = previous.value.len();
        self.length += length as u64;
        Ok(Some(Saved { offset, length, lease: previous.lease, created: previous.create_revision }))
    }

    pub(super) fn read(&self, saved: Saved) -> Result<Version, Error> {
        let mut value = vec![0; saved.length];
        let read = self.file.read_exact_at(&mut value, saved.offset);
        read.map_err(|error| Error::file(&self.name, &error))?;
        Ok(Version { value: value.into(), lease: saved.lease, created: saved.created })
    }
}

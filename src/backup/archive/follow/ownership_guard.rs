//! Keeps an archiver from changing an archive that is not its own.
//!
//! A wrong mount or a changed bucket can put another archive at the destination at any time. So the
//! manifest is read again right before each change. No storage can make the two one step: a swap
//! just between them lets that one change through.

use std::io::{self, Read, Write};
use std::sync::Arc;

use super::super::manifest::Manifest;
use super::super::storage::{Listed, Storage, Upload};

/// A storage that refuses every change while it does not hold the archive of `manifest`.
pub(super) struct Guarded {
    pub(super) storage: Arc<dyn Storage>,
    pub(super) manifest: Manifest,
}

impl Guarded {
    pub(super) fn confirm(&self) -> io::Result<()> {
        self.manifest.confirm(&*self.storage)
    }
}

impl Storage for Guarded {
    fn place(&self) -> &str {
        self.storage.place()
    }

    fn list_after(&self, prefix: &str, after: &str) -> io::Result<Vec<Listed>> {
        self.storage.list_after(prefix, after)
    }

    fn read(&self, name: &str, bytes: u64) -> io::Result<Box<dyn Read + '_>> {
        self.storage.read(name, bytes)
    }

    fn begin(&self, name: &str) -> io::Result<Box<dyn Upload + '_>> {
        self.confirm()?;
        Ok(Box::new(GuardedUpload { upload: self.storage.begin(name)?, guard: self }))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.confirm()?;
        self.storage.remove(name)
    }

    fn tidy(&self) -> io::Result<()> {
        self.confirm()?;
        self.storage.tidy()
    }
}

/// Writing a base can take hours, so the manifest is read again at its end.
struct GuardedUpload<'a> {
    upload: Box<dyn Upload + 'a>,
    guard: &'a Guarded,
}

impl Write for GuardedUpload<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.upload.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.upload.flush()
    }
}

impl Upload for GuardedUpload<'_> {
    fn finish(self: Box<Self>) -> io::Result<()> {
        self.guard.confirm()?;
        self.upload.finish()
    }
}

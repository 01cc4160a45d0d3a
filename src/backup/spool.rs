//! Holds a backup that comes from a pipe or goes to one, so that it is verified before it is used.

use std::fs::{File, Permissions};
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::Path;

/// Bytes that can be read more than once. They are kept in a private file without a name, which
/// disappears no matter how the process ends. What the disk does not accept is kept in memory.
pub struct Spool {
    file: Option<File>,
    file_bytes: u64,
    rest: Vec<u8>,
}

impl Spool {
    /// Creates an empty spool on the file system of `dir`.
    #[must_use]
    pub fn new(dir: &Path) -> Self {
        // `tempfile` leaves the mode to the umask.
        let restrict = |file: &File| drop(file.set_permissions(Permissions::from_mode(0o600)));
        Self {
            file: tempfile::tempfile_in(dir).inspect(restrict).ok(),
            file_bytes: 0,
            rest: Vec::new(),
        }
    }

    pub(crate) fn size(&self) -> u64 {
        self.file_bytes + self.rest.len() as u64
    }

    /// Fills `buffer` with the bytes at `offset`.
    pub(crate) fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let in_file = usize::try_from(self.file_bytes.saturating_sub(offset)).unwrap_or(usize::MAX);
        let (first, second) = buffer.split_at_mut(in_file.min(buffer.len()));
        self.file.iter().try_for_each(|file| file.read_exact_at(first, offset))?;
        let skipped = usize::try_from(offset.saturating_sub(self.file_bytes)).unwrap_or(usize::MAX);
        self.rest.get(skipped..).unwrap_or_default().read_exact(second)
    }

    /// Reads everything from the start. Nothing may be written afterwards.
    ///
    /// # Errors
    /// Any I/O error.
    pub fn read(&self) -> io::Result<Box<dyn Read + Send + '_>> {
        let Some(mut file) = self.file.as_ref() else { return Ok(Box::new(&self.rest[..])) };
        file.rewind()?;
        Ok(Box::new(file.take(self.file_bytes).chain(&self.rest[..])))
    }
}

impl Write for Spool {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let file = self.file.as_mut().filter(|_| self.rest.is_empty());
        if file.is_some_and(|file| file.write_all(bytes).is_ok()) {
            self.file_bytes += bytes.len() as u64;
        } else {
            self.rest.extend_from_slice(bytes);
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

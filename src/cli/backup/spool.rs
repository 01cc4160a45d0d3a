//! Holds a backup that comes from a pipe or goes to one, so that it is verified before it is used.

use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::path::Path;

/// Bytes that can be read more than once. They are kept in a private file without a name, which
/// disappears however the process ends. What the disk does not accept is kept in memory.
pub(super) struct Spool {
    file: Option<File>,
    file_bytes: u64,
    rest: Vec<u8>,
}

impl Spool {
    /// Creates an empty spool on the file system of `dir`.
    pub(super) fn new(dir: &Path) -> Self {
        Self { file: tempfile::tempfile_in(dir).ok(), file_bytes: 0, rest: Vec::new() }
    }

    /// Reads everything from the start. Nothing may be written afterwards.
    pub(super) fn read(&self) -> io::Result<Box<dyn Read + '_>> {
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

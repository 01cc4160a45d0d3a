//! The file system interface that the log uses. The real implementation is in `src/store` of the
//! `quorate` package. [`memory`] is an in-memory one that injects faults.

use std::io;

pub mod memory;

/// A directory tree of one node. Paths are relative, with `/` between names.
///
/// Durability is explicit, as on POSIX: written bytes survive a loss of power only after
/// [`File::sync`] of the file, and a created, renamed or removed name only after
/// [`Fs::sync_dir`] of its directory.
pub trait Fs: Send + Sync {
    /// Opens a file for reading and writing. A missing file is created if `create` is true.
    ///
    /// # Errors
    /// Any I/O error; `NotFound` if the file is missing and `create` is false.
    fn open(&self, path: &str, create: bool) -> io::Result<Box<dyn File>>;

    /// The names of the files in a directory, sorted. A directory that is absent has none.
    ///
    /// # Errors
    /// Any I/O error.
    fn list(&self, dir: &str) -> io::Result<Vec<String>>;

    /// Renames a file, replacing `to` if it exists.
    ///
    /// # Errors
    /// Any I/O error.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file.
    ///
    /// # Errors
    /// Any I/O error.
    fn remove(&self, path: &str) -> io::Result<()>;

    /// Creates a directory and its parents, unless they exist.
    ///
    /// # Errors
    /// Any I/O error.
    fn create_dir(&self, dir: &str) -> io::Result<()>;

    /// Makes the names in a directory durable.
    ///
    /// # Errors
    /// Any I/O error.
    fn sync_dir(&self, dir: &str) -> io::Result<()>;
}

/// An open file. It has no cursor: every read and write takes an offset.
pub trait File: Send {
    /// Reads up to `buffer.len()` bytes; fewer only at the end of the file.
    ///
    /// # Errors
    /// Any I/O error.
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize>;

    /// Writes all of `bytes`, extending the file if needed.
    ///
    /// # Errors
    /// Any I/O error. It is then unknown how much was written.
    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes the written bytes and the file's size durable, like `fdatasync`.
    ///
    /// # Errors
    /// Any I/O error. The caller must not retry.
    fn sync(&mut self) -> io::Result<()>;

    /// The file's length in bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn len(&self) -> io::Result<u64>;

    /// Whether the file is empty.
    ///
    /// # Errors
    /// Any I/O error.
    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// Cuts or extends (with zeros) the file to `len` bytes.
    ///
    /// # Errors
    /// Any I/O error.
    fn set_len(&mut self, len: u64) -> io::Result<()>;
}

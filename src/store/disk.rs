//! The real [`Fs`], backed by a directory on disk. Unix only.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File as StdFile, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use quorate_core::fs::{File, Fs};
use quorate_sync::{Mutex, MutexGuard};

use crate::inodes::with_reserve;
use crate::open_file_check::{Inode, inode};

/// A directory tree. Files are made readable by their owner only.
#[derive(Debug)]
pub struct Disk {
    pub(crate) root: PathBuf,
    is_writable: bool,
    /// The segments that were opened or listed, and that this `Disk` has not removed or renamed
    /// since.
    known: Mutex<BTreeMap<String, Inode>>,
}

impl Disk {
    /// Uses an existing directory as the root.
    #[must_use]
    pub fn new(root: &Path) -> Self {
        Self { root: root.to_owned(), is_writable: true, known: Mutex::default() }
    }

    /// Like [`new`](Self::new), but opens files only for reading.
    pub(crate) fn read_only(root: &Path) -> Self {
        Self { is_writable: false, ..Self::new(root) }
    }

    /// The paths of the log's segments.
    pub(crate) fn segments(&self) -> Vec<PathBuf> {
        self.known().keys().map(|name| self.root.join(name)).collect()
    }

    /// A segment that somebody else has removed or replaced.
    pub(crate) fn missing_segment(&self) -> Option<PathBuf> {
        let segments = self.known().clone();
        let is_gone = |(name, known): &(String, Inode)| {
            inode(&self.root.join(name)).ok() != Some(*known)
                && self.known().get(name) == Some(known)
        };
        segments.into_iter().find(is_gone).map(|(name, _)| self.root.join(name))
    }

    /// Records a segment's inode, unless one is already recorded for that name.
    fn note(&self, name: &str) {
        if name.ends_with(".wal")
            && let Ok(found) = inode(&self.root.join(name))
        {
            self.known().entry(name.to_owned()).or_insert(found);
        }
    }

    fn known(&self) -> MutexGuard<'_, BTreeMap<String, Inode>> {
        self.known.lock()
    }
}

impl Fs for Disk {
    fn open(&self, path: &str, create: bool) -> io::Result<Box<dyn File>> {
        let mut options = OpenOptions::new();
        options.read(true).write(self.is_writable).create(create).truncate(false).mode(0o600);
        let full_path = self.root.join(path);
        let file = with_reserve(&full_path, || options.open(&full_path))?;
        self.note(path);
        Ok(Box::new(DiskFile(file)))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let entries = match std::fs::read_dir(self.root.join(dir)) {
            Ok(entries) => entries,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(vec![]),
            Err(error) => return Err(error),
        };
        let mut names = Vec::new();
        for entry in entries {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        names.iter().for_each(|name| self.note(&format!("{dir}/{name}")));
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.known().retain(|name, _| name != from && name != to);
        std::fs::rename(self.root.join(from), self.root.join(to))?;
        self.note(to);
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.known().remove(path);
        std::fs::remove_file(self.root.join(path))
    }

    fn create_dir(&self, dir: &str) -> io::Result<()> {
        make_dir(&self.root.join(dir))
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        StdFile::open(self.root.join(dir))?.sync_all()
    }
}

/// Creates a directory in an existing parent. Syncs the parent to make the name durable (fsync(2)).
pub(super) fn make_dir(path: &Path) -> io::Result<()> {
    with_reserve(path, || DirBuilder::new().recursive(true).mode(0o700).create(path))?;
    path.parent().map_or(Ok(()), |parent| StdFile::open(parent)?.sync_all())
}

struct DiskFile(StdFile);

impl File for DiskFile {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        let mut done = 0;
        while let Some(rest) = buffer.get_mut(done..)
            && !rest.is_empty()
        {
            match self.0.read_at(rest, offset + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, offset)
    }

    fn sync(&mut self) -> io::Result<()> {
        self.0.sync_data()
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn set_len(&mut self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }
}

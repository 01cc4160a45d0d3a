//! An archive in a directory. A file is written under a temporary name, synced, and then renamed.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufReader, ErrorKind, Read, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use tempfile::{Builder, NamedTempFile};

use super::{Listed, Storage, Upload};
use crate::error::Error;

const PARTIAL: &str = ".quorate-archive-";

pub(super) struct Directory {
    root: PathBuf,
    place: String,
}

impl Directory {
    pub(super) fn at(path: &Path) -> Result<Self, Error> {
        let root = std::path::absolute(path).ok().filter(|_| path != Path::new("-"));
        let root = root.filter(|root| root.is_dir() || !root.exists()).ok_or_else(|| {
            Error::usage(format!("{} is not a directory, nor s3://BUCKET/PATH", path.display()))
        })?;
        Ok(Self { place: root.display().to_string(), root })
    }
}

/// The names in a directory, which may be missing.
fn names_in(dir: &Path) -> io::Result<Vec<String>> {
    let Some(entries) = unless_missing(fs::read_dir(dir))? else { return Ok(Vec::new()) };
    entries.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect()
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            Ok(None)
        }
        result => result.map(Some),
    }
}

/// The stamp is the time of the last change, which no program can set back (inode(7)).
fn listed(name: String, found: &fs::Metadata) -> Listed {
    let stamp = ((found.ctime() << 30) + found.ctime_nsec()).cast_unsigned();
    Listed { name, bytes: found.len(), stamp }
}

fn sync_name(path: &Path) -> io::Result<()> {
    path.parent().map_or(Ok(()), |dir| File::open(dir)?.sync_all())
}

/// Only the owner may read an archive.
fn create_dir(dir: &Path) -> io::Result<()> {
    if dir.is_dir() {
        return Ok(());
    }
    DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
    sync_name(dir)
}

impl Storage for Directory {
    fn place(&self) -> &str {
        &self.place
    }

    fn list_after(&self, prefix: &str, after: &str) -> io::Result<Vec<Listed>> {
        let first = prefix.split('/').next().unwrap_or_default();
        let mut names = Vec::new();
        for outer in names_in(&self.root)?.into_iter().filter(|name| name.starts_with(first)) {
            let inner = names_in(&self.root.join(&outer))?;
            names.extend(inner.iter().map(|inner| format!("{outer}/{inner}")));
            names.push(outer);
        }
        let mut files = Vec::new();
        for name in names.into_iter().filter(|name| name.starts_with(prefix) && **name > *after) {
            let found = unless_missing(fs::metadata(self.root.join(&name)))?;
            files.extend(found.filter(fs::Metadata::is_file).map(|found| listed(name, &found)));
        }
        Ok(files)
    }

    fn read(&self, name: &str, _: u64) -> io::Result<Box<dyn Read + '_>> {
        Ok(Box::new(BufReader::new(File::open(self.root.join(name))?)))
    }

    fn begin(&self, name: &str) -> io::Result<Box<dyn Upload + '_>> {
        let target = self.root.join(name);
        target.parent().map_or(Ok(()), create_dir)?;
        let file = Builder::new().prefix(PARTIAL).tempfile_in(&self.root)?;
        // The lock shows that the writer is still running. Without locks, `tidy` removes nothing.
        let _ = file.as_file().try_lock();
        Ok(Box::new(Partial { file, target }))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let path = self.root.join(name);
        unless_missing(fs::remove_file(&path))?;
        // This succeeds only for a timeline without files.
        let _ = path.parent().map(fs::remove_dir);
        Ok(())
    }

    fn tidy(&self) -> io::Result<()> {
        for name in names_in(&self.root)?.iter().filter(|name| name.starts_with(PARTIAL)) {
            let path = self.root.join(name);
            let file = unless_missing(File::options().write(true).open(&path))?;
            if file.is_some_and(|it| it.try_lock().is_ok()) {
                unless_missing(fs::remove_file(path))?;
            }
        }
        Ok(())
    }
}

struct Partial {
    file: NamedTempFile,
    target: PathBuf,
}

impl Write for Partial {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.as_file_mut().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Upload for Partial {
    fn finish(self: Box<Self>) -> io::Result<()> {
        self.file.as_file().sync_all()?;
        match self.file.persist_noclobber(&self.target) {
            Err(refused) if refused.error.kind() != ErrorKind::AlreadyExists => Err(refused.error),
            Ok(_) | Err(_) => sync_name(&self.target),
        }
    }
}

//! A temporary copy of a directory for inspection. sled modifies its files whenever it opens them.
//! The files of large values are only read, so the copy has links to them.

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use tempfile::{Builder, TempDir};

use crate::cli::shared::unfinished::Unfinished;

const VALUES: &str = "values";

/// A copy that is removed when it is dropped.
#[derive(Debug)]
pub(crate) struct Copied {
    dir: TempDir,
    _unfinished: Unfinished,
}

impl Copied {
    /// Copies the subdirectory `name` of `data_dir` to a temporary directory next to `data_dir`. If
    /// that location is full or read-only, as is common for a mount point, the copy goes inside
    /// `data_dir`, or else into the system's temporary directory.
    ///
    /// # Errors
    /// `StorageFull` if the copy does not fit, or any other I/O error.
    pub(crate) fn of(data_dir: &Path, name: &str) -> io::Result<Self> {
        let data_dir = data_dir.canonicalize()?;
        let beside = data_dir.parent().ok_or_else(|| io::ErrorKind::NotFound.into());
        beside
            .and_then(|beside| Self::made_in(beside, &data_dir, name))
            .or_else(|_| Self::made_in(&data_dir, &data_dir, name))
            .or_else(|_| Self::made_in(&std::env::temp_dir(), &data_dir, name).map_err(with_advice))
    }

    fn made_in(place: &Path, data_dir: &Path, name: &str) -> io::Result<Self> {
        let from = data_dir.join(name);
        let needed = bytes(&from)?;
        let mut prefix = data_dir.file_name().unwrap_or_default().to_owned();
        prefix.push(".looked-at-");
        let make = || {
            let mut builder = Builder::new();
            builder.prefix(&prefix).permissions(Permissions::from_mode(0o700)).tempdir_in(place)
        };
        let (dir, _unfinished) = Unfinished::make(make)?;
        let copied = Self { dir, _unfinished };
        let disk = rustix::fs::statvfs(copied.path())?;
        if needed > disk.f_bavail.saturating_mul(disk.f_frsize) {
            let text = format!("a copy of its {} MiB does not fit on the disk", needed >> 20);
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
        copy(&from, &copied.path().join(name))?;
        Ok(copied)
    }

    /// The temporary directory that contains the copied subdirectory.
    #[must_use]
    pub(crate) fn path(&self) -> &Path {
        self.dir.path()
    }
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
fn with_advice(error: io::Error) -> io::Error {
    io::Error::new(
        error.kind(),
        format!("{error} (set TMPDIR to a directory with room for a copy)"),
    )
}

fn bytes(dir: &Path) -> io::Result<u64> {
    if dir.ends_with(VALUES) {
        return Ok(0);
    }
    let mut sum = 0;
    for entry in std::fs::read_dir(dir)? {
        let entry = entry?;
        let path = entry.path();
        let found = entry.metadata()?;
        sum += if found.is_dir() { bytes(&path)? } else { found.len() };
    }
    Ok(sum)
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    std::fs::create_dir(to)?;
    for entry in std::fs::read_dir(from)? {
        let entry = entry?;
        let path = entry.path();
        let name = entry.file_name();
        if path.is_dir() {
            copy(&path, &to.join(name))?;
        } else if from.ends_with(VALUES) {
            symlink(&path, to.join(name))?;
        } else {
            std::fs::copy(&path, to.join(&name))?;
            std::fs::set_permissions(to.join(name), Permissions::from_mode(0o600))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_whole_and_goes_away() {
        let dir = tempfile::tempdir().unwrap();
        let data = dir.path().join("n1");
        std::fs::create_dir_all(data.join("state/inner")).unwrap();
        std::fs::write(data.join("state/inner/file"), "bytes").unwrap();
        let copied = Copied::of(&data, "state").unwrap();
        let read = std::fs::read(copied.path().join("state/inner/file")).unwrap();
        assert_eq!((read, bytes(copied.path()).unwrap()), (b"bytes".to_vec(), 5));
        drop(copied);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}

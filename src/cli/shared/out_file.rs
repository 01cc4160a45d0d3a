//! Writes a command's output file atomically, if the target allows it.
//!
//! ```text
//! a regular file, or none yet: write a temporary file next to it, sync it, and rename it
//! a symbolic link:             do the same for the link's target, and keep the link
//! `-`, a FIFO or a device:     write directly, since these cannot be replaced
//! ```

use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use quorate_tools::files::dir;
use tempfile::{Builder, NamedTempFile};

use crate::cli::shared::file_modes;
use crate::cli::shared::signal_cleanup::RemoveOnSignal;

/// The most symbolic links that Linux follows in one path (path_resolution(7)).
const LINKS: usize = 40;

/// An output file. If it is dropped before [`OutFile::finish`], an existing file stays unchanged.
#[derive(Debug)]
pub(crate) enum OutFile {
    /// Standard output, or an existing target that is not a regular file.
    Direct { file: File, is_stdout: bool },
    /// A temporary file next to the target. The fields are dropped in this order.
    Beside { file: NamedTempFile, _unfinished: RemoveOnSignal, target: PathBuf, json: bool },
}

impl OutFile {
    /// Opens the output, for its owner alone. Opening a FIFO blocks until it has a reader. `json`
    /// chooses the form of a warning.
    ///
    /// # Errors
    /// If the file cannot be opened or created.
    pub(crate) fn open(path: &Path, json: bool) -> io::Result<Self> {
        let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        if path == Path::new("-") {
            return Ok(Self::stdout(stdout, json));
        }
        match std::fs::metadata(path) {
            // `/dev/stdout` may be redirected to a file, whose earlier content must be kept.
            Ok(found) if is_same(&found, &stdout.metadata()?) => Ok(Self::stdout(stdout, json)),
            Ok(found) if !found.is_file() => {
                let file = File::options().write(true).open(path)?;
                Ok(Self::Direct { file, is_stdout: false })
            }
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            Ok(_) | Err(_) => Self::beside(resolve_links(path)?, json),
        }
    }

    fn stdout(file: File, json: bool) -> Self {
        file_modes::restrict_or_warn(&file, "standard output", json);
        Self::Direct { file, is_stdout: true }
    }

    fn beside(target: PathBuf, json: bool) -> io::Result<Self> {
        // The random name avoids collisions with other runs and with the user's files. The mode is
        // 600, because the store's data is private.
        let make =
            || Builder::new().prefix(".quorate-").suffix(".partial").tempfile_in(dir(&target));
        let (file, unfinished) = RemoveOnSignal::make(make)?;
        Ok(Self::Beside { file, _unfinished: unfinished, target, json })
    }

    /// Whether this is standard output, in which case nothing else may be printed there.
    pub(crate) fn is_stdout(&self) -> bool {
        matches!(self, Self::Direct { is_stdout: true, .. })
    }

    /// Whether [`OutFile::finish`] will replace a file that exists.
    pub(crate) fn replaces_a_file(&self) -> bool {
        matches!(self, Self::Beside { target, .. } if target.exists())
    }

    /// Empties the temporary file and returns it; `None` if the output is written directly.
    ///
    /// # Errors
    /// If the file cannot be emptied.
    pub(crate) fn emptied(&mut self) -> io::Result<Option<&mut File>> {
        let Self::Beside { file, .. } = self else { return Ok(None) };
        file.as_file().set_len(0)?;
        file.rewind()?;
        Ok(Some(file.as_file_mut()))
    }

    /// Syncs the file and renames it to its target.
    ///
    /// # Errors
    /// If the sync or the rename fails. The old file is only replaced once the new one is durable.
    pub(crate) fn finish(self) -> io::Result<()> {
        let (file, target, json) = match self {
            Self::Direct { file, .. } => return sync_if_stored(&file),
            Self::Beside { file, target, json, .. } => (file, target, json),
        };
        file_modes::keep_owner(file.as_file(), &target);
        file.as_file().sync_all()?;
        match file.persist(&target) {
            Ok(_) => File::open(dir(&target))?.sync_all(),
            // A file that is a mount point, as in a container, cannot be replaced (rename(2)).
            Err(refused) if refused.error.kind() == ErrorKind::ResourceBusy => {
                write_over(refused.file.reopen()?, &target, json)
            }
            Err(refused) => Err(refused.error),
        }
    }
}

impl Write for OutFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Direct { file, .. } => file.write(bytes),
            Self::Beside { file, .. } => file.as_file_mut().write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn is_same(one: &Metadata, other: &Metadata) -> bool {
    (one.dev(), one.ino()) == (other.dev(), other.ino())
}

/// Follows symbolic links to the final path, which need not exist yet.
fn resolve_links(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..LINKS {
        match std::fs::read_link(&path) {
            Ok(next) => path = dir(&path).join(next),
            // The path is not a link, or does not exist.
            Err(_) => return Ok(path),
        }
    }
    Err(io::Error::other("too many symbolic links"))
}

/// Syncs a file, ignoring the EINVAL that pipes and terminals return (fsync(2)).
fn sync_if_stored(file: &File) -> io::Result<()> {
    match file.sync_all() {
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

/// Copies a file over `target`. The part beyond the old end is written first, so that a full disk
/// leaves the old content as it was.
fn write_over(mut from: File, target: &Path, json: bool) -> io::Result<()> {
    let mut file = File::options().write(true).open(target)?;
    file_modes::restrict_or_warn(&file, &target.to_string_lossy(), json);
    let old_bytes = file.seek(SeekFrom::End(0))?;
    from.seek(SeekFrom::Start(old_bytes))?;
    if let Err(error) = io::copy(&mut from, &mut file).and_then(|_| file.sync_all()) {
        return file.set_len(old_bytes).and(Err(error));
    }
    from.rewind()?;
    file.rewind()?;
    io::copy(&mut (&from).take(old_bytes), &mut file)?;
    file.set_len(from.metadata()?.len())?;
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_file_that_cannot_be_replaced_becomes_private() {
        let target = NamedTempFile::new().unwrap();
        target.as_file().set_permissions(PermissionsExt::from_mode(0o644)).unwrap();
        write_over(tempfile::tempfile().unwrap(), target.path(), false).unwrap();
        assert_eq!(target.path().metadata().unwrap().mode() & 0o777, 0o600);
    }

    #[test]
    fn a_file_that_cannot_be_replaced_gets_longer_and_shorter_content() {
        let [source, target] = [(); 2].map(|()| NamedTempFile::new().unwrap());
        for text in ["first", "a longer one", "short"] {
            std::fs::write(&source, text).unwrap();
            write_over(source.reopen().unwrap(), target.path(), false).unwrap();
            assert_eq!(std::fs::read_to_string(&target).unwrap(), text);
        }
    }

    #[test]
    fn a_copy_that_fails_leaves_a_file_that_cannot_be_replaced_as_it_was() {
        let [source, target] = [(); 2].map(|()| NamedTempFile::new().unwrap());
        std::fs::write(&source, "a longer one").unwrap();
        std::fs::write(&target, "first").unwrap();
        let unreadable = File::options().write(true).open(&source).unwrap();
        assert!(write_over(unreadable, target.path(), false).is_err());
        assert_eq!(std::fs::read_to_string(&target).unwrap(), "first");
    }
}

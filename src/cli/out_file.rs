//! A file that a command writes where the user says: whole or not at all.
//!
//! ```text
//! a regular file, or none yet   a new file beside it, which gets its name once it is durable
//! a symbolic link               the same where it leads, and the link stays
//! `-`, a FIFO, a device         written to directly: there is nothing to put in its place
//! ```

use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use tempfile::{Builder, NamedTempFile};

use crate::unfinished::Unfinished;

/// As many links in a row as Linux follows (path_resolution(7)).
const LINKS: usize = 40;

/// A file to write. Dropped before [`OutFile::finish`], it leaves what was there.
#[derive(Debug)]
pub(super) enum OutFile {
    /// What exists and is no regular file, or standard output.
    Direct { file: File, is_stdout: bool },
    /// A new file beside its target. The fields are dropped in this order.
    Beside { file: NamedTempFile, _unfinished: Unfinished, target: PathBuf },
}

impl OutFile {
    /// Opens it. A FIFO waits for its reader.
    ///
    /// # Errors
    /// The operating system's.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        if path == Path::new("-") {
            return Ok(Self::Direct { file: stdout, is_stdout: true });
        }
        match std::fs::metadata(path) {
            // `/dev/stdout`, also where that is a file: what was written to it before stays.
            Ok(found) if is_same(&found, &stdout.metadata()?) => {
                Ok(Self::Direct { file: stdout, is_stdout: true })
            }
            Ok(found) if !found.is_file() => {
                let file = File::options().write(true).open(path)?;
                Ok(Self::Direct { file, is_stdout: false })
            }
            Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
            Ok(_) | Err(_) => Self::beside(resolve_links(path)?),
        }
    }

    fn beside(target: PathBuf) -> io::Result<Self> {
        // A name of its own: two at once do not meet, and no file of the user's is called so. Its
        // mode is 600: what is in the store is nobody else's business.
        let make =
            || Builder::new().prefix(".quorate-").suffix(".partial").tempfile_in(dir(&target));
        let (file, unfinished) = Unfinished::make(make)?;
        Ok(Self::Beside { file, _unfinished: unfinished, target })
    }

    /// Whether it is standard output, which then bears nothing else.
    pub(super) fn is_stdout(&self) -> bool {
        matches!(self, Self::Direct { is_stdout: true, .. })
    }

    /// Makes it durable and gives it its name.
    ///
    /// # Errors
    /// The operating system's; what was there is there then.
    pub(super) fn finish(self) -> io::Result<()> {
        let (file, target) = match self {
            Self::Direct { file, .. } => return sync_if_stored(&file),
            Self::Beside { file, target, .. } => (file, target),
        };
        file.as_file().sync_all()?;
        match file.persist(&target) {
            Ok(_) => File::open(dir(&target))?.sync_all(),
            // A file that is a mount point, as in a container, cannot be replaced (rename(2)).
            Err(refused) if refused.error.kind() == ErrorKind::ResourceBusy => {
                write_over(refused.file.reopen()?, &target)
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

fn dir(path: &Path) -> &Path {
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// Where symbolic links lead, also to what is not there yet.
fn resolve_links(path: &Path) -> io::Result<PathBuf> {
    let mut path = path.to_owned();
    for _ in 0..LINKS {
        match std::fs::read_link(&path) {
            Ok(next) => path = dir(&path).join(next),
            // It is no link, or nothing.
            Err(_) => return Ok(path),
        }
    }
    Err(io::Error::other("too many symbolic links"))
}

/// Pipes and terminals keep nothing that could be made durable: EINVAL (fsync(2)).
fn sync_if_stored(file: &File) -> io::Result<()> {
    match file.sync_all() {
        Err(error) if error.kind() == ErrorKind::InvalidInput => Ok(()),
        synced => synced,
    }
}

fn write_over(mut from: File, target: &Path) -> io::Result<()> {
    let mut file = File::options().write(true).truncate(true).open(target)?;
    io::copy(&mut from, &mut file)?;
    file.sync_all()
}

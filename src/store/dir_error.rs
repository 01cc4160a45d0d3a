//! Why a data directory cannot be used, with messages for the operator.

use std::io::{self, Error, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_core::start::{Cause, Holder, Refusal};

/// Why a data directory cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process is using the directory.
    #[error("{}", Refusal::in_use(path, holder))]
    InUse {
        /// The directory.
        path: String,
        /// The other process.
        holder: Holder,
    },
    /// A rule of [the start](quorate_core::start) forbids it.
    #[error("{0}")]
    Refused(Refusal),
    /// The target directory of a restore is not empty.
    #[error(
        "data directory {path} is not empty: a backup is restored into new directories only. Nothing \
         was changed. To replace its store, stop the node and move the directory aside"
    )]
    NotEmpty {
        /// The directory.
        path: String,
    },
    /// The path of a directory to read leads to something else.
    #[error("{path} is not a node's data directory: {why}")]
    WrongPath {
        /// The path.
        path: String,
        /// What is there instead, and what to do.
        why: String,
    },
    /// The directory's contents are inconsistent.
    #[error("{}", Refusal::damaged(path, what))]
    Damaged {
        /// The directory.
        path: String,
        /// What is wrong.
        what: String,
    },
    /// An I/O operation failed.
    #[error("disk error: cannot {action} {path}: {error}")]
    Io {
        /// The operation.
        action: &'static str,
        /// The file or directory.
        path: String,
        /// The operating system's error.
        error: io::Error,
    },
}

impl DataDirError {
    /// Whether the process lacked descriptors or memory, which says nothing about the directory.
    #[must_use]
    pub fn is_shortage(&self) -> bool {
        use rustix::io::Errno;
        let Self::Io { error, .. } = self else { return false };
        matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
    }

    /// The exit code for this error.
    #[must_use]
    pub fn exit_code(&self) -> i32 {
        match self {
            DataDirError::InUse { .. } => 73,
            DataDirError::Refused(refusal) => match refusal.cause {
                Cause::InUse => 73,
                Cause::InterruptedRestore
                | Cause::Fenced
                | Cause::EtcdsFiles
                | Cause::Foreign
                | Cause::Newer => 65,
                Cause::DamagedIdentity | Cause::DamagedLog => 76,
                Cause::Unreadable => 74,
                Cause::OtherEngine | Cause::OtherCluster => 78,
            },
            DataDirError::NotEmpty { .. } | DataDirError::WrongPath { .. } => 65,
            DataDirError::Damaged { .. } => 76,
            DataDirError::Io { .. } => 74,
        }
    }
}

pub(super) fn failed(action: &'static str, path: &Path, error: io::Error) -> DataDirError {
    let error = explained(path, error);
    DataDirError::Io { action, path: path.display().to_string(), error }
}

/// Adds detail to an error: both user ids if access was denied to another user's path, or a note if
/// the inodes have run out.
fn explained(path: &Path, error: Error) -> Error {
    if error.kind() == ErrorKind::StorageFull {
        return Error::new(error.kind(), super::inodes::describe(path, &error));
    }
    let user = rustix::process::geteuid().as_raw();
    let visible = path.ancestors().find_map(|part| Some((part, part.metadata().ok()?.uid())));
    match visible {
        Some((part, owner)) if error.kind() == ErrorKind::PermissionDenied && owner != user => {
            let text = format!(
                "{error}. {} belongs to user {owner}, and this process runs as user {user}: run \
                 it as the owner, or give it the data directory with chown -R",
                part.display()
            );
            Error::new(error.kind(), text)
        }
        _ => error,
    }
}

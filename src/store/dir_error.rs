//! Why a data directory cannot be used, with messages for the operator.

use std::io::{self, Error, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use quorate_state::levels::LEVEL;

/// Why a data directory cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum DataDirError {
    /// Another process is using the directory.
    #[error(
        "data directory {path} is in use by process {holder}: a node is already running on it. \
         Stop that process, or give this node a `data_dir` of its own"
    )]
    InUse {
        /// The directory.
        path: String,
        /// The other process's id, if known.
        holder: String,
    },
    /// The directory belongs to another node or cluster.
    #[error(
        "data directory {path} belongs to node {node} of cluster \"{cluster}\", not to {wanted}: \
         check `data_dir` in the configuration, or --id"
    )]
    Foreign {
        /// The directory.
        path: String,
        /// The node that owns it.
        node: u64,
        /// The owner's cluster.
        cluster: String,
        /// The node and cluster that tried to open it.
        wanted: String,
    },
    /// A restore into the directory was interrupted.
    #[error(
        "data directory {path} is incomplete: a restore was interrupted. Run the same restore \
         again, or remove {leftover} to start without the backup's data"
    )]
    Restoring {
        /// The directory.
        path: String,
        /// The files that the restore left.
        leftover: String,
    },
    /// The target directory of a restore is not empty.
    #[error(
        "data directory {path} is not empty: a backup is restored into new directories only. Nothing \
         was changed"
    )]
    NotEmpty {
        /// The directory.
        path: String,
    },
    /// The directory was written by a newer version.
    #[error(
        "data directory {path} has format {format}, but this version reads {LEVEL}: run the newer \
         version"
    )]
    Newer {
        /// The directory.
        path: String,
        /// Its format.
        format: u64,
    },
    /// The directory's contents are inconsistent.
    #[error(
        "data directory {path} is damaged: {what}. Keep the directory. If the other nodes have a \
         leader, replace the node. Otherwise try quorate recover"
    )]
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
            DataDirError::Foreign { .. }
            | DataDirError::Newer { .. }
            | DataDirError::Restoring { .. }
            | DataDirError::NotEmpty { .. } => 65,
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

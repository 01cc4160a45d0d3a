//! Why work on a backup or an archive failed.

use std::io;

/// A failure, with a message for the operator.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The kind of failure.
    pub cause: Cause,
    /// What happened, and what to do.
    pub message: String,
}

impl Error {
    pub(crate) fn new(cause: Cause, message: impl Into<String>) -> Self {
        Self { cause, message: message.into() }
    }

    /// An argument cannot be used.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::new(Cause::Usage, message)
    }

    /// A file cannot be read or written.
    #[must_use]
    pub fn file(path: &str, error: &io::Error) -> Self {
        Self::new(Cause::File, format!("cannot read or write {path}: {error}"))
    }

    /// A text file cannot be read. If it is not text, that is the caller's mistake.
    #[must_use]
    pub fn text_file(path: &str, error: &io::Error) -> Self {
        if error.kind() == io::ErrorKind::InvalidData {
            return Self::usage(format!("{path}: {error}"));
        }
        Self::file(path, error)
    }
}

/// The kinds of [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// An argument cannot be used.
    Usage,
    /// A file cannot be read or written.
    File,
    /// A running etcd holds the file.
    InUse,
    /// The data is damaged or incomplete.
    Damaged,
    /// A private key is missing, or the storage denies access.
    NotPermitted,
    /// The archive has another format, or its storage rejects the requests.
    UnusableArchive,
    /// AWS's variables or files cannot be used.
    S3Settings,
    /// The archive belongs to another cluster or store.
    WrongCluster,
    /// The archive does not have the requested moment.
    NotCovered,
    /// The requested moment could be in several timelines of the archive.
    SeveralLines,
    /// The archive is encrypted, and the archiver has no key.
    WouldBeClear,
    /// The leaders' clocks disagree about the requested time.
    ClocksDiffer,
}

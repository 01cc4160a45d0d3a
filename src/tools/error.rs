//! Why a tool failed.

use std::io;

/// A failure, with a message for the operator.
#[derive(Debug, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    /// The kind of failure.
    pub cause: Cause,
    /// What happened, what it means for the data, and what to do.
    pub message: String,
}

impl Error {
    pub(crate) fn new(cause: Cause, message: impl Into<String>) -> Self {
        Self { cause, message: message.into() }
    }

    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(Cause::Usage, message)
    }

    pub(crate) fn file(path: &str, error: &io::Error) -> Self {
        Self::new(Cause::File, format!("cannot read or write {path}: {error}"))
    }

    pub(crate) fn text_file(path: &str, error: &io::Error) -> Self {
        quorate_backup::Error::text_file(path, error).into()
    }
}

/// The kinds of [`Error`].
#[derive(Debug)]
pub enum Cause {
    /// A request has failed. The command line words this error itself, and ignores the message.
    Client(Box<quorate_client::Error>),
    /// A node cannot start.
    Node(Box<quorate_node::Error>),
    /// A backup cannot be read.
    Backup(quorate_backup::Cause),
    /// A data directory cannot be opened. A node would exit with this code.
    DataDir(i32),
    /// An option cannot be used.
    Usage,
    /// The configuration or one of etcd's flags is refused.
    Config,
    /// A file cannot be read or written.
    File,
    /// The disk of a data directory has failed, or is too full.
    Disk,
    /// The data is damaged.
    Damaged,
    /// The data directory does not fit the node or its cluster.
    WrongDataDir,
    /// The cluster is not the expected one.
    WrongCluster,
    /// Too few nodes answer.
    Unreachable,
    /// A login or a permission is missing.
    NotPermitted,
    /// A cluster has refused a request, or cannot take part in a migration.
    Refused,
    /// etcd's data exceeds a limit.
    TooLarge,
    /// An internal error.
    Internal,
    /// The copy does not have all keys yet.
    NotCopied,
    /// The copy differs from etcd, or etcd's members differ.
    Different,
    /// etcd was written during or after the switch.
    SourceWritten,
    /// etcd has found damage in its own data.
    SourceDamaged,
    /// Another migration has taken over.
    Replaced,
    /// The switch was interrupted.
    Interrupted,
    /// The switch has taken too long.
    Timeout,
    /// The copy may or may not be open for writes.
    UnknownOutcome,
    /// The directory has nothing to recover.
    NoState,
    /// Another node has a longer log to recover from.
    ShorterLog,
    /// The benchmark to compare with had other settings.
    DifferentRun,
    /// The benchmark's watchers did not get all events.
    MissingEvents,
    /// The playground's script has a wrong command.
    Script,
    /// The playground finds too few free ports.
    NoFreePorts,
    /// The playground cannot start a process.
    Spawn,
    /// A node of the playground has exited at its start.
    NodeExited,
    /// The playground's nodes have elected no leader.
    NoLeader,
    /// The playground has found a lost or doubled write, or a stale read.
    Inconsistent,
}

impl From<quorate_client::Error> for Error {
    fn from(error: quorate_client::Error) -> Self {
        Self { message: error.to_string(), cause: Cause::Client(error.into()) }
    }
}

impl From<quorate_node::Error> for Error {
    fn from(error: quorate_node::Error) -> Self {
        Self { message: error.to_string(), cause: Cause::Node(error.into()) }
    }
}

impl From<quorate_backup::Error> for Error {
    fn from(error: quorate_backup::Error) -> Self {
        Self::new(Cause::Backup(error.cause), error.message)
    }
}

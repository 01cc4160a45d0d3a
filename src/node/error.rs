//! Why a node did not start, is not ready, or has ended.

use std::io;
use std::path::Path;

use quorate_actors::runtime::fatal::{Halted, exit};
use quorate_config::ConfigErrors;
use quorate_core::start::{Cause, Refusal};
use quorate_net::secrets::redact;
use quorate_server::run::NodeError;
use quorate_store::data_dir::DataDirError;

/// Why a node did not start, or is not ready. Its text names the cause and what to do.
#[derive(Clone, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    kind: ErrorKind,
    code: &'static str,
    message: String,
}

/// The kinds of [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The configuration, a certificate or an address cannot be used.
    Config,
    /// Another socket is listening on one of the node's addresses.
    AddressInUse,
    /// Another node is using the data directory, in this process or another.
    DataInUse,
    /// The data directory belongs to another node or cluster, or to a newer version.
    WrongData,
    /// The data is damaged.
    Damaged,
    /// A file cannot be read or written.
    Disk,
    /// No member of the cluster to join has answered.
    Unreachable,
    /// The node runs, but did not become ready in time.
    NotReady,
    /// The node has ended. [`Node::ended`](crate::Node::ended) returns the reason.
    Ended,
    /// The system refused a thread or a socket, or Quorate has a bug.
    Internal,
}

/// Why a node ended. It can be started again in the same process, once the cause is gone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Ended {
    /// The program stopped it.
    #[error("the node was stopped")]
    Stopped,
    /// It was removed from its cluster.
    #[error("the node was removed from its cluster")]
    Removed,
    /// Its cluster refuses its data directory, for example because that was wiped.
    #[error("{0}")]
    Refused(String),
    /// Its disk failed or is full.
    #[error("{0}")]
    Disk(String),
    /// One of its threads panicked, or could not be started.
    #[error("{0}")]
    Broken(String),
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, code: &'static str, message: impl AsRef<str>) -> Self {
        Self { kind, code, message: redact(message.as_ref()) }
    }

    pub(crate) fn config(message: impl AsRef<str>) -> Self {
        Self::new(ErrorKind::Config, "config", message)
    }

    pub(crate) fn file(path: &Path, error: &io::Error) -> Self {
        let text = format!("cannot read or write {}: {error}", path.display());
        Self::new(ErrorKind::Disk, "file", text)
    }

    /// What kind of error this is.
    #[must_use]
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The word that the command line prints as the error's `code`.
    #[doc(hidden)]
    #[must_use]
    pub fn code(&self) -> &'static str {
        self.code
    }
}

/// Shows the text unescaped, because `main` and `unwrap` print an error in this form.
impl std::fmt::Debug for Error {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{:?}: {}", self.kind, self.message)
    }
}

#[doc(hidden)]
impl From<ConfigErrors> for Error {
    fn from(errors: ConfigErrors) -> Self {
        Self::config(errors.to_string().replace("--set ", "Config::set "))
    }
}

#[doc(hidden)]
impl From<DataDirError> for Error {
    fn from(error: DataDirError) -> Self {
        let kind = match error {
            DataDirError::Refused(refusal) => return refusal.into(),
            DataDirError::InUse { .. } => ErrorKind::DataInUse,
            DataDirError::NotEmpty { .. } | DataDirError::WrongPath { .. } => ErrorKind::WrongData,
            DataDirError::Damaged { .. } => ErrorKind::Damaged,
            DataDirError::Io { .. } => ErrorKind::Disk,
        };
        Self::new(kind, "data_directory", error.to_string())
    }
}

#[doc(hidden)]
impl From<Refusal> for Error {
    fn from(Refusal { cause, message }: Refusal) -> Self {
        let (kind, code) = match cause {
            Cause::InUse => (ErrorKind::DataInUse, "data_directory"),
            Cause::InterruptedRestore
            | Cause::Fenced
            | Cause::EtcdsFiles
            | Cause::Foreign
            | Cause::Newer => (ErrorKind::WrongData, "data_directory"),
            Cause::DamagedIdentity => (ErrorKind::Damaged, "data_directory"),
            Cause::DamagedLog => {
                return Self::new(
                    ErrorKind::Damaged,
                    "damaged",
                    format!("damaged data: {message}"),
                );
            }
            Cause::Unreadable => (ErrorKind::Disk, "disk"),
            Cause::OtherEngine => (ErrorKind::Config, "config"),
            Cause::OtherCluster => (ErrorKind::Config, "wrong_cluster"),
        };
        Self::new(kind, code, message)
    }
}

#[doc(hidden)]
impl From<NodeError> for Error {
    fn from(error: NodeError) -> Self {
        match &error {
            NodeError::Bind { what, address, error }
                if error.kind() == io::ErrorKind::AddrInUse =>
            {
                let text = format!(
                    "{address} ({what}) is taken by another process. Is this node running already? \
                     `ss -ltnp` shows which process is listening"
                );
                Self::new(ErrorKind::AddressInUse, "address_in_use", text)
            }
            NodeError::Bind { .. } => Self::new(ErrorKind::Config, "address", error.to_string()),
            NodeError::Server(_) => Self::new(ErrorKind::Internal, "server", error.to_string()),
        }
    }
}

impl Ended {
    pub(crate) fn of(Halted { code, why }: &Halted) -> Self {
        let why = redact(why);
        match *code {
            exit::REMOVED => Self::Removed,
            exit::WRONG_DATA_DIRECTORY => Self::Refused(why),
            exit::DISK => Self::Disk(why),
            _ => Self::Broken(why),
        }
    }

    /// The error for a node that ended before it had started.
    pub(crate) fn start_error(&self) -> Error {
        let kind = match self {
            Self::Disk(_) => ErrorKind::Disk,
            Self::Removed | Self::Refused(_) => ErrorKind::WrongData,
            Self::Stopped | Self::Broken(_) => ErrorKind::Internal,
        };
        Error::new(kind, "ended", self.to_string())
    }

    /// The error for a caller that needed the node to run.
    pub(crate) fn error(&self) -> Error {
        Error::new(ErrorKind::Ended, "ended", format!("the node has ended: {self}"))
    }
}

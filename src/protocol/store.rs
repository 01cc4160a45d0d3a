//! A node's disk: its errors, its free space, and its records of the other members.

use std::collections::BTreeMap;
use std::{fmt, io};

use crate::types::{Index, NodeId, StoreId};

/// Why the log could not be read or written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreError {
    /// An I/O operation failed.
    Io {
        /// The operation: `open`, `write`, `sync`, ...
        action: &'static str,
        /// The file.
        path: String,
        /// The operating system's error message.
        error: String,
        /// The disk has no free space or no free inode (`ENOSPC`).
        full: bool,
    },
    /// Data before the log's tail differs from what was written.
    Damaged {
        /// The file.
        path: String,
        /// The byte offset of the damage; 0 if unknown.
        offset: u64,
        /// A description of the damage.
        what: String,
    },
    /// The files belong to another node, cluster or incarnation, or have an unsupported format.
    Foreign {
        /// The file.
        path: String,
        /// The owner or format that was found, and the one that was expected.
        what: String,
    },
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoreError::Io { action, path, error, .. } => {
                write!(f, "cannot {action} {path}: {error}")
            }
            StoreError::Damaged { path, offset: 0, what } => write!(f, "{path} is damaged: {what}"),
            StoreError::Damaged { path, offset, what } => {
                write!(f, "{path} is damaged at byte {offset}: {what}")
            }
            StoreError::Foreign { path, what } => write!(f, "{path} does not belong here: {what}"),
        }
    }
}

impl std::error::Error for StoreError {}

/// The outcome of one step of a checkpoint's scrub.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Scrubbed {
    /// The pass goes on.
    Part,
    /// The pass has ended, and the whole database is intact.
    All,
    /// The pass has ended without a result.
    Nothing,
    /// The database is damaged, and the next checkpoint replaces it.
    Damage(String),
}

/// How many files a file system can hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inodes {
    /// How many more files can be created.
    pub free: u64,
    /// The total number of inodes, used and free.
    pub total: u64,
}

/// Measures the space left for a node's data.
pub trait FreeSpace: fmt::Debug + Send + Sync {
    /// The bytes that can still be written.
    ///
    /// # Errors
    /// If the operating system cannot report them.
    fn free_bytes(&self) -> io::Result<u64>;

    /// Reserves space so that the node can start on a full disk. Does nothing if the reserve exists
    /// already, or would need more than `spare` bytes.
    fn keep_reserve(&self, _spare: u64) {}

    /// The inodes, or `None` if the file system does not count them or cannot be asked.
    fn inodes(&self) -> Option<Inodes> {
        None
    }

    /// Reserves inodes for the time when there are none left, unless that needs more than `spare`.
    fn keep_inodes(&self, _spare: u64) {}

    /// How many damaged checkpoints are kept beside the data.
    fn damaged_checkpoints(&self) -> u64 {
        0
    }

    /// The data's location, for messages.
    fn place(&self) -> String;
}

/// What this node remembers of the other members' disks.
pub trait Incarnations: Send {
    /// All that are recorded.
    fn known(&self) -> KnownDisks;

    /// Durably records a member's incarnation.
    ///
    /// # Errors
    /// On a disk error, which is fatal.
    fn remember(&mut self, node: NodeId, added: Index, incarnation: u64) -> io::Result<()>;

    /// The store id, as last recorded.
    fn store(&self) -> StoreId;

    /// Durably records the store id.
    ///
    /// # Errors
    /// Any I/O error.
    fn remember_store(&mut self, store: StoreId) -> io::Result<()>;

    /// The members' common level, as last recorded.
    fn level(&self) -> u64;

    /// Makes versions below this level refuse the disk.
    ///
    /// # Errors
    /// Any I/O error.
    fn require_level(&mut self, level: u64) -> io::Result<()>;

    /// Durably records the members' common level.
    ///
    /// # Errors
    /// Any I/O error.
    fn remember_level(&mut self, level: u64) -> io::Result<()>;

    /// Durably records why this disk must never serve again. Returns the message for the operator.
    fn record_fenced(&mut self, why: &str) -> String;
}

/// Each member's incarnation on first contact, by its id and the index of the entry that added it. A
/// node that is removed and added again counts as a new member.
pub type KnownDisks = BTreeMap<(NodeId, Index), u64>;

/// A request for a new admin token, which somebody has put into a node's data directory.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TokenRequest {
    /// The new token's name.
    pub name: String,
    /// The hash of its secret.
    pub hash: crate::wire::client::TokenHash,
    /// The name of the lost token, to revoke it.
    pub revoke: Option<String>,
}

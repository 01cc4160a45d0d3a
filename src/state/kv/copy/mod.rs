//! Copies another store with its revisions, so that its clients can move here and notice nothing.
//!
//! ```text
//!   empty ── Begin ──► Keys ── first changes ──► Changes ── Finish ──► Done
//!                       ▲   reads and writes        │  writes are
//!                       │   are refused             │  refused
//!                       └── Begin, if the source has compacted what is missing here
//! ```
//!
//! The sender has no session, and may be killed, or run twice. So each step names its attempt and the
//! revision that it follows. A step that comes late or twice changes nothing, and one that would
//! leave a gap is refused. `executor/copier.rs` executes the steps. All types here are part of the log
//! format.

use bytes::Bytes;
use quorate_protocol::wire::client::{ErrorCode, Failure};
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::users::Users;

mod version;

pub use version::Version;

/// The highest revision that a copy may have. It leaves room below the maximum of etcd's signed
/// numbers.
pub const HIGHEST_REVISION: u64 = 1 << 62;

/// The prefix of the message of a refusal during a copy. Sessions store it, so it must never
/// change.
const COPYING: &str = "this cluster is copying an etcd";

/// A write that takes its revisions from another store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyOp {
    /// Starts a copy in an empty store, or starts it again.
    #[serde(rename = "b")]
    Begin(Begin),
    /// Continues the attempt with this number.
    #[serde(rename = "s")]
    Step(u64, CopyStep),
    /// Raises the store's revision above this number, unless it is already higher. After a raise,
    /// all earlier revisions count as compacted.
    #[serde(rename = "r")]
    Raise(u64),
}

/// The arguments of [`CopyOp::Begin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Begin {
    /// The id of the source's cluster.
    pub source: u64,
    /// A random number for this attempt.
    pub attempt: u64,
    /// The attempt that the sender has found unfinished; 0 for none.
    pub replaces: u64,
    /// The revision whose keys will be sent.
    pub revision: u64,
    /// The revision of the source's last compaction; 0 for none.
    pub compacted: u64,
}

/// One step of a copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyStep {
    /// Adds keys as they were at the revision where the attempt began.
    #[serde(rename = "k")]
    Keys(Vec<Version>),
    /// Advances the store from revision `after` to revision `until`.
    #[serde(rename = "c")]
    Changes {
        /// The last revision before these changes.
        after: u64,
        /// The last revision whose changes are all included.
        until: u64,
        /// The changes, in order.
        changes: Vec<Version>,
    },
    /// A revision that only removes keys, and removes too many to list in one request.
    #[serde(rename = "r")]
    Removal(Removal),
    /// Adds and removes leases. Their keys are removed by the source's own changes.
    #[serde(rename = "l")]
    Leases {
        /// The number and the time to live, in milliseconds, of each new lease.
        granted: Vec<(u64, u64)>,
        /// The leases that have ended.
        ended: Vec<u64>,
    },
    /// Records the source's revision at a given time, for the status.
    #[serde(rename = "n")]
    Seen {
        /// The source's revision.
        revision: u64,
        /// The Unix time, in seconds.
        at: u64,
    },
    /// Opens the store for writes, if it has exactly this revision and these leases.
    #[serde(rename = "f")]
    Finish {
        /// The source's last revision.
        revision: u64,
        /// The [`leases_digest`] of the source's leases.
        leases: u64,
        /// The source's users and roles.
        users: Users,
    },
}

/// The arguments of [`CopyStep::Removal`]. The removed keys are either all keys from `first` to
/// `last`, or only those among them that have the same lease as `first`. The digest decides which.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Removal {
    /// The revision. The store must have the one before it.
    pub revision: u64,
    /// The lowest key.
    pub first: Bytes,
    /// The highest key.
    pub last: Bytes,
    /// The [`keys_digest`] of the removed keys.
    pub digest: u64,
}

/// The state of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyState {
    /// See [`Begin::source`].
    pub source: u64,
    /// See [`Begin::attempt`].
    pub attempt: u64,
    /// How far the copy has got.
    pub stage: Stage,
    /// The source's newest known revision. Once the copy is done, its last one.
    pub source_revision: u64,
    /// When the source was last seen, as Unix time in seconds; 0 for never.
    pub seen_at: u64,
}

/// How far a copy has got.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// Keys are missing.
    #[serde(rename = "k")]
    Keys,
    /// The store equals the source as it was at the store's current revision.
    #[serde(rename = "c")]
    Changes,
    /// The store is open for writes.
    #[serde(rename = "d")]
    Done,
}

impl CopyOp {
    /// The keys and values that the operation carries.
    #[must_use]
    pub fn versions(&self) -> &[Version] {
        match self {
            Self::Step(
                _,
                CopyStep::Keys(versions) | CopyStep::Changes { changes: versions, .. },
            ) => versions,
            Self::Begin(_) | Self::Step(..) | Self::Raise(_) => &[],
        }
    }

    /// Whether the operation finishes a copy. That step also carries the source's users.
    #[must_use]
    pub fn finishes(&self) -> bool {
        matches!(self, Self::Step(_, CopyStep::Finish { .. }))
    }
}

/// A hash of a set of keys, in any order.
pub fn keys_digest<'a>(keys: impl Iterator<Item = &'a [u8]>) -> u64 {
    keys.map(xxh3_64).fold(0, u64::wrapping_add)
}

/// A hash of a set of leases, each with its time to live in milliseconds, in any order.
pub fn leases_digest(leases: impl Iterator<Item = (u64, u64)>) -> u64 {
    let of_one =
        |(lease, ttl_ms): (u64, u64)| xxh3_64([lease, ttl_ms].map(u64::to_le_bytes).as_flattened());
    leases.map(of_one).fold(0, u64::wrapping_add)
}

/// Whether a request was refused because a copy is under way.
#[must_use]
pub fn is_copying(failure: &Failure) -> bool {
    failure.code == ErrorCode::Unsupported && failure.message.starts_with(COPYING)
}

/// The refusal of a write or a renewal during a copy.
#[must_use]
pub fn takes_no_writes() -> Failure {
    let text = format!("{COPYING}, and takes no other writes until `quorate migrate --finish`");
    Failure::new(ErrorCode::Unsupported, text)
}

pub(super) fn lacks_keys() -> Failure {
    let text = format!("{COPYING}, and does not have all its keys yet: see `quorate status`");
    Failure::new(ErrorCode::Unsupported, text)
}

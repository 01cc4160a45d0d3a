//! Raft's basic types. Each kind of number has its own type, so that they cannot be mixed up.

mod identities;
mod ids;
mod unloaded_entries;

use std::fmt;
use std::ops::{Add, Sub};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::identities::{ClusterId, StoreId};
pub use self::ids::{LeaseId, SessionId, TokenId};
pub use self::unloaded_entries::Unloaded;
pub use crate::membership::{
    Change, ChangeRefusal, Member, MemberRole, Membership, addresses_collide,
};

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
        )]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// A period with at most one leader; 0 before the first election (Raft §5.1).
    Term(u64)
}
number! {
    /// A position in the log, counted from 1. Index 0 means "none", or "before the first entry".
    Index(u64)
}
number! {
    /// The number of a node, 1 to 65,535, as written in config.toml.
    NodeId(u64)
}
number! {
    /// Identifies a request that is pending inside a node. Never reused within a process.
    Ticket(u64)
}
number! {
    /// A point on a node's monotonic clock, in microseconds since an arbitrary origin. Moments from
    /// different nodes are never compared.
    Moment(u64)
}

impl Term {
    /// The term after this one.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

impl Index {
    /// The next index.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }

    /// The previous index; 0 stays 0.
    #[must_use]
    pub fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl Moment {
    /// The time from `earlier` to this moment; zero when `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Moment) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Moment {
    type Output = Moment;
    fn add(self, rhs: Duration) -> Moment {
        Moment(self.0.saturating_add(u64::try_from(rhs.as_micros()).unwrap_or(u64::MAX)))
    }
}

impl Sub<Duration> for Moment {
    type Output = Moment;
    fn sub(self, rhs: Duration) -> Moment {
        Moment(self.0.saturating_sub(u64::try_from(rhs.as_micros()).unwrap_or(u64::MAX)))
    }
}

/// An entry's term and index. The derived order (term first, then index) is the paper's
/// "at least as up-to-date" (Raft §5.4.1); it is never compared by hand.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Position {
    /// The term in which the entry was made.
    pub term: Term,
    /// The entry's place in the log.
    pub index: Index,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}

/// The term and vote, which are stored durably as one record (Raft figure 2, "persistent state").
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub struct HardState {
    /// The latest term this node has seen.
    pub term: Term,
    /// The node's vote in that term. Once set, it does not change within the term.
    pub vote: Option<NodeId>,
}

/// One record of the log. Cloning shares the command's bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub struct Entry {
    /// The term of the leader that created the entry.
    pub term: Term,
    /// The entry's index in the log.
    pub index: Index,
    /// The entry's content.
    pub payload: Payload,
}

/// The entries that are still on disk but were not loaded, because a checkpoint covers them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Settled {
    /// The number of entries.
    pub entries: u64,
    /// An upper bound on their size.
    pub bytes: u64,
}

impl Entry {
    /// The bytes added to each entry's payload size in [`Entry::weight`].
    pub const OVERHEAD: usize = 32;

    /// The entry's term and index.
    #[must_use]
    pub fn position(&self) -> Position {
        Position { term: self.term, index: self.index }
    }

    /// The size that counts against all byte limits: the payload plus 32 bytes of overhead.
    #[must_use]
    pub fn weight(&self) -> usize {
        Self::OVERHEAD
            + match &self.payload {
                Payload::Noop => 0,
                Payload::Command(bytes) => bytes.len(),
                Payload::Membership(membership) => membership.members.len() * 64,
            }
    }
}

/// The content of an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Hash)]
pub enum Payload {
    /// Nothing: a new leader's first entry (Raft §8).
    #[serde(rename = "n")]
    Noop,
    /// A command for the state machine. It is encoded once, by the proposer, and opaque to Raft.
    #[serde(rename = "c")]
    Command(Bytes),
    /// The members from here on; the newest such entry in the log is in effect.
    #[serde(rename = "m")]
    Membership(Membership),
}

/// Identifies a write across retries, and says which earlier writes its sender has acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WriteId {
    /// The sender's token, or 0.
    pub token: u64,
    /// The write's session.
    pub session: u64,
    /// The write's id in that session.
    pub id: u64,
    /// No write up to this id is sent again.
    pub acked: u64,
}

//! What a client can read.

use bytes::Bytes;
use quorate_protocol::wire::client::rights::Listing;
use quorate_protocol::wire::client::{Consistency, Get, QueueItems, Queues, Range};

use super::etcd_range::Selection;
use crate::kv::data::ranges::Page;

/// A client's read. Reads do not go through the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ReadOp {
    /// Reads one key.
    Get(Get),
    /// Reads one page of a range, or of the keys in it that a listing shows. The range is boxed to
    /// keep this enum small.
    Range(Box<Range>, Page, Option<Listing>),
    /// Reads a complete range, and counts its keys exactly.
    Select(Box<Selection>),
    /// Reads one lease. The flag adds its keys and its remaining time.
    Lease(u64, bool),
    /// Reads one lease with its remaining time, but without its keys.
    LeaseTime(u64),
    /// Lists one page of the leases with numbers greater than this one.
    Leases(u64),
    /// Reads the lease of a key, with its remaining time.
    Ttl(Bytes),
    /// Counts the items of queues.
    Queues(Queues),
    /// Lists one page of a queue's items.
    QueueItems(Box<QueueItems>, Page),
    /// Lists the tokens.
    Tokens,
}

impl ReadOp {
    /// The key, if this reads a single key.
    #[must_use]
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Self::Get(get) => Some(&get.key),
            Self::Range(..)
            | Self::Select(_)
            | Self::Lease(..)
            | Self::LeaseTime(_)
            | Self::Leases(_)
            | Self::Ttl(_)
            | Self::Queues(_)
            | Self::QueueItems(..)
            | Self::Tokens => None,
        }
    }

    /// How fresh the read must be.
    #[must_use]
    pub fn consistency(&self) -> Consistency {
        match self {
            Self::Get(get) => get.consistency,
            Self::Range(range, ..) => range.consistency,
            Self::Select(selection) => selection.range.consistency,
            Self::Lease(..)
            | Self::LeaseTime(_)
            | Self::Leases(_)
            | Self::Ttl(_)
            | Self::Queues(_)
            | Self::QueueItems(..)
            | Self::Tokens => Consistency::default(),
        }
    }

    /// The revision to read at; 0 for the current one.
    #[must_use]
    pub fn revision(&self) -> u64 {
        match self {
            Self::Get(get) => get.revision,
            Self::Range(range, ..) => range.revision,
            Self::Select(selection) => selection.range.revision,
            Self::Lease(..)
            | Self::LeaseTime(_)
            | Self::Leases(_)
            | Self::Ttl(_)
            | Self::Queues(_)
            | Self::QueueItems(..)
            | Self::Tokens => 0,
        }
    }

    /// For a `stale` read: the lowest acceptable revision.
    #[must_use]
    pub fn min_revision(&self) -> u64 {
        match self {
            Self::Get(get) => get.min_revision,
            Self::Range(range, ..) => range.min_revision,
            Self::Select(selection) => selection.range.min_revision,
            Self::Lease(..)
            | Self::LeaseTime(_)
            | Self::Leases(_)
            | Self::Ttl(_)
            | Self::Queues(_)
            | Self::QueueItems(..)
            | Self::Tokens => 0,
        }
    }

    /// For a `stale` read: the maximum age of the node's state, in milliseconds.
    #[must_use]
    pub fn max_age_ms(&self) -> Option<u64> {
        match self {
            Self::Get(get) => get.max_age_ms,
            Self::Range(range, ..) => range.max_age_ms,
            Self::Select(selection) => selection.range.max_age_ms,
            Self::Lease(..)
            | Self::LeaseTime(_)
            | Self::Leases(_)
            | Self::Ttl(_)
            | Self::Queues(_)
            | Self::QueueItems(..)
            | Self::Tokens => None,
        }
    }
}

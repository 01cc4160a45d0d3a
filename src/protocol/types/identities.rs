//! The identities of a cluster and of a store. A cluster that is wiped and started again keeps its
//! cluster id but gets a new store id. So a revision has a meaning only together with a
//! [`StoreId`].
//!
//! `Status` and `Welcome` hold both ids as plain numbers, because the Rust client exports those
//! types.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Says which nodes belong together. It is derived from the cluster's name and first members, and
/// from the backup if it was restored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId(pub u64);

/// The id of a store, which its first leader draws at random. Sessions, revisions and tags of one
/// store are never valid in another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct StoreId(pub u64);

impl StoreId {
    /// The store has no id yet, or the node does not know it.
    pub const UNKNOWN: Self = Self(0);

    /// Whether this is a store id, and not [`UNKNOWN`](Self::UNKNOWN).
    #[must_use]
    pub fn is_known(self) -> bool {
        self != Self::UNKNOWN
    }
}

impl fmt::LowerHex for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(&self.0, f)
    }
}

impl fmt::LowerHex for StoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::LowerHex::fmt(&self.0, f)
    }
}

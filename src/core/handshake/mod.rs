//! Decides whether a peer may exchange Raft messages with this node. The actors and the simulator
//! both ask [`Own::judge`], when a connection opens and whenever one of its inputs has changed.
//!
//! * `store_identity.rs`: the peer must not belong to another store.
//! * `disk_identity.rs`: it must be a member with the disk that it had at first contact.
//!
//! The store is compared first. A refusal of its disk can stop the peer, and a member of another
//! store has no right to do that. The actors check names, versions and secrets before either.

use quorate_protocol::store::KnownDisks;
use quorate_protocol::types::{Index, StoreId};
use quorate_raft::Status;

use crate::wire::peer::{Refused, RefusedWhy};

mod disk_identity;
mod store_identity;
#[cfg(test)]
mod tests;

pub use disk_identity::{Disk, judge_bootstrap_member};
pub use store_identity::StoreNumber;

/// What a peer says of itself.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    /// Its disk.
    pub disk: Disk,
    /// Its store id, if it knows that.
    pub store: StoreId,
}

/// What the judging node knows.
#[derive(Clone, Copy, Debug)]
pub struct Own<'a> {
    /// Raft's status.
    pub status: &'a Status,
    /// The disks that it has recorded.
    pub disks: &'a KnownDisks,
    /// Its store.
    pub store: &'a StoreNumber,
}

impl Own<'_> {
    /// Judges a peer. Once both sides accept, the caller must [adopt](StoreNumber::adopt) the peer's
    /// store. If an index is returned, it must then record the peer's disk under that index.
    ///
    /// # Errors
    /// The reason for refusing the peer.
    pub fn judge(&self, peer: Peer) -> Result<Option<Index>, Refused> {
        self.judge_store(peer)?;
        self.judge_disk(peer.disk)
    }

    /// Only compares the stores.
    ///
    /// # Errors
    /// If the peer belongs to another store.
    pub fn judge_store(&self, peer: Peer) -> Result<(), Refused> {
        if self.store.admits(peer.store, self.has_met(peer.disk)) {
            return Ok(());
        }
        let reason = format!(
            "node {} belongs to store {:x}, and node {} does not: they were bootstrapped or restored \
             separately, and do not share their writes. Keep both data directories, and run \
             quorate doctor",
            peer.disk.node, peer.store, self.status.id
        );
        Err(Refused { why: RefusedWhy::Cluster, reason })
    }

    /// Whether this disk of that node is on record, under any membership.
    #[must_use]
    pub fn has_met(&self, disk: Disk) -> bool {
        let of_node = (disk.node, Index(0))..=(disk.node, Index(u64::MAX));
        self.disks.range(of_node).any(|(_, met)| *met == disk.incarnation)
    }
}

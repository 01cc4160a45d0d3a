//! Asks [the core](quorate_core::handshake) whether a peer may connect, and records what it requires.

use bytes::Bytes;
use quorate_core::handshake::{Own, Peer};
use quorate_core::wire::peer::{Refused, RefusedWhy};
use quorate_protocol::types::{Member, StoreId};

use super::refused;
use crate::node_status::NodeStatus;

/// The header in which each side sends its store id, or 0.
pub const STORE_HEADER: &str = "x-quorate-store";

/// Begins the payload of the ping by which a dialler sends a number that it has learned since.
const STORE_PING: &[u8] = b"store ";

/// Reads the number in a [`STORE_HEADER`].
#[must_use]
pub fn store_in(text: &[u8]) -> StoreId {
    let number = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    number.map_or(StoreId::UNKNOWN, StoreId)
}

pub(crate) fn store_ping(store: StoreId) -> Bytes {
    [STORE_PING, store.0.to_string().as_bytes()].concat().into()
}

/// The store id, if a ping has one.
#[must_use]
pub fn store_in_ping(payload: &[u8]) -> Option<StoreId> {
    payload.strip_prefix(STORE_PING).map(store_in)
}

impl NodeStatus {
    /// Whether this node has recorded a disk of that member.
    pub fn has_met(&self, member: &Member) -> bool {
        self.metadata.disks.get().contains_key(&(member.id, member.added))
    }

    /// Asks a question about a peer.
    pub fn judge<T>(&self, ask: impl FnOnce(Own<'_>) -> T) -> T {
        let status = self.raft();
        let disks = self.metadata.disks.get();
        ask(Own { status: &status, disks: &disks, store: &self.shared.store_number() })
    }
}

/// Judges an authenticated peer that accepts this node. On first contact, it waits until the peer's
/// store and disk are durably recorded.
///
/// # Errors
/// The reason for refusing the peer.
pub async fn admit(node_status: &NodeStatus, peer: Peer) -> Result<(), Refused> {
    // Judge again after each step: another peer may have been first, or the members have changed.
    loop {
        let (new_disk, has_met) =
            node_status.judge(|own| own.judge(peer).map(|new| (new, own.has_met(peer.disk))))?;
        // A node that waits for its first start relies on no peer yet, and must not refuse the real
        // disk later. A node that has lost its directory records nothing either, because the failed
        // write would halt it.
        if node_status.first_start.is_closed() || node_status.shared.is_directory_lost() {
            return Ok(());
        }
        let store = node_status.shared.store_number();
        let written = if peer.store.is_known() && !store.number().is_known() {
            if node_status.shared.adopt_store(peer.store, has_met) {
                log::debug!("peer: node {} has named the store {:x}", peer.disk.node, peer.store);
            }
            continue;
        } else if store.is_missing_in_log() && node_status.metadata.store.copy() != store.number() {
            node_status.metadata.adopt(store.number()).await
        } else if let Some(added) = new_disk {
            node_status.metadata.remember((peer.disk.node, added), peer.disk.incarnation).await
        } else {
            return Ok(());
        };
        written.ok_or_else(|| refused(RefusedWhy::Malformed, "the node is stopping".into()))?;
    }
}

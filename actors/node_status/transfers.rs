//! The progress of snapshots and backups.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;

use quorate_protocol::types::NodeId;
use quorate_sync::Published;

/// The copies of the whole state that a node sends or receives.
#[derive(Debug, Default)]
pub struct Transfers {
    /// The progress of each outgoing snapshot, in percent.
    pub sending: Published<BTreeMap<NodeId, u64>>,
    /// The progress of the incoming snapshot in percent, if there is one.
    pub receiving: Published<Option<u64>>,
    /// The highest index of a snapshot that a leader has offered. Heartbeats do not show a follower
    /// how far it is behind, because their commit index is capped at the end of the follower's log.
    pub(crate) offered: AtomicU64,
    /// When a backup was last downloaded to its end, in seconds since 1970.
    pub(crate) backed_up: Published<Option<u64>>,
}

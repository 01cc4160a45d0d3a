//! Publishes who leads, for a program that has the node inside it.

use quorate_core::raft::Status;
use quorate_core::types::{NodeId, Term};
use tokio::sync::watch;

/// The leader that a node knows, and its term.
pub type KnownLeader = Option<(NodeId, Term)>;

/// Keeps only the latest value, so that a slow reader never holds up Raft.
#[derive(Debug, Default)]
pub struct Leadership(watch::Sender<KnownLeader>);

impl Leadership {
    pub(super) fn publish(&self, raft: &Status) {
        let now = raft.leader.map(|leader| (leader, raft.term));
        self.0.send_if_modified(|known| std::mem::replace(known, now) != now);
    }

    /// Returns a receiver of the changes.
    #[must_use]
    pub fn subscribe(&self) -> watch::Receiver<KnownLeader> {
        self.0.subscribe()
    }
}

//! Decides whether a node is ready for clients.

use std::sync::atomic::Ordering;

use quorate_raft::{Inability, RoleKind};

use super::View;
use crate::access::logins;
use crate::runtime::supervisor;

/// Why a node is not ready whose state machine is far slower than those of other nodes.
pub const STATE_HANGS: &str = "the node does not apply entries";

impl View {
    /// Why this node is not ready; `None` when it knows a leader and has caught up.
    pub fn not_ready(&self) -> Option<String> {
        if let Some(stuck) = supervisor::stuck() {
            return Some(stuck.reason());
        }
        if let Some(why) = self.first_start.why_waiting() {
            return Some(why);
        }
        if self.shared.is_directory_lost() {
            return Some("the data directory is lost".to_owned());
        }
        let raft = self.raft();
        if self.departure.is_announced() {
            return Some("the node is stopping".to_owned());
        }
        if self.shared.require_trust().is_err() {
            return Some("the state is wrong".to_owned());
        }
        if raft.lacks_state {
            return Some("the state was lost, and a snapshot has not come yet".to_owned());
        }
        if raft.inability == Some(Inability::DiskHangs) {
            return Some("the disk does not answer".to_owned());
        }
        if raft.state_hangs() {
            return Some(STATE_HANGS.to_owned());
        }
        if raft.leader.is_none() {
            return Some(format!("no leader is known ({})", raft.role.as_str()));
        }
        if raft.role == RoleKind::Leader && !raft.settled {
            return Some("the leader has not committed an entry in its term yet".to_owned());
        }
        if raft.role != RoleKind::Leader && raft.leader_contact.is_none() {
            return Some("this node has not heard from the leader yet".to_owned());
        }
        if self.shared.mark().backup_revision().is_some() {
            return Some("the restored store has no revision of its own yet".to_owned());
        }
        if self.logins.are_awaited() {
            return Some(logins::AWAITED.to_owned());
        }
        let offered = self.transfers.offered.load(Ordering::Relaxed);
        let committed = raft.known_commit.0.max(offered);
        (!raft.caught_up || raft.applied.0 < offered)
            .then(|| format!("applied {} of {committed} committed entries", raft.applied))
    }
}

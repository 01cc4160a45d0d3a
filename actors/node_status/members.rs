//! What a node knows about the cluster's members.

use quorate_core::health::member_rows;
use quorate_protocol::types::{Index, Membership};
use quorate_protocol::wire::client::MemberInfo;

use super::NodeStatus;

/// How far this node can rely on its current membership.
#[derive(Clone, Copy, Debug)]
pub struct MembershipStatus {
    /// Whether the membership is known to be committed.
    pub committed: bool,
}

impl NodeStatus {
    /// The current membership, and how far it can be relied on.
    pub fn membership(&self) -> (MembershipStatus, Membership) {
        let raft = self.raft();
        (MembershipStatus { committed: raft.membership_committed }, raft.membership.clone())
    }

    /// The index of the entry that added this node, if known; see `PeerHello::added`.
    pub fn added(&self) -> Option<Index> {
        self.raft().added
    }

    /// The members, as rows of the answer to a `members` request.
    pub fn members(&self) -> Vec<MemberInfo> {
        member_rows(&self.raft().membership)
    }
}

//! Decides when a cluster is *well*, and when it is *at rest*, for I51.
//!
//! It is well from the moment when all running members have a working leader's whole log, until the
//! next fault, lost message or change of roles. It is at rest while no message is on its way, and
//! no member drains, syncs or applies.

use quorate_protocol::types::NodeId;
use quorate_raft::{Follower, ProgressState, Status};

use crate::global_state::is_quorum;
use crate::world::cluster::Cluster;

/// What is known of the cluster's condition.
#[derive(Default)]
pub(crate) struct Wellness {
    /// The running members; empty unless the cluster is well.
    pub(super) members: Vec<NodeId>,
    pub(super) since: u64,
    /// When the last message that is on its way arrives, or the last read of a log ends.
    pub(super) busy_until: u64,
    not_before: u64,
}

impl Wellness {
    /// Ends the time in which the cluster is well.
    pub(crate) fn disturb(&mut self) {
        self.members.clear();
    }

    /// Notes a disturbance whose effect may last until `end`.
    pub(crate) fn disturb_until(&mut self, end: u64) {
        self.disturb();
        self.not_before = self.not_before.max(end);
    }

    /// Notes a message that is lost, held back or rejected.
    pub(crate) fn lose(&mut self, from: NodeId, to: NodeId) {
        if self.members.contains(&from) && self.members.contains(&to) {
            self.disturb();
        }
    }

    /// Notes that a node reports a change of its role, its members or its log.
    pub(crate) fn note_change(&mut self, node: NodeId) {
        if self.members.contains(&node) {
            self.disturb();
        }
    }

    /// Notes a delay that the plan has drawn.
    pub(crate) fn delay_until(&mut self, end: u64) {
        self.busy_until = self.busy_until.max(end);
    }

    /// Whether the cluster has been well since before `start`, with this node in it.
    pub(crate) fn covers(&self, node: NodeId, start: u64) -> bool {
        self.members.contains(&node) && self.since < start
    }
}

impl Cluster {
    /// At a node's tick, notes whether the cluster has become well under its leadership.
    pub(crate) fn look_for_wellness(&mut self, id: NodeId) {
        if !self.wellness.members.is_empty() || self.now < self.wellness.not_before {
            return;
        }
        let Some(leader) = self.machine(id).status().filter(|it| it.settled) else { return };
        let runs = |id| self.machine(id).is_up();
        let is_level = |it: &Follower| {
            it.state == ProgressState::Replicate && it.match_index == leader.last_index
        };
        let members: Vec<NodeId> = leader.membership.ids().filter(|id| runs(*id)).collect();
        if leader.followers.iter().filter(|it| runs(it.id)).all(is_level)
            && leader.transfers_to.is_none()
            && leader.membership_committed
            && leader.membership.votes(id)
            && is_quorum(&leader.membership, runs)
            && members.iter().all(|id| self.follows_freely(*id, leader))
            && self.network.joins(&members, self.now)
        {
            self.wellness.members = members;
            self.wellness.since = self.now;
        }
    }

    fn follows_freely(&self, id: NodeId, leader: &Status) -> bool {
        let machine = self.machine(id);
        machine.paused_until.max(machine.directory_lost_until) <= self.now
            && machine.process.as_ref().is_some_and(|it| {
                // `it.status` is as of the last drain, for which a slow node may wait long.
                let current = it.replica.node().status();
                (current.term, current.leader) == (leader.term, Some(leader.id))
                    && it.shared.require_trust().is_ok()
                    && !(it.is_secluded || it.is_leaving || it.status.lacks_state)
            })
    }

    /// Whether no member has work for its CPU or its log. A checkpoint does not count,
    /// because no client's request may wait for one.
    pub(super) fn members_rest(&self) -> bool {
        self.wellness.members.iter().all(|id| {
            self.machine(*id).process.as_ref().is_some_and(|it| {
                !it.dirty && !it.installs && it.syncing.is_empty() && it.work.is_empty()
            })
        })
    }
}

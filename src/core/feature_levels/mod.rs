//! Decides which commands may enter the log while members run different versions.
//!
//! A node stops at a committed entry that it cannot read. So each version has a *level*, each
//! command needs one, and a leader proposes a command only when all members have that level. The
//! [gateway](crate::gateway) asks [`Levels`] in two places:
//!
//! * when a request arrives, [`Levels::too_new`] refuses it if a member is too old;
//! * just before proposing, [`Levels::postponed`] holds back any command, from any source, that
//!   some member might be unable to read.
//!
//! Members report their level when they connect, and a peer below the [`FLOOR`] is refused.
//!
//! The store does not record that an upgrade is complete, because such an entry would stop old
//! nodes even in clusters that use nothing new. Instead each node keeps the members' [common
//! level](Levels::common) on its own disk, and assumes it for a member that has not connected since
//! the node started. The exception is a bootstrap member that this node has never met: a new or
//! restored cluster works before all its nodes have started.
//!
//! A new kind of command, or a new field, gets its level in [`of_command`].

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use quorate_protocol::types::{Index, Membership, NodeId};
use quorate_protocol::wire::client::{ErrorCode, Failure, MemberLevel};
use quorate_raft::Status;
use quorate_state::feature_levels::{FLOOR, LEVEL, of_command};
use quorate_state::kv::Command;

#[cfg(test)]
mod tests;

/// What one node knows of the members' levels.
#[derive(Clone, Debug, Default)]
pub struct Levels {
    /// The levels reported since this node started, including its own.
    reported: BTreeMap<NodeId, u64>,
    /// Bootstrap members that this node has never met.
    never_met: BTreeSet<NodeId>,
    /// See [`Levels::common`].
    common: u64,
}

impl Levels {
    /// The levels known at startup. `has_met` says whether the disk remembers a bootstrap member.
    pub fn at_start(own: NodeId, members: &Membership, has_met: impl Fn(NodeId) -> bool) -> Self {
        let is_bootstrap_member =
            |id| members.member(id).is_some_and(|member| member.added == Index(0));
        let is_new =
            |id: &NodeId| is_bootstrap_member(own) && is_bootstrap_member(*id) && !has_met(*id);
        Self {
            reported: BTreeMap::from([(own, LEVEL)]),
            never_met: members.ids().filter(is_new).collect(),
            ..Self::default()
        }
    }

    /// Records the level that a node reports. Returns whether it has changed.
    pub fn learn(&mut self, node: NodeId, level: u64) -> bool {
        self.common = self.common.min(level);
        self.reported.insert(node, level) != Some(level)
    }

    /// The level that all members had when this node last knew all their levels.
    #[must_use]
    pub fn common(&self) -> u64 {
        self.common
    }

    /// Restores the [common level](Self::common) from the disk, before any member reports.
    pub fn restore_common(&mut self, level: u64) {
        self.common = level.min(LEVEL);
    }

    /// Updates the [common level](Self::common). Call it at each tick.
    pub fn follow_members(&mut self, status: &Status) {
        // An uncommitted or outdated membership may lack an old member.
        if status.membership_committed && status.leader.is_some() {
            self.settle(&status.membership);
        }
    }

    fn settle(&mut self, members: &Membership) {
        let lowest = members.ids().map(|id| self.level_of(id).min(LEVEL)).min();
        self.common = lowest.unwrap_or(self.common);
    }

    /// Whether every command is allowed, regardless of the membership.
    #[must_use]
    pub fn allows_everything(&self) -> bool {
        self.common >= LEVEL && self.reported.values().all(|level| *level >= LEVEL)
    }

    /// The level that each member has reported, or is assumed to have.
    #[must_use]
    pub fn rows(&self, members: &Membership) -> Vec<MemberLevel> {
        members.ids().map(|id| MemberLevel { id, level: self.level_of(id) }).collect()
    }

    /// Whether all members have at least this level.
    #[must_use]
    pub fn reach(&self, level: u64, members: &Membership) -> bool {
        members.ids().all(|id| self.level_of(id) >= level)
    }

    /// The error for a request that needs this level, if it must be refused until the upgrade is
    /// complete.
    #[must_use]
    pub fn too_new(&self, level: u64, members: &Membership) -> Option<Failure> {
        let node = members.ids().find(|id| self.level_of(*id) < level)?;
        let text = if self.reported.contains_key(&node) {
            format!("node {node} runs an older version, which cannot do that: upgrade it first")
        } else {
            format!(
                "node {node} does not answer and may still run an older version, which cannot do \
                 that: start it with the new version, or remove it"
            )
        };
        Some(Failure::new(ErrorCode::Unsupported, text))
    }

    /// Why an encoded command must not be proposed now. The client resends its request, which is
    /// then either accepted or refused by [`Levels::too_new`].
    #[must_use]
    pub fn postponed(&self, command: &Bytes, members: &Membership) -> Option<Failure> {
        if self.reach(LEVEL, members) {
            return None;
        }
        let level = Command::decode(command).map_or(LEVEL, |command| of_command(&command));
        let text = "the leader does not know yet whether all members support this request: nothing \
                    was done, retry after a pause";
        (!self.reach(level, members)).then(|| Failure::new(ErrorCode::Overloaded, text))
    }

    fn level_of(&self, node: NodeId) -> u64 {
        // Stored data needs this: the disk may name a lower common level, or none.
        let known = self.common.max(FLOOR);
        let assumed = if self.never_met.contains(&node) { LEVEL } else { known };
        self.reported.get(&node).copied().unwrap_or(assumed)
    }
}

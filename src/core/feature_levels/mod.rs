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
//! Members report their level when they connect. A member that has not connected since this node
//! started counts as the oldest version that can read the store. The exception is a founding member
//! that this node has never met: a new or restored cluster works before all its nodes have started.
//!
//! The store does not record that an upgrade beyond [`V0_2`] is complete, because such an entry
//! would stop old nodes even in clusters that use nothing new. Instead each node keeps the members'
//! [common level](Levels::common) on its own disk, and assumes that silent members have that level.
//!
//! A new kind of command, or a new field, raises [`LEVEL`] and gets that level in [`of_command`].

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use quorate_protocol::types::{Index, Membership, NodeId, StoreId};
use quorate_protocol::wire::client::{ErrorCode, Failure, MemberLevel};
use quorate_raft::Status;
use quorate_state::feature_levels::{LEVEL, V0_1, V0_2, of_command};
use quorate_state::kv::Command;

#[cfg(test)]
mod tests;

/// What one node knows of the members' levels.
#[derive(Clone, Debug, Default)]
pub struct Levels {
    /// The levels reported since this node started, including its own.
    reported: BTreeMap<NodeId, u64>,
    /// Founding members that this node has never met.
    never_met: BTreeSet<NodeId>,
    /// The level that the applied entries need. All members had it when they were written.
    store: u64,
    /// See [`Levels::common`].
    common: u64,
    /// Whether this node leads and has applied all earlier terms, so that `store` is up to date.
    is_current: bool,
}

impl Levels {
    /// The levels known at startup. `has_met` says whether the disk remembers a founding member.
    pub fn at_start(own: NodeId, members: &Membership, has_met: impl Fn(NodeId) -> bool) -> Self {
        let is_founder = |id| members.member(id).is_some_and(|member| member.added == Index(0));
        let is_new = |id: &NodeId| is_founder(own) && is_founder(*id) && !has_met(*id);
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

    /// Notes the applied state: the store's number, and whether this node leads and has applied
    /// all earlier terms. Call it at each tick and before proposing.
    pub fn follow(&mut self, store: StoreId, is_current: bool) {
        self.is_current = is_current;
        if store.is_known() && self.store < V0_2 {
            self.store = V0_2;
            // A leader saw all members upgraded, so lower reports are out of date.
            self.reported.retain(|_, level| *level >= V0_2);
        }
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
        self.store >= V0_2
            && self.common >= LEVEL
            && self.reported.values().all(|level| *level >= LEVEL)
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
        let node = self.first_below(level, members)?;
        let version =
            if self.level_of(node) == V0_1 { "version 0.1.0" } else { "an older version" };
        let text = if self.reported.contains_key(&node) {
            format!("node {node} runs {version}, which cannot do that: upgrade it first")
        } else {
            format!(
                "node {node} does not answer and may still run {version}, which cannot do that: \
                 start it with the new version, or remove it"
            )
        };
        Some(Failure::new(ErrorCode::Unsupported, text))
    }

    /// Whether a new session gets a random number. Otherwise it gets the index of its entry. A
    /// follower must be sure that all members support random numbers, or it would draw a new one
    /// for each attempt that the leader refuses.
    #[must_use]
    pub fn numbers_sessions(&self, leads: bool, members: &Membership) -> bool {
        if leads { self.first_below(V0_2, members).is_none() } else { self.reach(V0_2, members) }
    }

    /// Why an encoded command must not be proposed now. The client resends its request, which is
    /// then either accepted or refused by [`Levels::too_new`].
    #[must_use]
    pub fn postponed(&self, command: &Bytes, members: &Membership) -> Option<Failure> {
        if self.reach(LEVEL, members) {
            return None;
        }
        let level = Command::decode(command).map_or(LEVEL, |command| of_command(&command));
        self.postponed_at(level, members)
    }

    /// Like [`Levels::postponed`], for lease renewals. They enter the log with the next clock
    /// advance.
    #[must_use]
    pub fn renewals_postponed(&self, members: &Membership) -> Option<Failure> {
        self.postponed_at(V0_2, members)
    }

    fn postponed_at(&self, level: u64, members: &Membership) -> Option<Failure> {
        let text = "the leader does not know yet whether all members support this request: nothing \
                    was done, retry after a pause";
        let is_readable = level <= self.store || self.reach(level, members);
        // An up-to-date state proves that no entry of this level was ever executed, so the refusal
        // can be final. The follower that forwarded the request may not know that.
        let is_final = level == V0_2 && self.is_current;
        let refusal = || is_final.then(|| self.too_new(level, members)).flatten();
        (!is_readable)
            .then(|| refusal().unwrap_or_else(|| Failure::new(ErrorCode::Overloaded, text)))
    }

    fn level_of(&self, node: NodeId) -> u64 {
        let known = self.store.max(self.common);
        let assumed = if self.never_met.contains(&node) { LEVEL } else { known };
        self.reported.get(&node).copied().unwrap_or(assumed)
    }

    /// Finds a member below the given level. For a level that the store records (up to `V0_2`), a
    /// silent member counts only if the state is up to date: unapplied entries may show that the
    /// member was upgraded.
    fn first_below(&self, level: u64, members: &Membership) -> Option<NodeId> {
        let counts =
            |id: &NodeId| level > V0_2 || self.is_current || self.reported.contains_key(id);
        members.ids().filter(counts).find(|id| self.level_of(*id) < level)
    }
}

//! Decides which commands may enter the log while members run different versions.
//!
//! A node stops at a committed entry that it cannot read. So each version has a *level*, each
//! command needs one, and a leader proposes a command only when all members have that level. The
//! actors and the simulator ask [`Levels`] in two places:
//!
//! * when a request arrives, [`Levels::too_new`] refuses it if a member is too old;
//! * just before proposing, [`Levels::postponed`] holds back any command, from any source, that
//!   some member might be unable to read.
//!
//! Members report their level when they connect. A member that has not connected since this node
//! started counts as the oldest version that can read the store. The exception is a founding member
//! that this node has never met: a new or restored cluster works before all its nodes have started.
//!
//! A new kind of command, or a new field, raises [`LEVEL`] and gets that level in [`of_command`].

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use crate::kv::Command;
use crate::types::{Index, Membership, NodeId};
use crate::wire::client::{ErrorCode, Failure, Op};

mod needs;
#[cfg(test)]
mod tests;

pub use needs::{of_command, of_op};

/// The level of version 0.1.0.
pub const V0_1: u64 = 0;

/// The level of version 0.2.0: random numbers for sessions and stores, leases, a shared history,
/// `resolve` and tokens.
pub const V0_2: u64 = 1;

/// The level of this version.
pub const LEVEL: u64 = V0_2;

/// What one node knows of the members' levels.
#[derive(Clone, Debug, Default)]
pub struct Levels {
    /// The levels reported since this node started, including its own.
    reported: BTreeMap<NodeId, u64>,
    /// Founding members that this node has never met.
    never_met: BTreeSet<NodeId>,
    /// The level that the applied entries need. All members had it when they were written.
    store: u64,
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
        self.reported.insert(node, level) != Some(level)
    }

    /// Notes the applied state: the store's number, 0 for none, and whether this node leads and has
    /// applied all earlier terms. Call it at each tick and before proposing.
    pub fn follow(&mut self, store_number: u64, is_current: bool) {
        self.is_current = is_current;
        if store_number != 0 && self.store < V0_2 {
            self.store = V0_2;
            // A leader saw all members upgraded, so lower reports are out of date.
            self.reported.retain(|_, level| *level >= V0_2);
        }
    }

    /// Whether every command is allowed, regardless of the membership.
    #[must_use]
    pub fn allows_everything(&self) -> bool {
        self.store >= LEVEL && self.reported.values().all(|level| *level >= LEVEL)
    }

    /// Whether all members have at least this level.
    #[must_use]
    pub fn reach(&self, level: u64, members: &Membership) -> bool {
        members.ids().all(|id| self.level_of(id) >= level)
    }

    /// The error for a request that must be refused until the upgrade is complete, if any.
    #[must_use]
    pub fn too_new(&self, op: &Op, members: &Membership) -> Option<Failure> {
        let node = self.first_below(of_op(op), members)?;
        let text = if self.reported.contains_key(&node) {
            format!("node {node} is of version 0.1.0, which cannot do that: upgrade it first")
        } else {
            format!(
                "node {node} does not answer and may still be of version 0.1.0, which cannot do \
                 that: start it with the new version, or remove it"
            )
        };
        Some(Failure::new(ErrorCode::Unsupported, text))
    }

    /// Whether a new session gets a random number. Otherwise it gets the index of its entry.
    #[must_use]
    pub fn numbers_sessions(&self, members: &Membership) -> bool {
        self.first_below(V0_2, members).is_none()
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
        let text = "the leader does not know yet whether all members can read that: nothing was \
                    done, retry after a pause";
        let is_readable = level <= self.store || self.reach(level, members);
        (!is_readable).then(|| Failure::new(ErrorCode::Overloaded, text))
    }

    fn level_of(&self, node: NodeId) -> u64 {
        let assumed = if self.never_met.contains(&node) { LEVEL } else { self.store };
        self.reported.get(&node).copied().unwrap_or(assumed)
    }

    /// Finds a member below the given level. A member that has not reported counts only if the
    /// state is current, because unapplied entries may show that it was upgraded long ago.
    fn first_below(&self, level: u64, members: &Membership) -> Option<NodeId> {
        let counts = |id: &NodeId| self.is_current || self.reported.contains_key(id);
        members.ids().filter(counts).find(|id| self.level_of(*id) < level)
    }
}

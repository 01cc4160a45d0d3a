//! Decides when a node sends its clients to other nodes. `write_delay` explains how it tells its own
//! failure from a delay that all nodes share.

use std::time::Duration;

use crate::config::Config;
use crate::links::Links;
use crate::log::applying::Applying;
use crate::log::disk::Disk;
use crate::role::Role;
use crate::state::RaftState;
use crate::succession::state_pace::StatePace;
use crate::types::{Moment, Term};
use crate::write_delay::WriteDelay;

/// The shortest silence of a disk that counts as a hang.
pub(crate) const HANGS: Duration = Duration::from_secs(1);

/// How long a node waits for a leader or a snapshot before it sends its clients to other nodes.
const SHORT_OUTAGE: Duration = Duration::from_millis(2_500);

/// Why a node cannot serve its clients, although other nodes may.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Inability {
    /// The node's disk has not stored entries that other nodes stored long ago.
    DiskHangs,
    /// The node has waited several seconds for a snapshot.
    NeedsSnapshot,
    /// For several seconds, the node has reached no leader and seen no election.
    CutOff,
    /// The node's state machine has not applied entries that another node applied long ago, or it
    /// was stopped because its state is wrong.
    StateHangs,
}

impl Inability {
    /// Whether the node falls behind although other nodes are known to go on.
    #[must_use]
    pub fn is_hang(self) -> bool {
        matches!(self, Self::DiskHangs | Self::StateHangs)
    }
}

/// Times an outage of this node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Outage {
    /// When the node was last able to serve, or had a reason to expect that it soon would be.
    since: Moment,
    /// The term at the previous drain.
    term: Term,
}

impl Outage {
    pub(crate) fn starting(now: Moment, term: Term) -> Self {
        Self { since: now, term }
    }
}

/// What decides whether a node can serve.
pub(crate) struct Symptoms<'a> {
    pub(crate) config: &'a Config,
    pub(crate) state: &'a RaftState,
    pub(crate) role: &'a Role,
    pub(crate) links: &'a Links,
    pub(crate) disk: &'a Disk,
    pub(crate) applying: &'a Applying,
    pub(crate) state_pace: &'a StatePace,
    pub(crate) write_delay: &'a WriteDelay,
    pub(crate) outage: Outage,
}

impl Symptoms<'_> {
    /// The outage as of this drain. It starts afresh while the node serves or an election is under
    /// way.
    pub(crate) fn outage_at(&self, now: Moment) -> Outage {
        let (state, term) = (self.state, self.state.term());
        let is_term_fresh = term != self.outage.term || !self.disk.holds(state.hard_state());
        let elects = !self.role.knows_leader() && is_term_fresh;
        let serves = self.reaches_leader()
            && !self.applying.waits_for_snapshot(now, self.config, state.log(), self.role);
        Outage { since: if elects || serves { now } else { self.outage.since }, term }
    }

    fn reaches_leader(&self) -> bool {
        let leader = self.role.known_leader(self.state.id());
        leader.is_some_and(|leader| self.links.is_connected(leader))
    }

    /// Why this node cannot serve now. A node that is needed for a quorum keeps its clients. A
    /// leader keeps them too: if a better node existed, it would have stepped down.
    pub(crate) fn inability(&self, now: Moment) -> Option<Inability> {
        if self.applying.has_wrong_state() {
            return Some(Inability::StateHangs);
        }
        if self.role.is_leader() {
            return None;
        }
        // Such a node still stores entries, so the others can serve even if they need it.
        if self.state_pace.is_stuck() {
            return Some(Inability::StateHangs);
        }
        let longest = SHORT_OUTAGE.max(self.config.election_timeout * 2);
        let inability = if self.disk_hangs(now) {
            Inability::DiskHangs
        } else if now.since(self.outage.since) < longest + self.write_delay.latest() * 2 {
            return None;
        } else if self.reaches_leader() {
            Inability::NeedsSnapshot
        } else {
            Inability::CutOff
        };
        self.state.membership().reached(|id| id != self.state.id()).then_some(inability)
    }

    fn disk_hangs(&self, now: Moment) -> bool {
        // A quorum has stored this leader's term. This node sends no message until it has stored it
        // too.
        let lacks_term = self.role.knows_leader() && self.disk.durable().term < self.state.term();
        self.disk.is_outrun(now, self.state.log().durable(), HANGS)
            || (lacks_term && self.disk.silence(now) >= HANGS)
    }
}

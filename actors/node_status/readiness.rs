//! The checks of a node's own condition. Every probe selects from this one list.

use std::sync::atomic::Ordering;

use quorate_raft::{Inability, RoleKind, Status};

use super::NodeStatus;
use crate::runtime::supervisor;

/// Why a node is not ready whose state machine is far slower than those of other nodes.
pub const STATE_HANGS: &str = "the node does not apply entries";

/// Why a node serves nobody while it [awaits logins](NodeStatus::awaits_logins).
pub const LOGINS_AWAITED: &str = "tokens or logins are required, and are not turned on yet";

/// Something that holds for a healthy node. No check waits for anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    /// No thread has been stuck for so long that only a restart helps.
    Alive,
    /// No thread is stuck.
    NotStuck,
    /// The node does not wait for others at its first start.
    Started,
    /// The data directory is still there.
    HasDirectory,
    /// No planned stop has begun.
    NotStopping,
    /// The state is not known to be wrong.
    StateIsRight,
    /// The node does not wait for a snapshot in place of a lost state.
    HasState,
    /// The disk and the state machine make progress.
    Responsive,
    /// The node is an established leader, or has heard from one.
    HasLeader,
    /// A restored store has raised its revision.
    HasRevision,
    /// Logins are enabled, if the settings ask for them.
    HasLogins,
    /// The node has caught up, and since then lags by a few seconds at most.
    CaughtUp,
    /// The node has the cluster's keys and tokens.
    HasStore,
    /// The node leads.
    Leads,
    /// The node is a voter.
    Votes,
}

impl Check {
    /// What a node needs to serve clients.
    pub const READY: [Self; 12] = [
        Self::NotStuck,
        Self::Started,
        Self::HasDirectory,
        Self::NotStopping,
        Self::StateIsRight,
        Self::HasState,
        Self::Responsive,
        Self::HasLeader,
        Self::HasRevision,
        Self::HasLogins,
        Self::CaughtUp,
        Self::HasStore,
    ];
}

impl NodeStatus {
    /// Why this node is not ready; `None` when it knows a leader and has caught up.
    pub fn not_ready(&self) -> Option<String> {
        self.first_failure(&Check::READY)
    }

    /// Runs checks in their order, and returns why the first of them fails.
    pub fn first_failure(&self, checks: &[Check]) -> Option<String> {
        let raft = self.raft();
        checks.iter().find_map(|check| self.failure(*check, &raft))
    }

    /// Whether the node refuses anonymous clients, although the cluster may still allow them.
    pub fn awaits_logins(&self) -> bool {
        self.awaits_logins.load(Ordering::Acquire)
    }

    /// Call it once the applied state refuses anonymous clients.
    pub fn stop_awaiting_logins(&self) {
        self.awaits_logins.store(false, Ordering::Release);
    }

    fn failure(&self, check: Check, raft: &Status) -> Option<String> {
        let when = |fails: bool, why: &str| fails.then(|| why.to_owned());
        match check {
            Check::Alive => supervisor::not_alive(),
            Check::NotStuck => supervisor::stuck().map(|stuck| stuck.reason()),
            Check::Started => self.first_start.why_waiting(),
            Check::HasDirectory => {
                when(self.shared.is_directory_lost(), "the data directory is lost")
            }
            Check::NotStopping => when(self.shutdown_stage.is_announced(), "the node is stopping"),
            Check::StateIsRight => when(self.shared.require_trust().is_err(), "the state is wrong"),
            Check::HasState => {
                when(raft.lacks_state, "the state was lost, and a snapshot has not come yet")
            }
            Check::Responsive => {
                when(raft.inability == Some(Inability::DiskHangs), "the disk does not answer")
                    .or_else(|| when(raft.state_hangs(), STATE_HANGS))
            }
            Check::HasLeader => without_leader(raft),
            Check::HasRevision => when(
                self.shared.applied_summary().backup_revision().is_some(),
                "the restored store has no revision of its own yet",
            ),
            Check::HasLogins => when(self.awaits_logins(), LOGINS_AWAITED),
            Check::CaughtUp => self.behind(raft),
            Check::HasStore => when(!self.shared.has_store(), "the node has no store yet"),
            Check::Leads => when(!self.leads(), "this node does not lead"),
            Check::Votes => {
                when(!self.membership().1.votes(self.node()), "this node is not a voter")
            }
        }
    }

    fn behind(&self, raft: &Status) -> Option<String> {
        let offered = self.transfers.offered.load(Ordering::Relaxed);
        let committed = raft.known_commit.0.max(offered);
        let keeps_up = self.clock.now().0 < self.keeps_up_until.load(Ordering::Relaxed);
        (!(raft.caught_up || keeps_up) || raft.applied.0 < offered)
            .then(|| format!("applied {} of {committed} committed entries", raft.applied))
    }
}

fn without_leader(raft: &Status) -> Option<String> {
    if raft.leader.is_none() {
        Some(format!("no leader is known ({})", raft.role.as_str()))
    } else if raft.role == RoleKind::Leader {
        (!raft.settled).then(|| "the leader has not committed an entry in its term yet".to_owned())
    } else {
        let is_silent = raft.leader_contact.is_none();
        is_silent.then(|| "this node has not heard from the leader yet".to_owned())
    }
}

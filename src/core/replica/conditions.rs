//! Turns what a node measures of its disk and its links into inputs for Raft.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Host;
use super::raft_with_requests::RaftWithRequests;
use quorate_protocol::types::{Index, NodeId};
use quorate_raft::{Input, Surroundings, Trouble};

/// The voters to which a leader hands over leadership automatically.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Yielding {
    /// To none.
    #[default]
    Never,
    /// To a voter of higher priority, and to any voter if the leader's state machine is stuck.
    ToPriority,
    /// Also to a voter that is in less [trouble](Trouble).
    ToHealth,
}

/// What a process measures at each tick.
#[derive(Clone, Debug, Default)]
pub struct Conditions {
    /// Whether the disk will soon be low on space.
    pub is_short_of_space: bool,
    /// Whether this node or another member is near its memory limit.
    pub is_memory_tight: bool,
    /// Whether a checkpoint would free the files of old values.
    pub wants_checkpoint: bool,
    /// Whether a file that the checkpoint needs is damaged.
    pub is_checkpoint_damaged: bool,
    /// The entry through which the log must be trimmed, to remove its damaged files.
    pub log_damaged_through: Option<Index>,
    /// Whether the disk is low on space, and a new checkpoint would be smaller than the last one.
    pub is_checkpoint_wasteful: bool,
    /// The entry through which the log must be trimmed, because the disk is low on space.
    pub log_wasteful_through: Option<Index>,
    /// Whether the process is about to stop.
    pub is_stopping: bool,
    /// Whether the state machine's thread has stopped responding.
    pub is_state_silent: bool,
    /// How serious the problems are that make this node a poor leader.
    pub trouble: Trouble,
    /// The automatic handovers of leadership that the operator allows.
    pub yielding: Yielding,
    /// The round trip to each peer.
    pub round_trips: BTreeMap<NodeId, Duration>,
    /// The peers so far away that saving a round trip is worth extra messages.
    pub distant: Vec<NodeId>,
}

/// The conditions that were last reported to Raft. Only changes are reported.
#[derive(Default)]
pub(super) struct ReportedConditions {
    is_short_of_space: bool,
    is_state_silent: bool,
    takes_shortcuts: bool,
    surroundings: Surroundings,
}

impl ReportedConditions {
    pub(super) fn follow_conditions<H: Host>(
        &mut self,
        conditions: Conditions,
        raft: &mut RaftWithRequests<H>,
    ) {
        let is_short = conditions.is_short_of_space;
        if std::mem::replace(&mut self.is_short_of_space, is_short) != is_short {
            raft.step(Input::ShortOfSpace(is_short));
        }
        let is_silent = conditions.is_state_silent;
        if std::mem::replace(&mut self.is_state_silent, is_silent) != is_silent {
            raft.step(Input::StateSilent(is_silent));
        }
        // A checkpoint that is under way may free the space already.
        if conditions.wants_checkpoint && !raft.node.is_capturing() {
            raft.step(Input::Checkpoint);
        }
        if conditions.is_checkpoint_damaged && !raft.node.is_capturing() {
            raft.step(Input::CheckpointDamaged);
        }
        if let Some(through) = conditions.log_damaged_through {
            raft.step(Input::LogDamaged(through));
        }
        // Files that waste the space of a full disk are replaced in the same way as damaged ones.
        if conditions.is_checkpoint_wasteful && !raft.node.is_capturing() {
            raft.step(Input::CheckpointDamaged);
        }
        if let Some(through) = conditions.log_wasteful_through {
            raft.step(Input::LogDamaged(through));
        }
        let is_member = |id: &NodeId| raft.shared.status().membership.member(*id).is_some();
        let shortcuts = conditions.distant.iter().any(is_member);
        if std::mem::replace(&mut self.takes_shortcuts, shortcuts) != shortcuts {
            raft.step(Input::Shortcuts(shortcuts));
        }
        let Conditions { yielding, is_stopping, trouble, round_trips, .. } = conditions;
        let surroundings = Surroundings {
            allows_priorities: yielding >= Yielding::ToPriority,
            allows_trouble: yielding >= Yielding::ToHealth,
            is_stopping,
            trouble,
            round_trips,
        };
        self.report(surroundings, raft);
    }

    /// Stops the node from bidding for leadership at once, without waiting for the next tick.
    pub(super) fn announce_stop<H: Host>(&mut self, raft: &mut RaftWithRequests<H>) {
        self.report(Surroundings { is_stopping: true, ..self.surroundings.clone() }, raft);
    }

    fn report<H: Host>(&mut self, surroundings: Surroundings, raft: &mut RaftWithRequests<H>) {
        if surroundings != self.surroundings {
            self.surroundings.clone_from(&surroundings);
            raft.step(Input::Surroundings(surroundings));
        }
    }
}

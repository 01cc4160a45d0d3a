//! A node whose state is wrong applies nothing and gives no snapshot, but votes and stores entries.
//!
//! It may have the longest log, so that no other voter can win. It then leads, without accepting a
//! command, until a quorum has that log.

use crate::events::StepDownReason;
use crate::node::Node;
use crate::types::Moment;

/// Whether a node may use its state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Trust {
    /// It may.
    #[default]
    Full,
    /// It may not, and asks for no other.
    Withdrawn,
    /// It may not, and asks for a snapshot.
    AfterSnapshot,
}

impl Node {
    /// The latest [`Input::Trust`](crate::Input::Trust).
    #[must_use]
    pub fn trust(&self) -> Trust {
        self.trust
    }

    pub(crate) fn has_wrong_state(&self) -> bool {
        self.trust != Trust::Full
    }

    pub(crate) fn asks_for_snapshot(&self) -> bool {
        self.lacks_state() && self.compaction.installing.is_none() && self.trust != Trust::Withdrawn
    }

    /// Whether this node has to lead although its state is wrong.
    pub(super) fn must_hand_over_log(&self) -> bool {
        self.has_wrong_state() && self.has_newer_log && self.compaction.installing.is_none()
    }

    /// Runs in each drain.
    pub(crate) fn leave_if_wrong(&mut self, now: Moment) {
        if self.has_wrong_state() && self.leads() && self.commit == self.log.last().index {
            self.leave(now, StepDownReason::WrongState);
        }
    }
}

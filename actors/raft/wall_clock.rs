//! Puts the leader's wall clock in the log, so that the history can show when changes were made.

use std::time::{SystemTime, UNIX_EPOCH};

use actix::prelude::*;
use quorate_core::kv::{Command, due_time};
use quorate_core::levels::V0_4;
use quorate_core::types::Index;

use super::RaftActor;
use crate::view::state::Mark;

/// What decides whether the time is proposed.
pub(super) struct WallClock {
    /// Whether this node started without a log, so that no unapplied entries hide old data.
    started_empty: bool,
    /// Whether the operator wants times, or this node has proposed one.
    is_wanted: bool,
    last_ms: Option<u64>,
}

impl WallClock {
    pub(super) fn new(last_index: Index, is_wanted: bool) -> Self {
        Self { started_empty: last_index <= Index(1), is_wanted, last_ms: None }
    }
}

/// Microseconds since 1970 by this machine's clock.
pub(super) fn unix_us() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_micros()).unwrap_or(u64::MAX)
}

impl RaftActor {
    /// On the leader, proposes the time unless the log has it. Call this before proposing changes.
    pub(super) fn propose_time(&mut self, ctx: &mut Context<Self>) {
        if !self.view.leads() {
            return;
        }
        let due = due_time(unix_us() / 1_000, self.upkeep.wall_clock.last_ms);
        let Some(unix_ms) = due.filter(|_| self.records_times()) else { return };
        self.upkeep.wall_clock.is_wanted = true;
        if self.propose_itself(vec![Command::Time { unix_ms }.encode()], ctx) {
            self.upkeep.wall_clock.last_ms = Some(unix_ms);
        }
    }

    /// Version 0.3.0 cannot read times. So a store that it has written gets none unasked, as long
    /// as its nodes could go back to that version.
    fn records_times(&self) -> bool {
        let Mark { summary, history, .. } = self.view.state.mark();
        let WallClock { started_empty, is_wanted, .. } = self.upkeep.wall_clock;
        let is_new =
            summary.revision == 1 && (started_empty || self.node.has_applied_earlier_terms());
        let is_upgraded = history.has_times
            || history.retention.is_some()
            || self.view.state.read().used_level() >= V0_4;
        (is_wanted || is_new || is_upgraded)
            && self.view.levels.reach(V0_4, &self.below.peers.members)
    }
}

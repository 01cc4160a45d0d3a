//! Remembers when the leader's log grew, to express a follower's lag in seconds.

use std::time::Duration;

use quorate_core::raft::Status;
use quorate_core::types::{Index, Moment};

const RESOLUTION: Duration = Duration::from_millis(500);
/// The most marks that are kept. At this number, every second one is dropped.
const KEPT: usize = 1_024;

/// The log's last index at past moments, as far back as some follower lacks entries.
#[derive(Debug, Default)]
pub(super) struct LogGrowth(Vec<(Index, Moment)>);

impl LogGrowth {
    pub(super) fn record(&mut self, now: Moment, raft: &Status) {
        let slowest = raft.followers.iter().map(|follower| follower.match_index).min();
        let Some(slowest) = slowest else { return self.0.clear() };
        if self.0.len() == KEPT {
            self.0 = self.0.iter().copied().step_by(2).collect();
        }
        let last = self.0.last();
        if last.is_none_or(|(index, at)| *index < raft.last_index && now.since(*at) >= RESOLUTION) {
            self.0.push((raft.last_index, now));
        }
        self.0.drain(..self.first_after(slowest));
    }

    /// For how long, at least, this leader has had an entry after `stored`.
    pub(super) fn lag(&self, now: Moment, stored: Index) -> Duration {
        self.0.get(self.first_after(stored)).map_or(Duration::ZERO, |(_, at)| now.since(*at))
    }

    fn first_after(&self, stored: Index) -> usize {
        self.0.partition_point(|(index, _)| *index <= stored)
    }
}

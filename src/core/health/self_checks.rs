//! What a node's checks of itself have found, and how unfit that makes it as a leader.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::{Archives, Offset};
use quorate_protocol::types::{Moment, NodeId};
use quorate_raft::Trouble;

/// A disk is slow after this many slow syncs in a row, which took this long together.
const SLOW_RUN: (u32, Duration) = (5, Duration::from_secs(2));
/// How long the alarm lasts after the last of these syncs.
pub(super) const SLOW_ALARM: Duration = Duration::from_secs(10);
/// How long the node then avoids leading. A disk that is slow only under a leader's load would
/// otherwise get the leadership back at once.
const SLOW_TROUBLE: Duration = Duration::from_secs(60);

/// The latest findings.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// Why the node would not come back after a restart.
    pub restart: Option<String>,
    /// Why other machines could not reach the address at which the node would then listen.
    pub loopback: Option<String>,
    /// The nodes in the configuration.
    pub listed: Vec<NodeId>,
    /// The settings that were changed in the file, and need a restart.
    pub awaits_restart: Vec<String>,
    /// What is wrong with the checkpoint's database.
    pub checkpoint: Option<String>,
    /// The files of the log that are damaged, within the data directory.
    pub damaged_segments: BTreeSet<String>,
    /// What is wrong with the files of large values.
    pub values: Option<String>,
    /// The node's memory limit, if that memory is nearly used up.
    pub low_memory_of: Option<u64>,
    /// Which tokens hold most of a resource.
    pub greed: Option<String>,
    /// What is wrong with the data directory.
    pub directory: Option<String>,
    /// The peers to which no new connection can be made, each with the reason.
    pub unreachable: BTreeMap<NodeId, String>,
    /// The clocks of the peers that answer pings with their time.
    pub clocks: BTreeMap<NodeId, Offset>,
    /// What the followers of archives have reported.
    pub archives: Archives,
    /// How many of the latest syncs in a row were slow, and their total duration.
    slow_run: (u32, Duration),
    /// The last sync that showed a slow disk.
    slow_at: Option<Moment>,
}

impl Findings {
    /// Notes a sync of the log, with its duration if it was slow.
    pub fn note_sync(&mut self, now: Moment, slow: Option<Duration>) {
        let (count, time) = self.slow_run;
        self.slow_run = slow.map(|took| (count + 1, time + took)).unwrap_or_default();
        if self.slow_run.0 >= SLOW_RUN.0 && self.slow_run.1 >= SLOW_RUN.1 {
            self.slow_at = Some(now);
        }
    }

    pub(super) fn was_slow_within(&self, time: Duration, now: Moment) -> bool {
        self.slow_at.is_some_and(|at| now.since(at) < time)
    }

    /// How serious the problems are that make this node a poor leader.
    #[must_use]
    pub fn trouble(&self, now: Moment, is_low_on_space: bool) -> Trouble {
        let has_bad_files =
            [&self.restart, &self.values, &self.checkpoint].into_iter().any(Option::is_some);
        match (is_low_on_space, has_bad_files || self.was_slow_within(SLOW_TROUBLE, now)) {
            (true, _) => Trouble::Severe,
            (false, true) => Trouble::Minor,
            (false, false) => Trouble::None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_is_slow_only_after_a_long_run_of_slow_syncs() {
        let is_slow = |syncs: &[u64]| {
            let mut findings = Findings::default();
            for ms in syncs {
                findings.note_sync(Moment(0), (*ms > 0).then(|| Duration::from_millis(*ms)));
            }
            findings.slow_at.is_some()
        };
        assert!(is_slow(&[400; 5]));
        assert!(!is_slow(&[3_000; 4]));
        assert!(!is_slow(&[100; 19]));
        assert!(!is_slow(&[900, 900, 900, 900, 0, 900]));
    }
}

//! Asks for a checkpoint when applying the log again after a restart would take too long. Raft
//! counts entries and bytes, but one transaction may cost as much as thousands of puts.

use std::time::Duration;

use super::Applied;
use quorate_protocol::types::{Index, Moment};

/// The assumed time to apply one entry. It converts the entry limit to a time limit.
const ENTRY_TIME: Duration = Duration::from_micros(20);
/// The time limit is never below this, however low the entry limit is.
const LEAST_LIMIT: Duration = Duration::from_secs(2);
/// An idle node makes a checkpoint at this fraction of the limit.
const IDLE_DIVISOR: u32 = 20;
/// A node is idle once it has applied entries for less than [`BUSY_WORK`] in this time.
const IDLE_TIME: Duration = Duration::from_secs(1);
const BUSY_WORK: Duration = Duration::from_millis(5);

/// The work since the last checkpoint.
pub(super) struct ReplayLimit {
    limit: Duration,
    work: Duration,
    /// When the node was last busy, and its work at that time.
    busy: (Moment, Duration),
    /// The last entry that was handed to the state machine.
    pub(super) handed: Index,
    /// The last entry in the newest checkpoint, which may not be applied yet.
    covered: Index,
}

impl ReplayLimit {
    /// For a node that makes a checkpoint after this many entries.
    pub(super) fn new(entries: u64) -> Self {
        let limit = ENTRY_TIME * u32::try_from(entries).unwrap_or(u32::MAX);
        let (work, none) = (Duration::ZERO, Index(0));
        Self {
            limit: limit.max(LEAST_LIMIT),
            work,
            busy: (Moment(0), work),
            handed: none,
            covered: none,
        }
    }

    pub(super) fn applied(&mut self, now: Moment, applied: Applied) {
        if applied.position.index > self.covered {
            self.work += applied.took;
        }
        if self.work - self.busy.1 >= BUSY_WORK {
            self.busy = (now, self.work);
        }
    }

    /// A checkpoint has begun, or a snapshot has replaced the state.
    pub(super) fn restart(&mut self) {
        (self.work, self.busy.1) = (Duration::ZERO, Duration::ZERO);
        self.covered = self.handed;
    }

    /// Ends a rest in time for a checkpoint that will be due without further entries.
    pub(super) fn shorten_rest(&self, now: Moment, until: Moment) -> Option<Moment> {
        if self.work < self.limit / IDLE_DIVISOR {
            return Some(until);
        }
        let idle = self.busy.0 + IDLE_TIME;
        (self.work < self.limit && now < idle).then(|| until.min(idle))
    }

    /// Whether to ask for a checkpoint now. A busy node waits for `percent` of the limit.
    pub(super) fn take_due(&mut self, now: Moment, percent: u64) -> bool {
        let limit = self.limit * u32::try_from(percent).unwrap_or(u32::MAX) / 100;
        let is_idle = now.since(self.busy.0) >= IDLE_TIME;
        let is_due = self.work >= limit || (is_idle && self.work >= limit / IDLE_DIVISOR);
        if is_due {
            self.restart();
        }
        is_due
    }
}

//! Decides how long a node that has caught up stays ready while it lags.
//!
//! Raft calls a node caught up if it lags by less than a heartbeat. A busy node often lags by more,
//! although it serves every request. Sending its clients away would only overload the other nodes.

use std::time::Duration;

use quorate_protocol::types::{Index, Moment};
use quorate_raft::{RoleKind, Status};

/// A node stays ready while it has applied all that it knew to be committed this long ago.
const TOLERANCE: Duration = Duration::from_secs(5);
/// Raft's verdict is based on samples from before the contact with a leader for this many heartbeats.
const STALE_HEARTBEATS: u32 = 3;

/// What Raft reports of a node that is in contact with a leader.
#[derive(Clone, Copy)]
pub(crate) struct Progress {
    applied: Index,
    known_commit: Index,
    is_caught_up: bool,
}

impl Progress {
    /// `None` unless the node leads, or has heard from its leader.
    pub(crate) fn of(status: &Status) -> Option<Self> {
        let &Status { applied, known_commit, caught_up: is_caught_up, .. } = status;
        let is_in_contact = status.role == RoleKind::Leader || status.leader_contact.is_some();
        (status.leader.is_some() && is_in_contact).then_some(Self {
            applied,
            known_commit,
            is_caught_up,
        })
    }
}

/// Follows one node's statuses.
#[derive(Default)]
pub(crate) struct LagTolerance {
    heartbeat: Duration,
    /// When the contact with a leader began.
    contact: Option<Moment>,
    /// The commit index that the node knew at a moment.
    sample: (Index, Moment),
    ready_until: Moment,
}

impl LagTolerance {
    pub(crate) fn new(heartbeat: Duration) -> Self {
        Self { heartbeat, ..Self::default() }
    }

    /// Takes a new status. Returns until when the node counts as caught up, whatever Raft says.
    pub(crate) fn follow(&mut self, now: Moment, progress: Option<Progress>) -> Moment {
        let Some(Progress { applied, known_commit, is_caught_up }) = progress else {
            self.contact = None;
            return self.ready_until;
        };
        let contact = now.since(*self.contact.get_or_insert(now));
        let (sampled, at) = self.sample;
        if is_caught_up && contact >= self.heartbeat * STALE_HEARTBEATS {
            self.ready_until = now + TOLERANCE;
            self.sample = (known_commit, now);
        } else if now < self.ready_until && applied >= sampled {
            self.ready_until = at + TOLERANCE;
            self.sample = (known_commit, now);
        }
        self.ready_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The tenths of a second at which the node is not ready. Each tenth commits one entry, and `lag`
    /// gives how many are not applied, if the node has a leader.
    fn unready(lag: impl Fn(u64) -> Option<u64>) -> Vec<u64> {
        let tenth = Duration::from_millis(100);
        let mut it = LagTolerance::new(tenth);
        let is_unready = |tenths: &u64| {
            let now = Moment(0) + Duration::from_millis(100 * tenths);
            let progress = lag(*tenths).map(|lag| Progress {
                applied: Index(1_000 + tenths - lag),
                known_commit: Index(1_000 + tenths),
                is_caught_up: lag < 2,
            });
            now >= it.follow(now, progress)
        };
        (0..300).filter(is_unready).collect()
    }

    #[test]
    fn a_busy_node_that_lags_by_two_seconds_stays_ready() {
        assert_eq!(unready(|now| Some(now.saturating_sub(10).min(20))), [0, 1, 2]);
    }

    #[test]
    fn a_node_that_stops_applying_is_unready_after_five_seconds() {
        let unready = unready(|now| Some(now.saturating_sub(100)));
        assert_eq!(unready[3..], Vec::from_iter(151..300));
    }

    #[test]
    fn a_node_that_starts_or_returns_from_an_absence_must_catch_up_first() {
        // At first it has not heard how far behind it is.
        let catching_up = |since: u64| Some(if since < 2 { 0 } else { 10 });
        assert_eq!(unready(catching_up).len(), 300);
        let absent = |now| match now {
            ..100 => Some(0),
            100..200 => None,
            _ => catching_up(now - 200),
        };
        assert_eq!(unready(absent)[3..], Vec::from_iter(149..300));
    }
}

//! Checks whether a member stores the appended entries in time. Heartbeats cannot show that: they
//! are answered even if a disk hangs or the network loses large packets.

use std::time::Duration;

use crate::types::{Index, Moment};

/// Tracks one follower's pace. The follower must reach one target index after another, so neither
/// an idle log nor a constantly growing one makes it look slow.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeepingUp {
    /// `None` while the follower has the whole log.
    goal: Option<Goal>,
    /// The follower has reached a goal under this leader.
    proven: bool,
    /// The follower has lacked an entry for too long.
    overdue: bool,
}

#[derive(Clone, Copy, Debug)]
struct Goal {
    index: Index,
    set_at: Moment,
    /// The follower holds all that was committed before this moment.
    level_at: Moment,
}

/// The leader's commit index and last index.
#[derive(Clone, Copy)]
pub(super) struct Ends {
    pub(super) commit: Index,
    pub(super) last: Index,
}

impl KeepingUp {
    /// Whether the follower is known to keep up.
    pub(crate) fn is_confirmed(&self) -> bool {
        self.proven && !self.overdue
    }

    /// Whether the follower is known to be too slow. On a new leader this and `is_confirmed` are
    /// both false.
    pub(crate) fn is_overdue(&self) -> bool {
        self.overdue
    }

    /// Whether the follower is known to have all entries that were committed `lag` ago.
    pub(crate) fn lags_at_most(&self, now: Moment, lag: Duration) -> bool {
        self.proven && self.goal.is_none_or(|goal| now.since(goal.level_at) <= lag)
    }

    pub(super) fn sample(&mut self, now: Moment, stored: Index, ends: Ends, longest: Duration) {
        let reached = self.goal.is_some_and(|goal| stored >= goal.index);
        self.proven |= reached || stored >= ends.last;
        // Require at least one more entry, because the commit index stalls if all followers stall.
        let index = if self.proven { ends.commit.max(stored.next()) } else { ends.last };
        let next = Goal { index, set_at: now, level_at: now };
        self.goal = match self.goal {
            _ if stored >= ends.last => None,
            Some(goal) if !reached => Some(goal),
            Some(goal) if stored < ends.commit => Some(Goal { level_at: goal.set_at, ..next }),
            Some(_) | None => Some(next),
        };
        self.overdue = self.goal.is_some_and(|goal| now.since(goal.level_at) >= longest);
    }
}

/// How long a member may lack an entry and still count as healthy.
#[must_use]
pub fn longest_lag(election_timeout: Duration) -> Duration {
    election_timeout * 4
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The moments in `0..1_000` at which the follower keeps up, with an allowed lag of 100. `at`
    /// returns the stored, commit and last index for a moment.
    fn confirmed(at: impl Fn(u64) -> [u64; 3]) -> Vec<u64> {
        let mut pace = KeepingUp::default();
        let keeps_up = |now: &u64| {
            let [stored, commit, last] = at(*now).map(Index);
            pace.sample(Moment(*now), stored, Ends { commit, last }, Duration::from_micros(100));
            pace.is_confirmed()
        };
        (0..1_000).filter(keeps_up).collect()
    }

    #[test]
    fn neither_an_idle_log_nor_a_busy_one_makes_a_follower_slow() {
        assert_eq!(confirmed(|now| [5, 5, 5 + now / 950]).len(), 1_000);
        assert_eq!(confirmed(|now| [now, now + 10, now + 20]), Vec::from_iter(20..1_000));
    }

    #[test]
    fn a_follower_that_stores_nothing_is_noticed_though_nothing_is_committed() {
        assert_eq!(confirmed(|now| [5, 5, 5 + now]), Vec::from_iter(0..=100));
    }

    #[test]
    fn a_follower_that_stays_far_behind_never_keeps_up() {
        assert!(confirmed(|now| [now, now + 300, now + 300]).is_empty());
    }
}

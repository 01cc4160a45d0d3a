//! Whether a follower stores what its leader appends. Heartbeats do not show that: they are
//! answered while a disk hangs, and they pass a network that loses large packets.

use std::time::Duration;

use crate::node::{Node, Role};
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
struct Ends {
    commit: Index,
    last: Index,
}

impl KeepingUp {
    /// Whether the follower is known to keep up.
    pub(super) fn is_confirmed(&self) -> bool {
        self.proven && !self.overdue
    }

    /// Whether the follower is known to be too slow. On a new leader this and `is_confirmed` are
    /// both false.
    pub(crate) fn is_overdue(&self) -> bool {
        self.overdue
    }

    /// Whether the follower is known to have all that was committed this long ago.
    pub(crate) fn lags_at_most(&self, now: Moment, lag: Duration) -> bool {
        self.proven && self.goal.is_none_or(|goal| now.since(goal.level_at) <= lag)
    }

    fn sample(&mut self, now: Moment, stored: Index, ends: Ends, longest: Duration) {
        let reached = self.goal.is_some_and(|goal| stored >= goal.index);
        self.proven |= reached || stored >= ends.last;
        // Require at least one more entry: if all followers stall, so does the commit index.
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

impl Node {
    /// A leader compares what each follower and its own disk have stored with its log.
    pub(super) fn check_follower_pace(&mut self, now: Moment) {
        let ends = Ends { commit: self.commit, last: self.log.last().index };
        let longest = longest_lag(self.config.election_timeout) + self.slowness.write_delay * 2;
        let Role::Leader(leader) = &mut self.role else { return };
        for progress in leader.progress.values_mut() {
            progress.keeping_up.sample(now, progress.match_index, ends, longest);
        }
        // Followers can commit without the leader's disk, which is late only for what they commit.
        let committed = Ends { last: self.commit, ..ends };
        leader.own_disk.sample(now, self.log.durable(), committed, longest);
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

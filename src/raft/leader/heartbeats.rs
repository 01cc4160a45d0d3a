//! The leader's rounds of heartbeats and their replies, on which reads and check-quorum rely.
//!
//! Heartbeats are answered even if a disk hangs or the network loses large packets. So the leader
//! checks separately whether each follower stores the appended entries.

use std::time::Duration;

use crate::events::Note;
use crate::leader::progress::Progress;
use crate::message::Message;
use crate::node::{Node, Role};
use crate::types::{Index, Moment, NodeId};

/// The most rounds whose sending times a leader keeps. Times older than an election timeout are
/// dropped too. A reply to a forgotten round gives no read lease.
const ROUNDS_KNOWN: usize = 1 << 14;

impl Node {
    /// Sends heartbeats if they are due. They keep followers from campaigning, and the replies show
    /// where each log ends, which reveals lost appends.
    pub(super) fn beat_when_due(&mut self, now: Moment) {
        let interval = self.config.heartbeat;
        let last = self.log.last().index;
        if let Role::Leader(leader) = &mut self.role
            && now >= leader.heartbeat_due
        {
            leader.heartbeat_due = now + interval;
            leader.ends = [leader.ends[1], last];
            self.beat(now);
            self.ask_for_bids();
            self.trim_kept_entries(now);
        }
    }

    /// Sends one round of heartbeats to all other members.
    pub(crate) fn beat(&mut self, now: Moment) {
        let term = self.term();
        let commit = self.commit;
        let kept_behind = self.kept_after(now).min(self.log.last().index);
        let Role::Leader(leader) = &mut self.role else { return };
        leader.round += 1;
        let round = leader.round;
        // A read lease counts from now: no follower can have received this round earlier.
        leader.sent.push_back((round, now));
        let known = now - self.config.election_timeout;
        while leader.sent.len() > ROUNDS_KNOWN
            || leader.sent.front().is_some_and(|(_, sent)| *sent < known)
        {
            leader.sent.pop_front();
        }
        for (peer, progress) in &mut leader.progress {
            progress.round_begins(round);
            // A heartbeat has no `prev` to check, so it may commit only entries that are known to
            // match. The follower's later entries may differ from the leader's.
            let commit = commit.min(progress.match_index);
            self.out
                .messages
                .push((*peer, Message::Heartbeat { term, commit, round, kept_behind }));
        }
        self.send_fast_heartbeats(now);
    }

    /// Handles the reply to a heartbeat: the follower knew no newer leader when the round began. A
    /// majority of such replies confirms the reads that arrived before the round (dissertation
    /// §6.4). The read lease counts from when the round was sent, not from now.
    pub(crate) fn heartbeat_answered(
        &mut self,
        now: Moment,
        from: NodeId,
        round: u64,
        last: Index,
    ) {
        if last > Index(0)
            && let Role::Leader(leader) = &mut self.role
            && let Some(progress) = leader.progress.get_mut(&from)
            && let Some(acknowledged) = progress.check_log_end(round, last)
        {
            self.note(Note::WentBack { peer: from, acknowledged, last });
        }
        if !self.lost_its_log(from, last) {
            self.round_answered(now, from, round, Some(last));
        }
        if round == 0 {
            self.bytes_reported(now, from);
        }
    }

    /// Counts a reply to a round. `last` is where the follower's log ended after the appends that
    /// were sent before the round, if the reply shows that.
    pub(crate) fn round_answered(
        &mut self,
        now: Moment,
        from: NodeId,
        round: u64,
        last: Option<Index>,
    ) {
        let timeout = self.time_limit();
        let Role::Leader(leader) = &self.role else { return };
        let newest = leader.round;
        // A round that is too old to be found gives no read lease.
        let place = leader.sent.binary_search_by_key(&round, |(number, _)| *number);
        let sent = place.ok().and_then(|place| leader.sent.get(place)).map(|(_, sent)| *sent);
        if let Some(progress) = self.contacted(now, from) {
            if round > newest {
                self.note(Note::Dropped { from, what: "an answer to a round that has not begun" });
                return;
            }
            progress.acked_sent = progress.acked_sent.max(sent.unwrap_or_default());
            progress.acked_round = progress.acked_round.max(round);
            if let Some(last) = last {
                progress.detect_loss(round, last, now, timeout);
            }
            self.confirm_reads(now);
        }
    }

    /// Once the whole log is committed, sends the commit index to the followers that have all of
    /// it.
    ///
    /// After the last of a series of writes, watches on followers would otherwise wait for the next
    /// heartbeat. This repeats the latest heartbeat with the new commit index. It starts no round,
    /// and so confirms no new read and extends no read lease.
    pub(super) fn announce_commit(&mut self, now: Moment) {
        let Some(pause) = self.config.announce_pause else { return };
        let commit = self.commit;
        let is_due =
            |progress: &Progress| awaits(progress, commit) && now >= progress.announce_from;
        let Role::Leader(leader) = &self.role else { return };
        if commit < self.log.last().index || !leader.progress.values().any(is_due) {
            return;
        }
        let term = self.term();
        let round = leader.round;
        let kept_behind = self.kept_after(now).min(commit);
        let Role::Leader(leader) = &mut self.role else { return };
        for (peer, progress) in leader.progress.iter_mut().filter(|(_, it)| is_due(it)) {
            progress.announced = commit;
            progress.announce_from = now + pause;
            self.out
                .messages
                .push((*peer, Message::Heartbeat { term, commit, round, kept_behind }));
        }
    }

    /// Whether an announcement of the commit index to this follower is still pending.
    pub(crate) fn owes_announcement(&self, progress: &Progress) -> bool {
        self.config.announce_pause.is_some() && awaits(progress, self.commit)
    }
}

/// Whether the follower still needs to hear of `commit`. It must have the entries first, because a
/// heartbeat may commit only entries that are known to match.
fn awaits(progress: &Progress, commit: Index) -> bool {
    progress.connected && progress.match_index >= commit && progress.announced < commit
}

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

    /// Whether the follower is known to have all entries that were committed `lag` ago.
    pub(crate) fn lags_at_most(&self, now: Moment, lag: Duration) -> bool {
        self.proven && self.goal.is_none_or(|goal| now.since(goal.level_at) <= lag)
    }

    fn sample(&mut self, now: Moment, stored: Index, ends: Ends, longest: Duration) {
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

impl Node {
    /// On a leader, checks how far each follower and the leader's own disk lag behind the log.
    pub(super) fn check_follower_pace(&mut self, now: Moment) {
        let ends = Ends { commit: self.commit, last: self.log.last().index };
        let longest = longest_lag(self.config.election_timeout) + self.slowness.write_delay * 2;
        let Role::Leader(leader) = &mut self.role else { return };
        for progress in leader.progress.values_mut() {
            progress.keeping_up.sample(now, progress.match_index, ends, longest);
        }
        // The leader's own disk counts as late only if it lacks entries that are already committed.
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

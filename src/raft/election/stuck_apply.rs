//! Leading needs applying: a node whose state machine is stuck gives way to one that applies.
//!
//! Heartbeats do not wait for the state machine, so no timeout replaces such a leader. A fixed limit
//! would not do either, because one entry, such as a large delete, may take long on every node. So a
//! state machine is *stuck* only if another node has applied the same entries far sooner:
//!
//! * A leader whose state machine is late asks for bids, which say whether a voter has caught up.
//! * A follower knows that its leader applies, because that leader asks for no bids.
//!
//! A stuck node still votes and stores entries, so the others keep their quorum.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::events::TransferCause;
use crate::node::{Node, Role};
use crate::shared_delay::{FASTER_BY, LONGEST_WRITE_DELAY};
use crate::types::{Index, Moment, NodeId, Payload};

/// After this time without progress, a state machine is late, and is compared with the others.
const LATE: Duration = Duration::from_millis(500);

/// The shortest time without progress after which a state machine may count as stuck.
const STUCK: Duration = Duration::from_secs(3);

/// How many heartbeats pass until a voter's bids cover an entry that it has stored: one brings the
/// commit index, two are allowed for catching up, and one is a margin.
const BID_LAG: u32 = 4;

/// What a node has seen of its state machine's progress.
#[derive(Clone, Debug, Default)]
pub(crate) struct StatePace {
    /// The latest [`Input::StateSilent`](crate::Input::StateSilent).
    pub(crate) is_silent: bool,
    wait: Option<Wait>,
    /// Until this moment the state machine is not judged, because its work is known to be long.
    excused_until: Moment,
}

/// A time in which the state machine has work, and completes none.
#[derive(Clone, Debug)]
struct Wait {
    since: Moment,
    applied: Index,
    /// Stays set until the wait ends, whichever node leads.
    is_stuck: bool,
    /// On a leader, the voters that have stored the awaited entries.
    voters: BTreeMap<NodeId, Comparison>,
}

/// How another voter gets on with the entries that the leader waits for.
#[derive(Clone, Copy, Debug)]
struct Comparison {
    /// Earlier bids may not cover these entries.
    bids_from: Moment,
    has_applied: bool,
    /// When the leader should have applied them too.
    due: Moment,
}

impl StatePace {
    /// Leaves out a time in which the whole process was paused.
    pub(crate) fn skip(&mut self, pause: Duration) {
        if let Some(wait) = &mut self.wait {
            wait.since = wait.since + pause;
            wait.voters.values_mut().for_each(|voter| voter.due = voter.due + pause);
            self.excused_until = self.excused_until + pause;
        }
    }

    pub(crate) fn is_late(&self, now: Moment) -> bool {
        self.waited(now) >= LATE
    }

    pub(crate) fn is_stuck(&self) -> bool {
        self.wait.as_ref().is_some_and(|wait| wait.is_stuck)
    }

    /// Allows more time, because the work so far may have been as long for every node.
    pub(super) fn excuse(&mut self, now: Moment) {
        self.excused_until = self.excused_until.max(now + allowance(self.waited(now)));
    }

    fn waited(&self, now: Moment) -> Duration {
        self.wait.as_ref().map_or(Duration::ZERO, |wait| now.since(wait.since))
    }

    fn is_overdue(&self, now: Moment) -> bool {
        self.waited(now) >= STUCK && now >= self.excused_until
    }

    fn follow(&mut self, now: Moment, applied: Index, has_work: bool) {
        if self.wait.as_ref().is_some_and(|wait| wait.applied != applied || !has_work) {
            // Long work leaves more to do, such as freeing memory and sending events.
            if !self.is_stuck() {
                self.excuse(now);
            }
            self.wait = None;
        }
        if has_work && self.wait.is_none() {
            let voters = BTreeMap::new();
            self.wait = Some(Wait { since: now, applied, is_stuck: false, voters });
        }
    }

    fn set_stuck(&mut self) {
        self.wait.iter_mut().for_each(|wait| wait.is_stuck = true);
    }
}

impl Node {
    /// Times the state machine, and hands leadership over if it is stuck. Runs in each drain.
    pub(crate) fn check_state(&mut self, now: Moment) {
        let has_work = !self.applying.outstanding.is_empty() || self.state_pace.is_silent;
        self.state_pace.follow(now, self.applied_index(), has_work);
        let may_compare = self.priorities.surroundings.allows_comparing;
        if !may_compare || self.state_pace.waited(now) < self.config.heartbeat {
            return;
        }
        if self.leads() {
            self.append_test_entry(now);
            self.compare_with_voters(now);
            self.give_way(now);
        } else {
            self.compare_with_leader(now);
        }
    }

    /// Whether a leader needs bids to judge its state machine.
    pub(super) fn doubts_state(&self) -> bool {
        self.priorities.surroundings.allows_comparing && self.state_pace.is_late(self.last_drain)
    }

    /// Without writes, the voters need an entry with which to show that they apply.
    fn append_test_entry(&mut self, now: Moment) {
        let is_idle = self.applied_index() == self.log.last().index;
        if is_idle && self.state_pace.is_late(now) && !self.other_voters().is_empty() {
            let entry = self.append_own(Payload::Noop);
            let Role::Leader(leader) = &mut self.role else { return };
            leader.uncommitted_bytes += entry.weight();
        }
    }

    fn compare_with_leader(&mut self, now: Moment) {
        let hears_leader = self.hears_a_leader(now);
        let pace = &mut self.state_pace;
        pace.wait.iter_mut().for_each(|wait| wait.voters.clear());
        if !hears_leader {
            // The next leader needs time to ask for bids.
            pace.excused_until = pace.excused_until.max(now + LATE + self.config.election_timeout);
        } else if pace.is_overdue(now) {
            pace.set_stuck();
        }
    }

    fn compare_with_voters(&mut self, now: Moment) {
        let Role::Leader(leader) = &self.role else { return };
        let Some(wait) = &mut self.state_pace.wait else { return };
        let Some((awaited, _)) = self.applying.outstanding.front() else { return };
        let bids_from = now + self.config.heartbeat * BID_LAG;
        for (id, _) in leader.progress.iter().filter(|(_, it)| it.match_index >= *awaited) {
            let new = Comparison { bids_from, has_applied: false, due: now };
            let voter = wait.voters.entry(*id).or_insert(new);
            let bidder = self.priorities.bidders.get(id).filter(|it| it.heard >= voter.bids_from);
            let Some(bidder) = bidder.filter(|_| !voter.has_applied) else { continue };
            voter.has_applied = bidder.bid.is_caught_up;
            if !voter.has_applied {
                voter.due = bidder.heard + allowance(bidder.heard.since(wait.since));
            }
        }
    }

    fn give_way(&mut self, now: Moment) {
        let is_free = matches!(&self.role, Role::Leader(leader) if leader.transfer.is_none());
        if is_free
            && self.state_pace.is_overdue(now)
            && let Some(to) = self.applying_successor(now)
        {
            self.state_pace.set_stuck();
            self.start_transfer(now, None, to, TransferCause::Stuck);
        }
    }

    /// The best of the voters that have outrun this leader and can win an election. Any of them is
    /// better than a leader that answers nothing, so none has to wait or to have a higher rank.
    fn applying_successor(&self, now: Moment) -> Option<NodeId> {
        let voters = self.state_pace.wait.iter().flat_map(|wait| &wait.voters);
        let faster = voters.filter(|(_, voter)| voter.has_applied && now >= voter.due);
        let ranked = faster.filter_map(|(&id, _)| {
            self.level_voter(now, id)?;
            let bid = &self.bidder(now, id)?.bid;
            let can_win = self.membership.voters().any(|voter| voter == id)
                && self.membership.reached(|voter| voter == id || bid.reaches.contains(&voter));
            let is_untried = self.priorities.failed_target.is_none_or(|(failed, _)| failed != id);
            let merit = (is_untried, self.could_lead(now, id, bid), bid.trouble.rank(bid.priority));
            (bid.is_fit && bid.is_caught_up && can_win).then_some((merit, id))
        });
        ranked.max().map(|(_, id)| id)
    }
}

/// How much more time a state machine gets for work that has taken this long elsewhere.
fn allowance(took: Duration) -> Duration {
    (took * (FASTER_BY - 1)).min(LONGEST_WRITE_DELAY)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_overdue_later_after_a_slow_entry_or_a_pause_of_the_node() {
        let at = |ms: u64| Moment(ms * 1_000);
        for (took, pause, overdue) in [
            (0, 0, 3_000),
            (0, 700, 3_700),
            (1_500, 0, 6_000),
            (1_500, 700, 6_700),
            (2_500, 0, 8_500),
        ] {
            let mut pace = StatePace::default();
            pace.follow(at(0), Index(1), true);
            pace.follow(at(took), Index(2), true);
            pace.skip(Duration::from_millis(pause));
            assert_eq!([499, 500].map(|ms| pace.is_late(at(took + pause + ms))), [false, true]);
            assert_eq!([overdue - 1, overdue].map(|ms| pace.is_overdue(at(ms))), [false, true]);
            pace.follow(at(overdue), Index(2), false);
            assert!(!pace.is_late(at(overdue)));
        }
    }
}

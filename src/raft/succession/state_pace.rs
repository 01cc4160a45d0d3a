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

use super::{Bidder, Succession};
use crate::config::Config;
use crate::log::applying::Applying;
use crate::types::{Index, Moment, NodeId};
use crate::write_delay::{FASTER_BY, LONGEST_WRITE_DELAY};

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
    is_silent: bool,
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
    pub(crate) fn is_silent(&self) -> bool {
        self.is_silent
    }

    pub(crate) fn set_silent(&mut self, is_silent: bool) {
        self.is_silent = is_silent;
    }

    /// Times the state machine. Runs in each drain.
    pub(crate) fn measure(&mut self, now: Moment, applying: &Applying) {
        self.follow(now, applying.applied(), applying.awaited().is_some() || self.is_silent);
    }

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
    pub(crate) fn excuse(&mut self, now: Moment) {
        self.excused_until = self.excused_until.max(now + allowance(self.waited(now)));
    }

    fn waited(&self, now: Moment) -> Duration {
        self.wait.as_ref().map_or(Duration::ZERO, |wait| now.since(wait.since))
    }

    pub(super) fn is_overdue(&self, now: Moment) -> bool {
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

    pub(super) fn set_stuck(&mut self) {
        if let Some(wait) = &mut self.wait {
            wait.is_stuck = true;
        }
    }

    /// Whether the state machine has waited long enough to be compared with the others.
    pub(crate) fn needs_comparing(
        &self,
        now: Moment,
        config: &Config,
        succession: &Succession,
    ) -> bool {
        succession.surroundings.allows_priorities && self.waited(now) >= config.heartbeat
    }

    /// Judges a follower's state machine. Its leader applies, or it would ask for bids.
    pub(crate) fn compare_with_leader(&mut self, now: Moment) {
        self.forget_voters();
        if self.is_overdue(now) {
            self.set_stuck();
        }
    }

    /// Gives the next leader time to ask for bids.
    pub(crate) fn await_leader(&mut self, now: Moment, config: &Config) {
        self.forget_voters();
        self.excused_until = self.excused_until.max(now + LATE + config.election_timeout);
    }

    fn forget_voters(&mut self) {
        if let Some(wait) = &mut self.wait {
            wait.voters.clear();
        }
    }

    /// On a leader, notes the latest bid of a voter that has stored the awaited entries.
    pub(super) fn compare(
        &mut self,
        now: Moment,
        config: &Config,
        id: NodeId,
        bidder: Option<&Bidder>,
    ) {
        let Some(wait) = &mut self.wait else { return };
        let bids_from = now + config.heartbeat * BID_LAG;
        let new = Comparison { bids_from, has_applied: false, due: now };
        let voter = wait.voters.entry(id).or_insert(new);
        let Some(bidder) = bidder.filter(|it| it.heard >= voter.bids_from && !voter.has_applied)
        else {
            return;
        };
        voter.has_applied = bidder.bid.is_caught_up;
        if !voter.has_applied {
            voter.due = bidder.heard + allowance(bidder.heard.since(wait.since));
        }
    }

    /// The voters that applied the awaited entries so long ago that this leader should have too.
    pub(super) fn faster_voters(&self, now: Moment) -> impl Iterator<Item = NodeId> {
        let voters = self.wait.iter().flat_map(|wait| &wait.voters);
        voters.filter(move |(_, it)| it.has_applied && now >= it.due).map(|(id, _)| *id)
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

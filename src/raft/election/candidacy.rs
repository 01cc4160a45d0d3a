//! Whether a node could lead, if it were elected.

use crate::config::Config;
use crate::election::ElectionState;
use crate::log::applying::Applying;
use crate::log::disk::Disk;
use crate::state::RaftState;
use crate::succession::state_pace::StatePace;
use crate::types::Moment;

/// What decides whether this node may campaign.
pub(crate) struct Candidacy<'a> {
    pub(crate) config: &'a Config,
    pub(crate) state: &'a RaftState,
    pub(crate) election: &'a ElectionState,
    pub(crate) disk: &'a Disk,
    pub(crate) applying: &'a Applying,
    pub(crate) state_pace: &'a StatePace,
}

impl Candidacy<'_> {
    /// Whether this node could lead: it has not been removed, its disk responds, and it has a state
    /// to apply entries to. If its state machine is stuck, it campaigns only when another voter
    /// lacks its entries: that voter may be unable to win until this node has led and handed over.
    pub(crate) fn may_campaign(&self, now: Moment) -> bool {
        (self.state.is_voter() || self.removal_is_pending() || self.is_needed())
            && !self.state.went_back()
            && self.disk.longest_wait(now) < self.config.election_timeout
            && (!self.applying.awaits_state(self.state.log()) || self.must_hand_over_log())
            && (!self.state_pace.is_stuck() || self.election.has_newer_log)
    }

    /// Whether this node's removal is in its log but not known to be committed. It may be the only
    /// node with that entry, so the cluster may need it to lead (dissertation §4.2.2). Its own vote
    /// does not count.
    fn removal_is_pending(&self) -> bool {
        self.state.uncommitted_change().is_some_and(|old| old.votes(self.state.id()))
    }

    /// Whether the cluster needs this node to lead although it is not a voter.
    ///
    /// Another node's log may end with an entry that promotes this node, although the rest of the
    /// cluster lost that entry. That node needs this node's vote, so the voters may be unable to
    /// elect one of their own. This node has the newest log, and leads until the voters have it
    /// too.
    fn is_needed(&self) -> bool {
        self.election.has_newer_log && self.state.membership().member(self.state.id()).is_some()
    }

    /// Whether this node has to lead although its state is wrong; see [`Trust`](crate::Trust).
    fn must_hand_over_log(&self) -> bool {
        let is_wrong = self.applying.has_wrong_state() && !self.applying.is_installing();
        is_wrong && self.election.has_newer_log
    }
}

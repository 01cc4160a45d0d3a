//! How a leader judges the voters that could take over from it.

use std::cmp::Reverse;
use std::time::Duration;

use super::bid::{Bid, Rank, Trouble};
use super::{Bidder, Succession};
use crate::config::Config;
use crate::leader::Leader;
use crate::leader::progress::{Progress, ProgressState};
use crate::state::RaftState;
use crate::types::{Moment, NodeId};

/// For how many election timeouts an operator's choice of leader overrides ranks, unless that leader
/// is in severe trouble.
const CHOICE_LASTS: u32 = 120;

/// The most election timeouts that a leader in severe trouble waits for a voter with less trouble.
/// If that leader stays, an outage is certain, whereas a voter's earlier failures only make an
/// outage likely. A voter without failures has a shorter wait, so it still comes first.
const LONGEST_RELIEF_WAIT: u32 = 6;

/// A leader's view of its possible successors.
pub(crate) struct Successors<'a> {
    pub(crate) config: &'a Config,
    pub(crate) state: &'a RaftState,
    pub(crate) leader: &'a Leader,
    pub(crate) succession: &'a Succession,
}

impl Successors<'_> {
    /// The record of a follower with its new bid.
    pub(super) fn with_bid(&self, now: Moment, from: NodeId, bid: Bid) -> Bidder {
        let previous = self.bidder(now, from).filter(|it| it.bid.is_fit);
        let relieves_since = previous.and_then(|it| it.relieves_since).unwrap_or(now);
        let relieves_since = self.ends_outage(&bid).then_some(relieves_since);
        let previous = previous.filter(|it| it.bid.trouble <= bid.trouble);
        let fit_since = previous.map_or(now, |it| it.fit_since);
        Bidder { bid, heard: now, fit_since, relieves_since }
    }

    /// Whether the bidder would accept the writes that this leader refuses.
    fn ends_outage(&self, bid: &Bid) -> bool {
        self.succession.trouble() == Trouble::Severe && bid.trouble < Trouble::Severe
    }

    /// The best of these voters, which have outrun the leader's state machine, that can win an
    /// election. Any of them is better than a leader that answers nothing, so none has to wait or to
    /// have a higher rank.
    pub(super) fn best_of_faster(
        &self,
        now: Moment,
        faster: impl Iterator<Item = NodeId>,
    ) -> Option<NodeId> {
        let ranked = faster.filter_map(|id| {
            self.level_voter(now, id)?;
            let bid = &self.bidder(now, id)?.bid;
            let reaches = |voter| voter == id || bid.reaches.contains(&voter);
            let can_win = self.state.stays_voter(id) && self.state.membership().reached(reaches);
            let is_untried = self.succession.failed_target.is_none_or(|(failed, _)| failed != id);
            let merit = (is_untried, self.could_lead(now, id, bid), bid.trouble.rank(bid.priority));
            (bid.is_fit && bid.is_caught_up && can_win).then_some((merit, id))
        });
        ranked.max().map(|(_, id)| id)
    }

    /// Whether a voter with less trouble may soon take over from this leader. This is assumed while
    /// the leader is too new to have heard bids, or a bidder is too new to have probed the other
    /// voters.
    pub(crate) fn expects_relief(&self, now: Moment) -> bool {
        let is_new = |since: Moment| now.since(since) < self.config.election_timeout;
        let is_better = |id: NodeId, it: &Bidder| {
            let may_lead =
                it.relieves_since.is_none_or(is_new) || self.could_lead(now, id, &it.bid);
            it.bid.is_fit && it.bid.trouble < self.succession.trouble() && may_lead
        };
        let may_relieve = |id: NodeId| {
            is_new(self.leader.since()) || self.bidder(now, id).is_some_and(|it| is_better(id, it))
        };
        self.state.membership().voters().any(|id| id != self.state.id() && may_relieve(id))
    }

    /// The ready voter of higher rank that takes over next, and how long it must still wait.
    pub(crate) fn next_by_rank(&self, now: Moment) -> Option<(NodeId, Duration)> {
        if !self.succession.surroundings.allows_priorities {
            return None;
        }
        let timeout = self.config.election_timeout;
        let chosen = self.succession.chosen.filter(|(term, _)| *term == self.state.term());
        let chosen = chosen.filter(|_| self.succession.trouble() < Trouble::Severe);
        let own = self.succession.trouble().rank(self.config.priority);
        let kept =
            chosen.map_or(Duration::ZERO, |(_, at)| (at + timeout * CHOICE_LASTS).since(now));
        let ready = self.succession.bidders.keys().filter_map(|id| {
            let (rank, wait) = self.ready_bid(now, *id)?;
            (rank > own).then_some((*id, rank, wait.max(kept)))
        });
        // Waiting briefly for a higher rank saves a second transfer.
        let best =
            ready.min_by_key(|(_, rank, wait)| (*wait > kept.max(timeout), Reverse(*rank), *wait));
        best.map(|(id, _, wait)| (id, wait))
    }

    /// Picks from the up-to-date voters: first by the highest rank, then by the shortest distance.
    pub(super) fn nearest_successor(&self, now: Moment) -> Option<NodeId> {
        let failed = self.succession.failed_target.filter(|(_, until)| now < *until);
        let ranked = self.state.membership().voters().filter_map(|id| {
            let progress = self.level_voter(now, id)?;
            let is_able = failed.is_none_or(|(target, _)| target != id)
                && self.bidder(now, id).is_none_or(|it| self.could_lead(now, id, &it.bid));
            let is_steady = !self.succession.failures.are_repeated(now, id);
            let bid = self.ready_bid(now, id).filter(|(_, wait)| is_steady || wait.is_zero());
            let trouble = self.bidder(now, id).map_or(Trouble::None, |it| it.bid.trouble);
            let rank = bid.map_or(trouble.rank(0), |(rank, _)| rank);
            // Differences below a millisecond are noise.
            let round_trip = self.succession.surroundings.round_trips.get(&id);
            let nearness = round_trip.map(|time| Reverse(time.as_millis()));
            Some(((is_able, rank, nearness, progress.match_index, progress.last_contact), id))
        });
        ranked.max().map(|(_, id)| id)
    }

    /// The extra time that a transfer to a distant node needs: one round trip for the last entries,
    /// and one until the node's vote request arrives.
    pub(super) fn travel_time(&self, to: NodeId) -> Duration {
        let round_trip = self.succession.surroundings.round_trips.get(&to);
        round_trip.map_or(Duration::ZERO, |time| (*time * 2).min(self.config.election_timeout))
    }

    /// The rank and the remaining wait of a voter that could take over without an outage.
    fn ready_bid(&self, now: Moment, id: NodeId) -> Option<(Rank, Duration)> {
        self.level_voter(now, id)?;
        let bidder @ Bidder { bid, .. } = self.bidder(now, id)?;
        let is_ready = bid.is_caught_up && self.could_lead(now, id, bid);
        is_ready
            .then(|| (bid.trouble.rank(bid.priority), self.wait_end(now, id, bidder).since(now)))
    }

    /// When a bidder has been fit for long enough to take over.
    fn wait_end(&self, now: Moment, id: NodeId, bidder: &Bidder) -> Moment {
        let timeout = self.config.election_timeout;
        let wait = self.succession.failures.wait(now, timeout, id);
        let usual = bidder.fit_since + wait;
        let latest = bidder.relieves_since.unwrap_or(now) + timeout * LONGEST_RELIEF_WAIT;
        if self.ends_outage(&bidder.bid) { usual.min(latest) } else { usual }
    }

    /// Whether the bidder is fit and reaches every voter that this leader hears. A bidder that
    /// reaches only a majority could win, but would leave the other voters without a leader.
    pub(super) fn could_lead(&self, now: Moment, id: NodeId, bid: &Bid) -> bool {
        let reaches = |voter: NodeId| voter == id || bid.reaches.contains(&voter);
        let is_recent = |it: &Progress| {
            it.connected && now.since(it.last_contact) < self.config.election_timeout
        };
        let is_heard = |voter: &NodeId| self.leader.follower(*voter).is_some_and(is_recent);
        let reaches_all = self.state.membership().voters().filter(is_heard).all(reaches);
        bid.is_fit && reaches_all && self.state.membership().reached(reaches)
    }

    pub(super) fn bidder(&self, now: Moment, id: NodeId) -> Option<&Bidder> {
        let bidder = self.succession.bidders.get(&id);
        bidder.filter(|it| now.since(it.heard) < self.config.election_timeout)
    }

    /// The progress of a voter that answers, and that would have the whole log before a transfer
    /// times out. It need not have the whole log yet, because under load no follower does.
    pub(super) fn level_voter(&self, now: Moment, id: NodeId) -> Option<&Progress> {
        let longest_lag = self.config.election_timeout / 2 + self.travel_time(id);
        self.leader.follower(id).filter(|progress| {
            let has_all = progress.match_index == self.state.last_index();
            let follows = progress.state == ProgressState::Replicate
                && progress.keeping_up.lags_at_most(now, longest_lag);
            self.state.membership().votes(id)
                && progress.connected
                && !progress.needs_snapshot()
                && now.since(progress.last_contact) < self.config.heartbeat * 2
                && (has_all || follows)
        })
    }
}

//! How a leader chooses its successor: unasked for a higher rank, or when a transfer names no
//! target. `priority` has the followers' side.

use std::cmp::Reverse;
use std::time::Duration;

use super::priority::{Bid, Priorities, Rank, Trouble};
use crate::leader::progress::{Progress, ProgressState};
use crate::node::{Node, Role};
use crate::notes::TransferCause;
use crate::types::{Moment, NodeId};

/// For how many election timeouts an operator's choice of leader overrides ranks, unless that leader
/// is in severe trouble.
const CHOICE_LASTS: u32 = 120;

/// A follower's latest bid.
#[derive(Clone, Debug)]
pub(crate) struct Bidder {
    bid: Bid,
    heard: Moment,
    /// Since when its bids have been fit and without a gap, and its trouble has not lessened.
    fit_since: Moment,
}

impl Priorities {
    /// Whether a node has neither withdrawn its bid nor closed its connection.
    pub(super) fn still_bids(&self, id: NodeId) -> bool {
        self.bidders.get(&id).is_some_and(|it| it.bid.is_fit)
    }
}

impl Node {
    /// Records a bid, and hands over if its sender should lead now.
    pub(super) fn bid_received(&mut self, now: Moment, from: NodeId, bid: Bid) {
        let Role::Leader(leader) = &self.role else { return };
        let is_free = leader.transfer.is_none() && self.is_settled_leader();
        let previous = self.bidder(now, from).filter(|it| it.bid.is_fit);
        let previous = previous.filter(|it| it.bid.trouble <= bid.trouble);
        let fit_since = previous.map_or(now, |it| it.fit_since);
        let is_relief = bid.trouble < self.trouble();
        self.priorities.bidders.insert(from, Bidder { bid, heard: now, fit_since });
        if is_free && self.next_by_rank(now) == Some((from, Duration::ZERO)) {
            let cause = if is_relief { TransferCause::Trouble } else { TransferCause::Priority };
            self.start_transfer(now, None, from, cause);
        }
    }

    /// Whether a voter with less trouble may soon take over from this leader. A new leader has not
    /// heard the bids yet.
    #[must_use]
    pub fn expects_relief(&self, now: Moment) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let is_new = now.since(leader.since) < self.config.election_timeout;
        let is_better = |it: &Bidder| it.bid.is_fit && it.bid.trouble < self.trouble();
        let may_relieve = |id: NodeId| is_new || self.bidder(now, id).is_some_and(is_better);
        self.membership.voters().any(|id| id != self.config.id && may_relieve(id))
    }

    /// The ready voter of higher rank that takes over next, and how long it must still wait.
    pub(crate) fn next_by_rank(&self, now: Moment) -> Option<(NodeId, Duration)> {
        if !self.priorities.surroundings.allows_priorities {
            return None;
        }
        let timeout = self.config.election_timeout;
        let chosen = self.priorities.chosen.filter(|(term, _)| *term == self.term());
        let chosen = chosen.filter(|_| self.trouble() < Trouble::Severe);
        let own = self.trouble().rank(self.config.priority);
        let kept =
            chosen.map_or(Duration::ZERO, |(_, at)| (at + timeout * CHOICE_LASTS).since(now));
        let ready = self.priorities.bidders.keys().filter_map(|id| {
            let (rank, wait) = self.ready_bid(now, *id)?;
            (rank > own).then_some((*id, rank, wait.max(kept)))
        });
        // Waiting briefly for a higher rank saves a second transfer.
        let best =
            ready.min_by_key(|(_, rank, wait)| (*wait > kept.max(timeout), Reverse(*rank), *wait));
        best.map(|(id, _, wait)| (id, wait))
    }

    /// Among the level voters, the nearest of those with the highest rank.
    pub(super) fn nearest_successor(&self, now: Moment) -> Option<NodeId> {
        let failed = self.priorities.failed_target.filter(|(_, until)| now < *until);
        let ranked = self.membership.voters().filter_map(|id| {
            let progress = self.level_voter(now, id)?;
            let is_able = failed.is_none_or(|(target, _)| target != id)
                && self.bidder(now, id).is_none_or(|it| self.could_lead(now, id, &it.bid));
            let is_steady = !self.priorities.failures.are_repeated(now, id);
            let bid = self.ready_bid(now, id).filter(|(_, wait)| is_steady || wait.is_zero());
            let trouble = self.bidder(now, id).map_or(Trouble::None, |it| it.bid.trouble);
            let rank = bid.map_or(trouble.rank(0), |(rank, _)| rank);
            // Differences below a millisecond are noise.
            let round_trip = self.priorities.surroundings.round_trips.get(&id);
            let nearness = round_trip.map(|time| Reverse(time.as_millis()));
            Some(((is_able, rank, nearness, progress.match_index, progress.last_contact), id))
        });
        ranked.max().map(|(_, id)| id)
    }

    /// The extra time that a transfer to a distant node needs: one round trip for the last entries,
    /// and one until the node's vote request arrives.
    pub(super) fn travel_time(&self, to: NodeId) -> Duration {
        let round_trip = self.priorities.surroundings.round_trips.get(&to);
        round_trip.map_or(Duration::ZERO, |time| (*time * 2).min(self.config.election_timeout))
    }

    /// The rank and the remaining wait of a voter that could take over without an outage.
    fn ready_bid(&self, now: Moment, id: NodeId) -> Option<(Rank, Duration)> {
        self.level_voter(now, id)?;
        let Bidder { bid, fit_since, .. } = self.bidder(now, id)?;
        let wait = self.priorities.failures.wait(now, self.config.election_timeout, id);
        let is_ready = bid.is_caught_up && self.could_lead(now, id, bid);
        is_ready.then(|| (bid.trouble.rank(bid.priority), (*fit_since + wait).since(now)))
    }

    /// Whether the bidder is fit and reaches every voter that this leader hears. With only a
    /// majority it could win, but would leave the other voters without a leader.
    fn could_lead(&self, now: Moment, id: NodeId, bid: &Bid) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let reaches = |voter: NodeId| voter == id || bid.reaches.contains(&voter);
        let is_recent = |it: &Progress| {
            it.connected && now.since(it.last_contact) < self.config.election_timeout
        };
        let is_heard = |voter: &NodeId| leader.progress.get(voter).is_some_and(is_recent);
        let reaches_all = self.membership.voters().filter(is_heard).all(reaches);
        bid.is_fit && reaches_all && self.membership.reached(reaches)
    }

    fn bidder(&self, now: Moment, id: NodeId) -> Option<&Bidder> {
        let bidder = self.priorities.bidders.get(&id);
        bidder.filter(|it| now.since(it.heard) < self.config.election_timeout)
    }

    /// The progress of a voter that answers, and that would have the whole log before a transfer
    /// times out. Under load no follower has all of it.
    fn level_voter(&self, now: Moment, id: NodeId) -> Option<&Progress> {
        let Role::Leader(leader) = &self.role else { return None };
        let longest_lag = self.config.election_timeout / 2 + self.travel_time(id);
        leader.progress.get(&id).filter(|progress| {
            let has_all = progress.match_index == self.log.last().index;
            let follows = progress.state == ProgressState::Replicate
                && progress.keeping_up.lags_at_most(now, longest_lag);
            self.membership.votes(id)
                && progress.connected
                && !progress.needs_snapshot()
                && now.since(progress.last_contact) < self.config.heartbeat * 2
                && (has_all || follows)
        })
    }
}

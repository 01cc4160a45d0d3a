//! Leadership transfer (dissertation §3.10). The leader stops accepting proposals, and waits until
//! the target has its whole log and all pending writes are committed. It then asks the target to
//! campaign at once. A planned change of leader therefore leaves no write with an unknown outcome,
//! unless the state machine is late and has no room for it.
//!
//! The leader picks the successor itself if a voter has a higher rank, or a transfer has no target.
//! `leadership_bids` has the followers' side.

use std::cmp::Reverse;
use std::time::Duration;

use crate::effects::Refusal;
use crate::election::leadership_bids::{Bid, Priorities, PriorityStep, Rank, Trouble};
use crate::events::{Note, StepDownReason, TransferCause};
use crate::leader::progress::{Progress, ProgressState};
use crate::message::Message;
use crate::node::{Node, Role};
use crate::types::{Moment, NodeId, Ticket};

/// A transfer that is under way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    /// The request to answer. `None` if the leader started the transfer itself.
    ticket: Option<Ticket>,
    /// When the transfer is abandoned.
    deadline: Moment,
    /// When TimeoutNow was last sent to the target.
    sent_at: Option<Moment>,
}

impl Transfer {
    fn refusal(self) -> Option<(Ticket, Refusal)> {
        Some((self.ticket?, Refusal::TransferFailed))
    }
}

impl Node {
    /// Starts a transfer, for an operator or before a shutdown. The ticket is answered when the
    /// target leads or the transfer has failed.
    pub(crate) fn transfer_leadership(&mut self, now: Moment, ticket: Ticket, to: Option<NodeId>) {
        match self.transfer_target(now, to) {
            Err(refusal) => self.out.refused.push((ticket, refusal)),
            Ok(None) => {
                self.priorities.chosen = Some((self.term(), now));
                self.out.done.push(ticket);
            }
            Ok(Some(to)) => {
                let surroundings = &self.priorities.surroundings;
                if surroundings.allows_priorities && !surroundings.is_stopping {
                    self.send_priority(to, PriorityStep::Chosen);
                }
                self.start_transfer(now, Some(ticket), to, TransferCause::Asked);
            }
        }
    }

    pub(super) fn start_transfer(
        &mut self,
        now: Moment,
        ticket: Option<Ticket>,
        to: NodeId,
        cause: TransferCause,
    ) {
        self.note(Note::Transfers { to, cause });
        let deadline = now + self.time_limit() + self.travel_time(to);
        let Role::Leader(leader) = &mut self.role else { return };
        leader.transfer = Some(Transfer { to, ticket, deadline, sent_at: None });
    }

    /// Chooses and checks the target. Returns `None` if there is nothing to do.
    fn transfer_target(&self, now: Moment, to: Option<NodeId>) -> Result<Option<NodeId>, Refusal> {
        let Role::Leader(leader) = &self.role else {
            return Err(self.leader.map_or(Refusal::NoLeader, Refusal::NotLeader));
        };
        if let Some(transfer) = &leader.transfer {
            return Err(Refusal::Transferring(transfer.to));
        }
        // The target is already the leader.
        if to == Some(self.config.id) {
            return Ok(None);
        }
        let to = to.or_else(|| self.nearest_successor(now));
        let to = to.or_else(|| self.best_successor()).ok_or(Refusal::NoTarget)?;
        let votes = self.membership.voters().any(|voter| voter == to);
        if votes { Ok(Some(to)) } else { Err(Refusal::NoTarget) }
    }

    /// Runs in each drain of a leader. Sends TimeoutNow once the target has the whole log, and
    /// repeats it every heartbeat in case it is lost.
    pub(crate) fn drive_transfer(&mut self, now: Moment) {
        let Role::Leader(leader) = &mut self.role else { return };
        let Some(transfer) = &mut leader.transfer else { return };
        let to = transfer.to;
        let votes = self.membership.voters().any(|voter| voter == to);
        let is_withdrawn = transfer.ticket.is_none() && !self.priorities.still_bids(to);
        if now >= transfer.deadline || !votes || is_withdrawn {
            return self.give_up_transfer(now);
        }
        let last = self.log.last().index;
        let level = leader.progress.get(&to).is_some_and(|progress| progress.match_index == last);
        // No write may be left pending: every entry must be committed and handed out. A late state
        // machine may never take the rest.
        let waits_in_vain = self.commit == last && self.state_pace.is_late(now);
        let answered = self.applying.handed == last || waits_in_vain;
        let again = transfer.sent_at.is_none_or(|at| now.since(at) >= self.config.heartbeat);
        if again && answered && level {
            transfer.sent_at = Some(now);
            // From now on the target may win at any time, even if the transfer is abandoned,
            // because voters elect it despite their read lease promise. So the read lease ends for
            // this term.
            leader.lease_from = Moment(u64::MAX);
            let term = self.term();
            self.send(to, Message::TimeoutNow { term });
        }
    }

    /// Abandons a transfer that timed out or whose target can no longer lead. The leader accepts
    /// proposals again.
    fn give_up_transfer(&mut self, now: Moment) {
        let Role::Leader(leader) = &mut self.role else { return };
        if let Some(transfer) = leader.transfer.take() {
            self.note(Note::TransferFailed { to: transfer.to });
            let timeout = self.config.election_timeout;
            self.priorities.failed_target = Some((transfer.to, now + timeout * 4));
            if transfer.ticket.is_none() {
                self.priorities.failures.add(now, timeout, transfer.to);
                self.priorities.bidders.remove(&transfer.to);
            }
            self.out.refused.extend(transfer.refusal());
        }
    }

    /// Handles the end of leadership during a transfer. A higher term may come from the target or
    /// from any other node, so the result is open until the new leader is known.
    pub(crate) fn await_successor(&mut self, transfer: Transfer, why: StepDownReason) {
        if why == StepDownReason::HigherTerm {
            let deadline = transfer.deadline + self.time_limit();
            self.handed_over = Some(Transfer { deadline, ..transfer });
        } else {
            self.out.refused.extend(transfer.refusal());
        }
    }

    /// Reports a transfer that is still waiting for the next leader as failed.
    pub(crate) fn forget_successor(&mut self) {
        if let Some(transfer) = self.handed_over.take() {
            self.note(Note::TransferFailed { to: transfer.to });
            self.out.refused.extend(transfer.refusal());
        }
    }

    /// Completes or fails the waiting transfer once a leader is known or its deadline has passed.
    pub(crate) fn check_successor(&mut self, now: Moment) {
        let Some(Transfer { to, ticket, deadline, .. }) = self.handed_over else { return };
        match self.leader {
            Some(leader) if leader == to => {
                self.handed_over = None;
                self.out.done.extend(ticket);
            }
            None if now < deadline => {}
            Some(_) | None => self.forget_successor(),
        }
    }

    /// Campaigns at the leader's request. Pre-votes are skipped, because nodes that hear the leader
    /// would refuse them. The vote requests are marked as part of a transfer.
    pub(crate) fn timeout_now(&mut self, now: Moment, from: NodeId) {
        let follows = matches!(self.role, Role::Follower) && self.leader == Some(from);
        if follows && self.may_campaign(now) && !self.withdraws_bid(now) {
            self.priorities.failures.expect(self.term().next(), self.config.id);
            self.campaign_asked = true;
            self.campaign(now);
        }
    }
}

/// For how many election timeouts an operator's choice of leader overrides ranks, unless that leader
/// is in severe trouble.
const CHOICE_LASTS: u32 = 120;

/// The most election timeouts that a leader in severe trouble waits for a voter with less trouble.
/// If that leader stays, an outage is certain, whereas a voter's earlier failures only make an
/// outage likely. A voter without failures has a shorter wait, so it still comes first.
const LONGEST_RELIEF_WAIT: u32 = 6;

/// A follower's latest bid.
#[derive(Clone, Debug)]
pub(crate) struct Bidder {
    pub(super) bid: Bid,
    pub(super) heard: Moment,
    /// Since when it has reported itself fit without a gap. Restarts if its trouble decreases.
    fit_since: Moment,
    /// Since when its bids have offered to relieve a leader in severe trouble, without a gap.
    relieves_since: Option<Moment>,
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
        let relieves_since = previous.and_then(|it| it.relieves_since).unwrap_or(now);
        let relieves_since = self.ends_outage(&bid).then_some(relieves_since);
        let previous = previous.filter(|it| it.bid.trouble <= bid.trouble);
        let fit_since = previous.map_or(now, |it| it.fit_since);
        let is_relief = bid.trouble < self.trouble();
        self.priorities.bidders.insert(from, Bidder { bid, heard: now, fit_since, relieves_since });
        if is_free && self.next_by_rank(now) == Some((from, Duration::ZERO)) {
            let cause = if is_relief { TransferCause::Trouble } else { TransferCause::Priority };
            self.start_transfer(now, None, from, cause);
        }
    }

    /// Whether the bidder would accept the writes that this leader refuses.
    fn ends_outage(&self, bid: &Bid) -> bool {
        self.trouble() == Trouble::Severe && bid.trouble < Trouble::Severe
    }

    /// Whether a voter with less trouble may soon take over from this leader. This is assumed while
    /// the leader is too new to have heard bids, or a bidder is too new to have probed the other
    /// voters.
    #[must_use]
    pub fn expects_relief(&self, now: Moment) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let is_new = |since: Moment| now.since(since) < self.config.election_timeout;
        let is_better = |id: NodeId, it: &Bidder| {
            let may_lead =
                it.relieves_since.is_none_or(is_new) || self.could_lead(now, id, &it.bid);
            it.bid.is_fit && it.bid.trouble < self.trouble() && may_lead
        };
        let may_relieve = |id: NodeId| {
            is_new(leader.since) || self.bidder(now, id).is_some_and(|it| is_better(id, it))
        };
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

    /// Picks from the up-to-date voters: first by the highest rank, then by the shortest distance.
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
        let bidder @ Bidder { bid, .. } = self.bidder(now, id)?;
        let is_ready = bid.is_caught_up && self.could_lead(now, id, bid);
        is_ready
            .then(|| (bid.trouble.rank(bid.priority), self.wait_end(now, id, bidder).since(now)))
    }

    /// When a bidder has been fit for long enough to take over.
    fn wait_end(&self, now: Moment, id: NodeId, bidder: &Bidder) -> Moment {
        let timeout = self.config.election_timeout;
        let wait = self.priorities.failures.wait(now, timeout, id);
        let usual = bidder.fit_since + wait;
        let latest = bidder.relieves_since.unwrap_or(now) + timeout * LONGEST_RELIEF_WAIT;
        if self.ends_outage(&bidder.bid) { usual.min(latest) } else { usual }
    }

    /// Whether the bidder is fit and reaches every voter that this leader hears. A bidder that
    /// reaches only a majority could win, but would leave the other voters without a leader.
    pub(super) fn could_lead(&self, now: Moment, id: NodeId, bid: &Bid) -> bool {
        let Role::Leader(leader) = &self.role else { return false };
        let reaches = |voter: NodeId| voter == id || bid.reaches.contains(&voter);
        let is_recent = |it: &Progress| {
            it.connected && now.since(it.last_contact) < self.config.election_timeout
        };
        let is_heard = |voter: &NodeId| leader.progress.get(voter).is_some_and(is_recent);
        let reaches_all = self.membership.voters().filter(is_heard).all(reaches);
        bid.is_fit && reaches_all && self.membership.reached(reaches)
    }

    pub(super) fn bidder(&self, now: Moment, id: NodeId) -> Option<&Bidder> {
        let bidder = self.priorities.bidders.get(&id);
        bidder.filter(|it| now.since(it.heard) < self.config.election_timeout)
    }

    /// The progress of a voter that answers, and that would have the whole log before a transfer
    /// times out. It need not have the whole log yet, because under load no follower does.
    pub(super) fn level_voter(&self, now: Moment, id: NodeId) -> Option<&Progress> {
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

//! Leadership transfer (dissertation §3.10). The leader stops accepting proposals, and waits until
//! the target has its whole log and all pending writes are committed. It then asks the target to
//! campaign at once. A planned change of leader therefore leaves no write with an unknown outcome,
//! unless the state machine is late and has no room for it.
//!
//! The leader picks the successor itself if a voter has a higher rank, or a transfer has no target.

use std::time::Duration;

use super::Succession;
use super::bid::{Bid, PriorityStep};
use super::state_pace::StatePace;
use super::successors::Successors;
use crate::config::Config;
use crate::effects::Refusal;
use crate::events::{Note, StepDownReason, TransferCause};
use crate::leader::Leader;
use crate::log::applying::Applying;
use crate::message::Message;
use crate::outbox::Outbox;
use crate::state::RaftState;
use crate::types::{Moment, NodeId, Payload, Ticket};
use crate::write_delay::WriteDelay;

/// A transfer that is under way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    to: NodeId,
    /// The request to answer. `None` if the leader started the transfer itself.
    ticket: Option<Ticket>,
    /// When the transfer is abandoned.
    deadline: Moment,
    /// When TimeoutNow was last sent to the target.
    sent_at: Option<Moment>,
}

impl Transfer {
    pub(crate) fn target(self) -> NodeId {
        self.to
    }

    fn fail(self, out: &mut Outbox) {
        out.note(Note::TransferFailed { to: self.to });
        out.refuse(self.ticket, Refusal::TransferFailed);
    }
}

/// Starts, drives and abandons a leader's transfers.
pub(crate) struct Transfers<'a> {
    pub(crate) config: &'a Config,
    pub(crate) applying: &'a Applying,
    pub(crate) write_delay: &'a WriteDelay,
    pub(crate) state: &'a mut RaftState,
    pub(crate) leader: &'a mut Leader,
    pub(crate) succession: &'a mut Succession,
    pub(crate) state_pace: &'a mut StatePace,
    pub(crate) out: &'a mut Outbox,
}

impl Transfers<'_> {
    fn successors(&self) -> Successors<'_> {
        Successors {
            config: self.config,
            state: self.state,
            leader: self.leader,
            succession: self.succession,
        }
    }

    // ---- why a transfer starts ----

    /// Starts a transfer, for an operator or before a shutdown. The ticket is answered when the
    /// target leads or the transfer has failed.
    pub(crate) fn asked(&mut self, now: Moment, ticket: Ticket, to: Option<NodeId>) {
        if let Some(transfer) = self.leader.transfer() {
            return self.out.refuse([ticket], Refusal::Transferring(transfer.to));
        }
        if to == Some(self.state.id()) {
            self.succession.chosen(now, self.state.term());
            return self.out.complete(ticket);
        }
        let to = to.or_else(|| self.successors().nearest_successor(now));
        let to = to.or_else(|| self.leader.best_successor(self.state));
        let Some(to) = to.filter(|to| self.state.stays_voter(*to)) else {
            return self.out.refuse([ticket], Refusal::NoTarget);
        };
        let surroundings = &self.succession.surroundings;
        if surroundings.allows_priorities && !surroundings.is_stopping {
            self.out.send(to, PriorityStep::Chosen.in_term(self.state.term()));
        }
        self.start(now, Some(ticket), to, TransferCause::Asked);
    }

    /// Asks the voters for bids if this leader may have to give way.
    pub(crate) fn ask_for_bids(&mut self, now: Moment) {
        let doubts_state =
            self.succession.surroundings.allows_priorities && self.state_pace.is_late(now);
        if !self.succession.trouble().is_none() || doubts_state {
            for voter in self.state.other_voters() {
                self.out.send(voter, PriorityStep::Wanted.in_term(self.state.term()));
            }
        }
    }

    /// Records a bid, and hands over if its sender should lead now.
    pub(crate) fn bid_received(&mut self, now: Moment, from: NodeId, bid: Bid) {
        let is_relief = bid.trouble < self.succession.trouble();
        let bidder = self.successors().with_bid(now, from, bid);
        self.succession.bidders.insert(from, bidder);
        let is_free = self.leader.transfer().is_none() && self.leader.is_settled(self.state);
        if is_free && self.successors().next_by_rank(now) == Some((from, Duration::ZERO)) {
            let cause = if is_relief { TransferCause::Trouble } else { TransferCause::Priority };
            self.start(now, None, from, cause);
        }
    }

    /// Compares this leader's waiting state machine with the voters', and hands over if it is stuck.
    pub(crate) fn give_way_if_stuck(&mut self, now: Moment) {
        let is_idle = self.applying.applied() == self.state.last_index();
        if is_idle && self.state_pace.is_late(now) && !self.state.other_voters().is_empty() {
            // Without writes, the voters need an entry with which to show that they apply.
            self.leader.append(self.state, Payload::Noop);
        }
        if let Some(awaited) = self.applying.awaited() {
            let stored = self.leader.followers().filter(|(_, it)| it.match_index >= awaited);
            for (id, _) in stored {
                self.state_pace.compare(now, self.config, id, self.succession.bidders.get(&id));
            }
        }
        if self.leader.transfer().is_none()
            && self.state_pace.is_overdue(now)
            && let Some(to) =
                self.successors().best_of_faster(now, self.state_pace.faster_voters(now))
        {
            self.state_pace.set_stuck();
            self.start(now, None, to, TransferCause::Stuck);
        }
    }

    // ---- how it goes on ----

    fn start(&mut self, now: Moment, ticket: Option<Ticket>, to: NodeId, cause: TransferCause) {
        self.out.note(Note::Transfers { to, cause });
        let time_limit = self.write_delay.time_limit(self.config);
        let deadline = now + time_limit + self.successors().travel_time(to);
        self.leader.set_transfer(Some(Transfer { to, ticket, deadline, sent_at: None }));
    }

    /// Runs in each drain. Sends TimeoutNow once the target has the whole log, and repeats it every
    /// heartbeat in case it is lost.
    pub(crate) fn drive(&mut self, now: Moment) {
        let Some(transfer) = self.leader.transfer() else { return };
        let to = transfer.to;
        let still_bids = self.succession.bidders.get(&to).is_some_and(|it| it.bid.is_fit);
        let is_withdrawn = transfer.ticket.is_none() && !still_bids;
        if now >= transfer.deadline || !self.state.stays_voter(to) || is_withdrawn {
            return self.give_up(now, transfer);
        }
        let last = self.state.last_index();
        let is_level = self.leader.follower(to).is_some_and(|it| it.match_index == last);
        // No write may be left pending: every entry must be committed and handed out. A late state
        // machine may never take the rest.
        let is_apply_stalled = self.state.commit() == last && self.state_pace.is_late(now);
        let has_answered = self.applying.handed() == last || is_apply_stalled;
        let is_due = transfer.sent_at.is_none_or(|at| now.since(at) >= self.config.heartbeat);
        if is_due && has_answered && is_level {
            self.leader.set_transfer(Some(Transfer { sent_at: Some(now), ..transfer }));
            // From now on the target may win at any time, even if the transfer is abandoned,
            // because voters elect it despite their read lease promise.
            self.leader.end_lease();
            self.out.send(to, Message::TimeoutNow { term: self.state.term() });
        }
    }

    /// Abandons a transfer that timed out or whose target can no longer lead. The leader accepts
    /// proposals again.
    fn give_up(&mut self, now: Moment, transfer: Transfer) {
        self.leader.set_transfer(None);
        let timeout = self.config.election_timeout;
        self.succession.failed_target = Some((transfer.to, now + timeout * 4));
        if transfer.ticket.is_none() {
            self.succession.failures.add(now, timeout, transfer.to);
            self.succession.bidders.remove(&transfer.to);
        }
        transfer.fail(self.out);
    }
}

/// The transfer that ended this node's leadership, kept until the next leader is known.
#[derive(Clone, Debug, Default)]
pub(crate) struct Handover(Option<Transfer>);

impl Handover {
    /// Handles the end of leadership during a transfer. A higher term may come from the target or
    /// from any other node, so the result is open for `time_limit` more.
    pub(crate) fn begin(
        &mut self,
        transfer: Transfer,
        why: StepDownReason,
        time_limit: Duration,
        out: &mut Outbox,
    ) {
        if why == StepDownReason::HigherTerm {
            self.0 = Some(Transfer { deadline: transfer.deadline + time_limit, ..transfer });
        } else {
            out.refuse(transfer.ticket, Refusal::TransferFailed);
        }
    }

    pub(crate) fn is_open(&self) -> bool {
        self.0.is_some()
    }

    /// Completes or fails the transfer once a leader is known or its deadline has passed.
    pub(crate) fn check(&mut self, now: Moment, leader: Option<NodeId>, out: &mut Outbox) {
        let Some(Transfer { to, ticket, deadline, .. }) = self.0 else { return };
        if leader == Some(to) {
            self.0 = None;
            if let Some(ticket) = ticket {
                out.complete(ticket);
            }
        } else if leader.is_some() || now >= deadline {
            self.fail(out);
        }
    }

    pub(crate) fn fail(&mut self, out: &mut Outbox) {
        if let Some(transfer) = self.0.take() {
            transfer.fail(out);
        }
    }
}

//! Leadership transfer (dissertation §3.10). The leader stops accepting proposals, and waits until
//! the target has its whole log and all pending writes are committed. It then asks the target to
//! campaign at once. A planned change of leader therefore leaves no write with an unknown outcome.

use super::priority::PriorityStep;
use crate::effects::Refusal;
use crate::message::Message;
use crate::node::{Node, Role};
use crate::notes::{Note, StepDownReason, TransferCause};
use crate::types::{Moment, NodeId, Ticket};

/// A transfer that is under way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    /// `None` if the target's rank started the transfer.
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
        let deadline = now + self.patience() + self.travel_time(to);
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
        // No write may be left pending: every entry must be committed and handed out.
        let answered = self.applying.handed == last;
        let again = transfer.sent_at.is_none_or(|at| now.since(at) >= self.config.heartbeat);
        if again && answered && level {
            transfer.sent_at = Some(now);
            // From now on the target may win at any time, even if the transfer is abandoned,
            // because voters ignore their promise for it. So the read lease ends for this term.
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
            let deadline = transfer.deadline + self.patience();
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

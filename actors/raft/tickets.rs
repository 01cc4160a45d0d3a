//! The requests that wait inside Raft, each under its ticket.
//!
//! If a connection's write is refused, its later writes are refused too, until the client resends
//! the first ([`quorate_core::order`]).

use std::collections::HashMap;
use std::sync::Arc;

use quorate_core::order::{Order, Place};
use quorate_core::raft::Refusal;
use quorate_core::types::{Moment, Ticket};
use quorate_core::wire::client::Failure;

use crate::messages::reply::{Answers, Connection, Outcome, Reply};
use crate::messages::{Proposal, Question};
use crate::view::refusals::held_up;

/// What waits under a ticket.
pub(super) enum Waiting {
    /// A command. That of a websocket has a place, because its client resends it if it is refused.
    Write(Reply, Option<Place>),
    /// The reads that arrived in one message.
    Reads(Vec<Question>),
    /// An advance of the cluster's clock, and the renewals that it carries.
    Advance(Vec<Question>),
}

/// The waiting requests. Report the core's refusals to [`Self::note_refusals`] after each step, and
/// end each drain with [`Self::answer_own_refusals`].
#[derive(Default)]
pub(super) struct Tickets {
    waiting: HashMap<Ticket, Waiting>,
    last: u64,
    /// The write whose latency is being sampled, and its start.
    timed: Option<(Ticket, Moment)>,
    /// The connections that have writes to resend, by number.
    orders: HashMap<u64, ConnectionOrder>,
    /// How many of the core's refusals since the last drain are already recorded.
    noted: usize,
    /// Writes that the actor itself refused. They are answered after the core's refusals, so that a
    /// client receives refusals in the order of its writes.
    refused: Vec<(Reply, Failure)>,
}

/// A connection that has writes to resend.
struct ConnectionOrder {
    connection: Arc<Connection>,
    order: Order,
    /// Whether the connection was already closed at the last tick.
    ended: bool,
}

impl Tickets {
    pub(super) fn add(&mut self, waiting: Waiting) -> Ticket {
        self.last += 1;
        self.waiting.insert(Ticket(self.last), waiting);
        Ticket(self.last)
    }

    pub(super) fn take(&mut self, ticket: Ticket) -> Option<Waiting> {
        self.timed.take_if(|(timed, _)| *timed == ticket);
        self.waiting.remove(&ticket)
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Samples the latency of this write, unless another one is being sampled.
    pub(super) fn time(&mut self, ticket: Ticket, now: impl FnOnce() -> Moment) {
        self.timed.get_or_insert_with(|| (ticket, now()));
    }

    /// When this write began, if its latency is being sampled.
    pub(super) fn timed_since(&self, ticket: Ticket) -> Option<Moment> {
        self.timed.filter(|(timed, _)| *timed == ticket).map(|(_, since)| since)
    }

    /// Whether any connection has a write to resend.
    pub(super) fn awaits_writes(&self) -> bool {
        !self.orders.is_empty()
    }

    /// Returns a proposal unless the gateway has refused it, or it would overtake a refused write.
    pub(super) fn admit(
        &mut self,
        proposal: Proposal,
        now: Moment,
        mut refusal: Option<Failure>,
    ) -> Option<Proposal> {
        if let Some((place, connection)) = proposal.place.zip(proposal.reply.connection()) {
            let known = self.orders.get_mut(&connection.number);
            if known.is_some_and(|known| !known.order.admits(place, now)) {
                refusal.get_or_insert_with(|| held_up(place.id));
            }
            if refusal.is_some() {
                order(&mut self.orders, connection).refused(place, Refusal::Overloaded);
            }
        }
        let Some(failure) = refusal else { return Some(proposal) };
        self.refused.push((proposal.reply, failure));
        None
    }

    /// Records that a proposal is answered from its session.
    pub(super) fn note_answer(&mut self, proposal: &Proposal) {
        if let Some((place, connection)) = proposal.place.zip(proposal.reply.connection())
            && let Some(known) = self.orders.get_mut(&connection.number)
        {
            known.order.answered(place);
        }
    }

    /// Records the core's new refusals. Call it before proposing anything else.
    pub(super) fn note_refusals(&mut self, refused: &[(Ticket, Refusal)]) {
        for (ticket, why) in refused.iter().skip(self.noted) {
            if let Some(Waiting::Write(reply, Some(place))) = self.waiting.get(ticket)
                && let Some(connection) = reply.connection()
            {
                order(&mut self.orders, connection).refused(*place, *why);
            }
        }
        self.noted = refused.len();
    }

    /// Adds the actor's own refusals to `answers`. Call it after adding the core's refusals.
    pub(super) fn answer_own_refusals(&mut self, answers: &mut Answers) {
        self.noted = 0;
        for (reply, failure) in self.refused.drain(..) {
            answers.add(reply, Outcome::failed(failure));
        }
    }

    /// Called on each tick. Forgets connections that have resent everything or have closed. A
    /// closed connection is kept for one more tick, because its writes may still be in the mailbox.
    pub(super) fn forget_connections(&mut self) {
        self.orders.retain(|_, known| {
            // A relayed connection has no actor here. It has ended once nothing else refers to it.
            let is_unused = Arc::strong_count(&known.connection) == 1;
            let ended = is_unused || !known.connection.answers.connected();
            let gone = ended && std::mem::replace(&mut known.ended, ended);
            !gone && !known.order.awaits_nothing()
        });
    }
}

fn order<'a>(orders: &'a mut HashMap<u64, ConnectionOrder>, of: &Arc<Connection>) -> &'a mut Order {
    let known = orders.entry(of.number).or_insert_with(|| ConnectionOrder {
        connection: Arc::clone(of),
        order: Order::new(of.window),
        ended: false,
    });
    &mut known.order
}

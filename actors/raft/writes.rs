//! Proposes commands to the core. If a connection's write is refused, its later writes are refused
//! too, until the client resends the first ([`quorate_core::order`]).

use std::collections::HashMap;
use std::sync::Arc;

use actix::prelude::*;
use quorate_core::gateway::{Upgrade, check_proposal};
use quorate_core::kv::Command;
use quorate_core::order::{Order, Place};
use quorate_core::raft::{Input, Refusal, RoleKind};
use quorate_core::types::{Index, Moment, Ticket};
use quorate_core::wire::client::Failure;

use super::{RaftActor, Waiting};
use crate::messages::reply::{Answers, Connection, Outcome, Reply};
use crate::messages::{Proposal, Propose};
use crate::view::levels::with_upgrade;
use crate::view::refusals::{held_up, leaving};

/// The refused writes that each connection still has to resend.
#[derive(Default)]
pub(super) struct Awaited {
    /// The connections with such writes, by number.
    known: HashMap<u64, ConnectionOrder>,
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

impl Awaited {
    /// Records the core's new refusals. Call it before proposing anything else.
    pub(super) fn note(
        &mut self,
        refused: &[(Ticket, Refusal)],
        tickets: &HashMap<Ticket, Waiting>,
    ) {
        for (ticket, why) in refused.iter().skip(self.noted) {
            if let Some(Waiting::Turn(reply, place)) = tickets.get(ticket)
                && let Some(connection) = reply.connection()
            {
                self.order(connection).refused(*place, *why);
            }
        }
        self.noted = refused.len();
    }

    /// Adds the actor's own refusals to `answers`. Call it after adding the core's refusals.
    pub(super) fn answer(&mut self, answers: &mut Answers) {
        self.noted = 0;
        for (reply, failure) in self.refused.drain(..) {
            answers.add(reply, Outcome { index: Index(0), result: Err(failure) });
        }
    }

    /// Called on each tick. Forgets connections that have resent everything or have closed. A
    /// closed connection is kept for one more tick, because its writes may still be in the mailbox.
    pub(super) fn forget(&mut self) {
        self.known.retain(|_, known| {
            // A relayed connection has no actor here. It has ended once nothing else refers to it.
            let is_unused = Arc::strong_count(&known.connection) == 1;
            let ended = is_unused || !known.connection.answers.connected();
            let gone = ended && std::mem::replace(&mut known.ended, ended);
            !gone && !known.order.awaits_nothing()
        });
    }

    fn order(&mut self, connection: &Arc<Connection>) -> &mut Order {
        let known = self.known.entry(connection.number).or_insert_with(|| {
            let order = Order::new(connection.window);
            ConnectionOrder { connection: Arc::clone(connection), order, ended: false }
        });
        &mut known.order
    }

    /// The reason to refuse a command before proposing it, if any. `low` is a reason that applies
    /// regardless of the order of writes.
    fn refusal(
        &mut self,
        proposal: &Proposal,
        now: Moment,
        low: Option<&Failure>,
    ) -> Option<Failure> {
        let place = proposal.place?;
        let connection = proposal.reply.connection()?;
        let known = self.known.get_mut(&connection.number);
        let admitted = known.is_none_or(|known| known.order.admits(place, now));
        let failure = match low {
            Some(low) => low.clone(),
            None if admitted => return None,
            None => held_up(place.id),
        };
        self.order(connection).refused(place, Refusal::Overloaded);
        Some(failure)
    }
}

impl RaftActor {
    /// Returns the proposals that may go to the core, and refuses the rest.
    fn admitted(&mut self, proposals: Vec<Proposal>) -> Vec<Proposal> {
        let shortage = self.view.space_shortage();
        let nothing = shortage.is_none()
            && self.awaited.known.is_empty()
            && self.view.levels.allows_everything();
        // On a follower, the core refuses everything and names the leader.
        if nothing || self.node.status().role != RoleKind::Leader {
            return proposals;
        }
        let now = self.view.clock.now();
        let mut admitted = Vec::with_capacity(proposals.len());
        for proposal in proposals {
            let check = |upgrade: Upgrade<'_>| {
                check_proposal(&proposal.command, shortage.as_deref(), upgrade)
            };
            let refusal = with_upgrade(&self.view, check).err();
            match self.awaited.refusal(&proposal, now, refusal.as_ref()).or(refusal) {
                None => admitted.push(proposal),
                Some(failure) => self.awaited.refused.push((proposal.reply, failure)),
            }
        }
        admitted
    }
}

fn waiting(reply: Reply, place: Option<Place>) -> Waiting {
    match place {
        Some(place) => Waiting::Turn(reply, place),
        None => Waiting::Write(reply),
    }
}

impl Handler<Propose> for RaftActor {
    type Result = ();
    fn handle(&mut self, Propose(proposals): Propose, ctx: &mut Self::Context) {
        if self.stopping {
            return proposals.into_iter().for_each(|proposal| proposal.reply.fail(leaving()));
        }
        self.initialize_store(ctx);
        self.advance_before_commands(ctx);
        let ticketed = self.admitted(proposals).into_iter().map(|proposal| {
            let Proposal { command, reply, place } = proposal;
            let write = Command::write_id(&command);
            (self.ticket(waiting(reply, place)), command, write)
        });
        let ticketed: Vec<_> = ticketed.collect();
        if self.timed_write.is_none() {
            let now = self.view.clock.now();
            self.timed_write = ticketed.first().map(|(ticket, ..)| (*ticket, now));
        }
        self.absorb(Input::ProposeOnce(ticketed), ctx);
    }
}

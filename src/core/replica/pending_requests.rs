//! The requests that wait inside Raft, each under its ticket.
//!
//! If a connection's write is refused, its later writes are refused too, until the client resends
//! the first ([`crate::write_order`]). A write that is *denied* for lack of space holds up no
//! others.

use std::collections::BTreeMap;

use hashbrown::HashTable;

use super::{Host, Proposal, refusals};
use crate::write_order::{Committed, Order, WritePosition};
use quorate_protocol::types::{Moment, Ticket, WriteId};
use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_raft::Refusal;

/// What waits under a ticket.
pub(super) enum Waiting<H: Host> {
    /// A command. It has a place if it came from a websocket, whose client resends refused writes.
    Write(H::Reply, Option<WritePosition>),
    /// The reads that arrived in one input.
    Reads(Vec<H::Question>),
    /// An advance of the cluster's clock, and the renewals that it carries.
    Advance(Vec<H::Question>),
    /// A request of the node itself.
    Nobody,
}

/// The waiting requests, and the connections that have writes to resend.
pub(super) struct PendingRequests<H: Host> {
    waiting: HashTable<(Ticket, Waiting<H>)>,
    last: u64,
    /// The write whose latency is being sampled, and its start.
    timed: Option<(Ticket, Moment)>,
    /// By the connection's number.
    orders: BTreeMap<u64, ConnectionOrder<H>>,
    committed: Committed,
    /// How many of Raft's refusals since the last drain are already recorded.
    noted: usize,
}

struct ConnectionOrder<H: Host> {
    connection: H::Connection,
    order: Order,
    /// The denied writes that the client may still resend, by id.
    denied: BTreeMap<u64, WriteId>,
    /// Whether the connection had already ended at the last tick.
    had_ended: bool,
}

/// Spreads consecutive numbers over all bits.
fn hash(ticket: Ticket) -> u64 {
    ticket.0.wrapping_mul(0x9E37_79B9_7F4A_7C15)
}

impl<H: Host> PendingRequests<H> {
    pub(super) fn after(last: u64) -> Self {
        Self {
            waiting: HashTable::new(),
            last,
            timed: None,
            orders: BTreeMap::new(),
            committed: Committed::default(),
            noted: 0,
        }
    }

    pub(super) fn add(&mut self, waiting: Waiting<H>) -> Ticket {
        self.last += 1;
        let ticket = Ticket(self.last);
        self.waiting.insert_unique(hash(ticket), (ticket, waiting), |(ticket, _)| hash(*ticket));
        ticket
    }

    pub(super) fn take(&mut self, ticket: Ticket) -> Option<Waiting<H>> {
        self.timed.take_if(|(timed, _)| *timed == ticket);
        let found = self.waiting.find_entry(hash(ticket), |(known, _)| *known == ticket).ok()?;
        let ((_, waiting), _) = found.remove();
        Some(waiting)
    }

    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Samples the latency of this write, unless another one is being sampled.
    pub(super) fn time(&mut self, ticket: Ticket, now: Moment) {
        self.timed.get_or_insert((ticket, now));
    }

    /// When this write began, if its latency is being sampled.
    pub(super) fn timed_since(&self, ticket: Ticket) -> Option<Moment> {
        self.timed.filter(|(timed, _)| *timed == ticket).map(|(_, since)| since)
    }

    /// Whether any connection has a write to resend.
    pub(super) fn awaits_writes(&self) -> bool {
        !self.orders.is_empty()
    }

    /// Adds the order's verdict to the other checks of a write: it must not overtake a refused one.
    pub(super) fn check_order(
        &mut self,
        proposal: &Proposal<H::Reply>,
        now: Moment,
        mut checked: Result<(), Failure>,
    ) -> Result<(), Failure> {
        let Some((place, connection)) = proposal.place.zip(H::connection_of(&proposal.reply))
        else {
            return checked;
        };
        let known = self.orders.get_mut(&H::number_and_window(connection).0);
        if known.is_some_and(|known| !known.order.admits(place, now)) {
            checked = checked.and(Err(refusals::held_up(place.id)));
        }
        match &checked {
            Err(failure) if failure.code == ErrorCode::Overloaded => {
                if !self.committed.covers(H::number_and_window(connection).0, place) {
                    order_of(&mut self.orders, connection)
                        .order
                        .refused(place, Refusal::Overloaded);
                }
            }
            // The client will not resend it.
            Err(_) => self.note_answer(proposal),
            Ok(()) => {}
        }
        checked
    }

    /// Records that a write has its final answer without an entry.
    pub(super) fn note_answer(&mut self, proposal: &Proposal<H::Reply>) {
        if let Some((place, connection)) = proposal.place.zip(H::connection_of(&proposal.reply))
            && let Some(known) = self.orders.get_mut(&H::number_and_window(connection).0)
        {
            known.order.answered(place);
        }
    }

    /// Records that a write is committed, so that a refused copy of it holds up nothing.
    pub(super) fn note_commit(
        &mut self,
        reply: &H::Reply,
        place: Option<WritePosition>,
        now: Moment,
    ) {
        let Some((place, connection)) = place.zip(H::connection_of(reply)) else { return };
        let (number, _) = H::number_and_window(connection);
        self.committed.note(number, place, now);
        if let Some(known) = self.orders.get_mut(&number) {
            known.order.answered(place);
        }
    }

    /// Records that a write is denied.
    pub(super) fn note_denial(&mut self, proposal: &Proposal<H::Reply>, write: WriteId) {
        let Some((place, connection)) = proposal.place.zip(H::connection_of(&proposal.reply))
        else {
            return;
        };
        let known = order_of(&mut self.orders, connection);
        known.order.answered(place);
        known.denied.insert(write.id, write);
        // If a client has more unanswered writes, it has given up the one with the lowest id.
        if known.denied.len() as u64 > H::number_and_window(connection).1.max(1) {
            known.denied.pop_first();
        }
    }

    /// The first denied write that this admitted write would overtake. Acknowledged ones are ignored.
    pub(super) fn denial_before(&mut self, proposal: &Proposal<H::Reply>) -> Option<WriteId> {
        let place = proposal.place?;
        let denied = self.denied(proposal)?;
        *denied = denied.split_off(&place.acked.saturating_add(1));
        denied.remove(&place.id);
        denied.values().next().copied().filter(|write| write.id < place.id)
    }

    /// Forgets a denied write of this proposal's connection.
    pub(super) fn forget_denial(&mut self, proposal: &Proposal<H::Reply>, id: u64) {
        if let Some(denied) = self.denied(proposal) {
            denied.remove(&id);
        }
    }

    fn denied(&mut self, proposal: &Proposal<H::Reply>) -> Option<&mut BTreeMap<u64, WriteId>> {
        let (number, _) = H::number_and_window(H::connection_of(&proposal.reply)?);
        Some(&mut self.orders.get_mut(&number)?.denied)
    }

    /// Records Raft's new refusals. Call it before proposing anything else.
    pub(super) fn note_refusals(&mut self, refused: &[(Ticket, Refusal)]) {
        for (ticket, why) in refused.iter().skip(self.noted) {
            let found = self.waiting.find(hash(*ticket), |(known, _)| known == ticket);
            if let Some((_, Waiting::Write(reply, Some(place)))) = found
                && let Some(connection) = H::connection_of(reply)
                && !self.committed.covers(H::number_and_window(connection).0, *place)
            {
                order_of(&mut self.orders, connection).order.refused(*place, *why);
            }
        }
        self.noted = refused.len();
    }

    /// Records the refusals of a drain, which empties Raft's list.
    pub(super) fn note_drained(&mut self, refused: &[(Ticket, Refusal)]) {
        self.note_refusals(refused);
        self.noted = 0;
    }

    /// Forgets the connections that have resent everything or have ended. One that has ended is
    /// kept for one more tick, because its writes may still be on their way here.
    pub(super) fn forget_connections(&mut self) {
        self.orders.retain(|_, known| {
            if H::has_ended(&known.connection) {
                if known.had_ended {
                    return false;
                }
                known.had_ended = true;
            }
            !known.order.awaits_nothing() || !known.denied.is_empty()
        });
    }
}

fn order_of<'a, H: Host>(
    orders: &'a mut BTreeMap<u64, ConnectionOrder<H>>,
    connection: &H::Connection,
) -> &'a mut ConnectionOrder<H> {
    let (number, window) = H::number_and_window(connection);
    orders.entry(number).or_insert_with(|| ConnectionOrder {
        connection: connection.clone(),
        order: Order::new(window),
        denied: BTreeMap::new(),
        had_ended: false,
    })
}

//! Keeps a connection's writes in order after one is refused, as `RaftActor` does
//! ([`quorate_core::order`]).

use bytes::Bytes;
use quorate_core::order::{Order, Place};
use quorate_core::raft::{Input, Refusal, RoleKind};
use quorate_core::types::{NodeId, Ticket};
use quorate_core::wire::client::{ErrorCode, Failure};

use super::World;
use super::process::Waiting;
use crate::coverage::Sometimes;
use crate::facts::Fact;

impl World {
    /// Whether a write is refused because an earlier one must be retried first.
    pub(super) fn holds_up(&mut self, node: NodeId, conn: u64, id: u64, place: Place) -> bool {
        let now = self.now;
        let machine = self.machine_mut(node);
        let local = machine.clock.at(now);
        let Some(process) = &mut machine.process else { return false };
        let leads = process.node.status().role == RoleKind::Leader;
        let Some(order) = process.awaited.orders.get_mut(&conn).filter(|_| leads) else {
            return false;
        };
        let awaited = !order.awaits_nothing();
        if order.admits(place, local) {
            if awaited {
                self.observer.sometimes(Sometimes::CameAgain);
            }
            return false;
        }
        order.refused(place, Refusal::Overloaded);
        process.awaited.refused.push((conn, id));
        self.observer.sometimes(Sometimes::HeldUp);
        self.feed(node, Input::Propose(vec![]));
        true
    }

    /// Refuses a request for now. Later writes of its connection must wait for its retry.
    pub(super) fn postpone(&mut self, node: NodeId, waiting: &Waiting) {
        let window = self.plan.knobs.window;
        let Waiting::Write { conn, id, place } = *waiting else { return };
        let Some(process) = &mut self.machine_mut(node).process else { return };
        if let Some(place) = place {
            let order = process.awaited.orders.entry(conn).or_insert_with(|| Order::new(window));
            order.refused(place, Refusal::Overloaded);
        }
        process.awaited.refused.push((conn, id));
        self.feed(node, Input::Propose(vec![]));
    }

    /// Answers a repeated write from its session, or proposes it after all.
    pub(super) fn recall(&mut self, node: NodeId, ticket: Ticket, command: Bytes) {
        let Some(process) = &mut self.machine_mut(node).process else { return };
        let index = process.state.applied();
        let Some(result) = process.state.recall(&command, true) else {
            if let Some(Waiting::Write { place, .. }) = process.tickets.get_mut(&ticket) {
                *place = None;
            }
            self.advance_before_commands(node);
            return self.feed(node, Input::Propose(vec![(ticket, command)]));
        };
        self.observer.tell(self.now, &Fact::Recalled { node, ticket });
        self.answer_write(node, ticket, index, result);
    }

    /// Refuses the blocked writes, after the core's own refusals have been sent.
    pub(super) fn answer_held_up(&mut self, node: NodeId) {
        let Some(process) = &mut self.machine_mut(node).process else { return };
        for (conn, id) in std::mem::take(&mut process.awaited.refused) {
            let failure = Failure::new(ErrorCode::Overloaded, "one before it is to come again");
            self.answer(conn, id, &Err(failure));
        }
    }
}

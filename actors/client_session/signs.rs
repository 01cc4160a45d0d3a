//! Sends [`SignsOfLife`] to clients that understand them. An idle connection has no timer.

use actix::prelude::*;
use bytes::Bytes;
use quorate_core::relay::SignsOfLife;

use super::ClientSessionActor;
use super::socket::Outgoing;
use crate::messages::PartArrived;

#[derive(Default)]
pub(super) struct Signs {
    pub(super) schedule: SignsOfLife,
    /// Whether a message has begun to arrive.
    pub(super) is_arriving: bool,
    has_timer: bool,
}

impl ClientSessionActor {
    /// Starts the timer if the client waits.
    pub(super) fn show_life(&mut self, ctx: &mut Context<Self>) {
        if self.signs.has_timer || self.relaying.wish.is_none() || !self.is_awaited() {
            return;
        }
        self.signs.has_timer = true;
        ctx.run_later(SignsOfLife::CHECK_EVERY, |session, ctx| {
            session.signs.has_timer = false;
            let relayed = session.is_relayed().then(|| session.shared.relayed.bytes());
            if session.is_awaited() && session.signs.schedule.is_due(relayed) && session.unsent == 0
            {
                session.send_sign();
            }
            session.show_life(ctx);
        });
    }

    pub(super) fn send_sign(&self) {
        drop(self.outgoing.send(Outgoing::Replies(Bytes::new())));
    }

    fn is_awaited(&self) -> bool {
        self.unanswered > 0 || self.signs.is_arriving
    }
}

impl Handler<PartArrived> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, _: PartArrived, ctx: &mut Self::Context) {
        self.signs.is_arriving = true;
        self.signs.schedule.arrived();
        self.show_life(ctx);
    }
}

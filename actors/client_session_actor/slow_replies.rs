//! Shows a waiting client that the node is at work, or sends it to another node.

use actix::prelude::*;
use quorate_core::tunnel::SignsOfLife;

use super::hello::Greeting;
use super::{ClientSessionActor, Phase};
use crate::messages::WatchEnd;
use crate::runtime::supervisor;

impl ClientSessionActor {
    /// Starts the timer for signs of life if the client waits. An idle connection has no timer.
    pub(super) fn show_life(&mut self, ctx: &mut Context<Self>) {
        let is_awaited = |session: &Self| {
            session.unanswered > 0 || session.is_arriving || !session.waiting.is_empty()
        };
        if self.has_sign_timer || !is_awaited(self) {
            return;
        }
        self.has_sign_timer = true;
        ctx.run_later(SignsOfLife::CHECK_EVERY, move |session, ctx| {
            session.has_sign_timer = false;
            let load = session.client.tunnel().map(|_| session.gateway.tunnel_load.bytes());
            let write_delay = session.gateway.node_status.raft().write_delay;
            if is_awaited(session)
                && session.output.signs.is_due(load, write_delay)
                && session.relay.is_some()
                && session.output.unsent() == 0
            {
                session.output.send_sign();
            }
            let state_hangs = session.gateway.node_status.raft().state_hangs();
            if session.unanswered > 0 && session.output.signs.waits_in_vain(state_hangs) {
                let reason = "the node does not apply entries: connect to another one";
                return session.close(1012, reason, ctx);
            }
            session.close_if_stuck(ctx);
            session.show_life(ctx);
        });
    }

    /// Sends a client that needs the log away from a stuck node. It would not leave by itself,
    /// because its pings are still answered. Other connections stay, for `status` and stale reads.
    pub(super) fn close_if_stuck(&mut self, ctx: &mut Context<Self>) {
        let needs_log = match self.phase {
            Phase::New | Phase::Leaving | Phase::Greeting(Greeting::Proves(_)) => false,
            Phase::Open(None) => self.client.tunnel().is_some(),
            Phase::Greeting(_) | Phase::Open(_) => true,
        };
        if needs_log && supervisor::refusal().is_some() {
            self.flush();
            self.unbind();
            self.watches.iter_mut().for_each(|watches| watches.end = WatchEnd::Leader);
            self.close(1001, "the node has a stuck thread: connect to another one", ctx);
        }
    }
}

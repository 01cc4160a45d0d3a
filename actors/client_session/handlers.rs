//! The session's message handlers: incoming frames, answers and socket events.

use std::time::Duration;

use actix::prelude::*;
use quorate_core::wire::client::{Mode, Requests};

use super::socket::Outgoing;
use super::{ClientSessionActor, Phase};
use crate::messages::{Answered, Attention, Close, Drain, Frame, SocketClosed, Written};

/// How often a silent client is pinged.
const PING_EVERY: Duration = Duration::from_secs(15);
/// How long a client has to send `hello` if tokens are required.
const SPEAK_WITHIN: Duration = Duration::from_secs(10);

impl Actor for ClientSessionActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.shared.metrics.connections.inc();
        ctx.run_interval(PING_EVERY, |session, ctx| {
            drop(session.outgoing.send(Outgoing::Ping));
            session.take_requests(ctx);
        });
        ctx.run_later(SPEAK_WITHIN, |session, ctx| {
            let access = session.shared.view.access.get();
            let asks = access.is_none_or(|(access, _)| access.mode() == Mode::Require);
            if asks && session.phase == Phase::New {
                session.close(1008, "no hello with a token arrived in time");
                ctx.stop();
            }
        });
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        // The reading task may be waiting at a closed gate, and would keep the socket open.
        self.gate.end();
        self.unbind();
        if self.notices.used {
            self.attend(Attention::Ended);
        }
        self.shared.metrics.connections.dec();
        self.timers.abandon(self.shared.view.clock.now());
    }
}

impl Handler<Frame> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Frame(frame): Frame, ctx: &mut Self::Context) {
        self.signs.is_arriving = false;
        self.frames.push_back(Requests::new(&frame, &self.shared.limits));
        self.take_requests(ctx);
    }
}

impl Handler<Answered> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Answered(outcomes): Answered, ctx: &mut Self::Context) {
        self.timers.advance(self.shared.view.clock.now());
        let token_refusal = self.token_refusal();
        for (id, outcome) in outcomes {
            self.unanswered -= 1;
            let result = match self.phase {
                Phase::Greeting(greeting) if id == 0 => self.greeted(greeting, outcome, ctx),
                Phase::New | Phase::Greeting(_) | Phase::Open(_) | Phase::Leaving => {
                    self.client_result(id, outcome, token_refusal.as_ref(), ctx)
                }
            };
            let Some(result) = result else { continue };
            self.answer(id, result, ctx);
        }
        self.take_requests(ctx);
    }
}

impl Handler<Drain> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, _: Drain, ctx: &mut Self::Context) {
        self.draining = false;
        self.flush();
        self.take_requests(ctx);
    }
}

impl Handler<Written> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Written(bytes): Written, ctx: &mut Self::Context) {
        self.unsent = self.unsent.saturating_sub(bytes);
        self.flush();
        self.take_requests(ctx);
    }
}

impl Handler<SocketClosed> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, closed: SocketClosed, ctx: &mut Self::Context) {
        match closed {
            SocketClosed::Refused(code, reason) => {
                self.end(code, reason);
                self.close_when_answered(ctx);
            }
            SocketClosed::Goodbye(code) => {
                self.flush();
                drop(self.outgoing.send(Outgoing::Close(code, String::new())));
                ctx.stop();
            }
            SocketClosed::Gone => ctx.stop(),
        }
    }
}

impl Handler<Close> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, _: Close, ctx: &mut Self::Context) {
        self.flush();
        self.close(1001, "the node stops: go to another one");
        ctx.stop();
    }
}

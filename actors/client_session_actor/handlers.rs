//! The session's message handlers: incoming frames, answers and socket events.

use std::time::Duration;

use actix::prelude::*;
use quorate_protocol::wire::client::{Mode, Requests};
use quorate_state::watch::Notice;

use super::output::AHEAD_BYTES;
use super::socket::Outgoing;
use super::{ClientSessionActor, Phase};
use crate::gateway::Watches;
use crate::messages::{
    Answered, Close, Drain, Frame, Noticed, PartArrived, ReadLoaded, SocketClosed, Unbound,
    WatchEnd, Written,
};

/// How often a silent client is pinged.
const PING_EVERY: Duration = Duration::from_secs(15);
/// How long a client has to send `hello` if tokens are required.
const SPEAK_WITHIN: Duration = Duration::from_secs(10);
/// How long the last answers may take after a tunnel has ended. A read may wait for entries that no
/// longer arrive.
const LAST_ANSWERS: Duration = Duration::from_secs(1);

impl Actor for ClientSessionActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.run_interval(PING_EVERY, |session, ctx| {
            session.output.send(Outgoing::Ping);
            session.take_requests(ctx);
        });
        ctx.run_later(SPEAK_WITHIN, |session, ctx| {
            let access = session.gateway.state.access.get();
            let asks = access.is_none_or(|(access, _)| access.mode() == Mode::Require);
            if asks && session.phase == Phase::New {
                session.close(1008, "no hello with a token arrived in time", ctx);
            }
        });
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        // The reading task may be waiting at a closed gate, and would keep the socket open.
        self.gate.end();
        self.unbind();
        self.watches = None;
        self.timers.abandon(self.gateway.node_status.clock.now());
    }
}

impl Handler<Frame> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Frame(frame): Frame, ctx: &mut Self::Context) {
        self.is_arriving = false;
        self.undecoded.add(frame.len());
        self.frames.push_back(Requests::new(&frame, &self.gateway.limits));
        self.take_requests(ctx);
    }
}

impl Handler<Answered> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Answered(outcomes): Answered, ctx: &mut Self::Context) {
        self.timers.advance(self.gateway.node_status.clock.now());
        // Called for its side effect: it notices if the rights shrank while the reads were waiting.
        self.token_refusal();
        for (id, outcome) in outcomes {
            self.unanswered -= 1;
            match self.phase {
                Phase::Greeting(greeting) if id == 0 => self.greeted(greeting, outcome, ctx),
                Phase::New | Phase::Greeting(_) | Phase::Open(_) | Phase::Leaving => {
                    self.answer(id, outcome.result.and_then(|success| self.shown(success)), ctx);
                }
            }
        }
        self.take_requests(ctx);
    }
}

impl Handler<ReadLoaded> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, ReadLoaded { id, result, held }: ReadLoaded, ctx: &mut Self::Context) {
        self.timers.advance(self.gateway.node_status.clock.now());
        // As for `Answered`, this notices rights that shrank meanwhile.
        self.token_refusal();
        self.unanswered -= 1;
        self.answer_holding(id, result.and_then(|success| self.shown(success)), held, ctx);
        self.take_requests(ctx);
    }
}

impl Handler<PartArrived> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, _: PartArrived, ctx: &mut Self::Context) {
        self.is_arriving = true;
        self.output.signs.arrived();
        self.show_life(ctx);
    }
}

impl Handler<Noticed> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Noticed(notices): Noticed, ctx: &mut Self::Context) {
        self.output.notices.extend(notices);
        self.watches.iter().for_each(Watches::recount);
        // Answers stay, because the connection closes only when all its requests are answered.
        if self.token_refusal().is_some() || self.drops_events {
            self.output.notices.retain(|(_, notice)| !matches!(notice, Notice::Event(_)));
            self.take_requests(ctx);
        }
        self.drain_soon(ctx);
    }
}

impl Handler<Unbound> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, _: Unbound, ctx: &mut Self::Context) {
        let reason = "the route to the leader has changed: connect again";
        self.end_for(WatchEnd::Leader, 1012, reason);
        self.close_when_answered(ctx);
        ctx.run_later(LAST_ANSWERS, |session, ctx| session.close(1012, reason, ctx));
    }
}

impl Handler<Drain> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, _: Drain, ctx: &mut Self::Context) {
        self.draining = false;
        self.flush_until(AHEAD_BYTES);
        self.take_requests(ctx);
    }
}

impl Handler<Written> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Written(bytes): Written, ctx: &mut Self::Context) {
        self.output.written(bytes);
        self.flush_until(AHEAD_BYTES);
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
                self.output.close(code, "");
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
        self.watches.iter_mut().for_each(|watches| watches.end = WatchEnd::Stopping);
        self.close(1001, "the node is stopping: connect to another one", ctx);
    }
}

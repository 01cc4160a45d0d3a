//! ClientSessionActor serves one client connection. It decodes requests, hands them to the gateway
//! in batches, and packs the answers into as few messages as possible.
//!
//! At most `window` requests may be unanswered, and the answers that wait for the socket may keep at
//! most `reply_bytes` alive. At either limit, or if the connection has no room, the actor stops
//! decoding, and the socket is not read. Answers still leave, so the connection regains its room.
//!
//! | part | what it holds |
//! |---|---|
//! | `socket` | the tasks that read and write, and `unsent_bytes` between them and the web server |
//! | `input` | the frames that are not decoded yet |
//! | `waiting` | the decoded requests that have no room yet |
//! | `unanswered`, `large_answers` | the requests that have started, and the memory of their answers |
//! | `output` | the answers and events that are not sent yet |
//! | `rights_check`, `ending` | what may no longer be shown, and why the connection closes |
//!
//! This file moves requests and answers between those parts. `hello` starts the first request, and
//! `requests` starts all others.

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::gateway::Way;
use quorate_core::tunnel::SignsOfLife;
use quorate_protocol::types::{Moment, SessionId};
use quorate_protocol::wire::client::{Decoded, Failure, Malformed, Mode, OpResult};
use tokio::sync::mpsc;

use crate::gateway::auth::caller::Caller;
use crate::gateway::auth::origin::Origin;
use crate::gateway::{Batch, Client, Gateway, Watches};
use crate::messages::reply::{Connection, Reply};
use crate::messages::{
    Answered, Close, Drain, Frame, HelloAnswer, HelloAnswered, Noticed, PartArrived, ReadLoaded,
    SocketClosed, Unbound, WatchEnd, Written,
};
use crate::monitoring::metrics::{Metrics, Timers};
use crate::runtime::supervisor;
use crate::shared::budget::{Account, ROOM_INTERVAL};

mod ending;
mod hello;
mod input;
mod large_answers;
mod output;
mod requests;
mod rights_check;
pub mod socket;
mod unanswered;
pub mod unsent_bytes;
mod waiting;

use ending::Ending;
use hello::{Greeting, HelloState};
use input::Input;
use large_answers::LargeAnswers;
use output::{AHEAD_BYTES, Output};
use rights_check::RightsCheck;
use socket::{Outgoing, ReadGate};
use unanswered::Unanswered;
use waiting::Waiting;

/// How often a silent client is pinged.
const PING_EVERY: Duration = Duration::from_secs(15);
/// How long a client has to send `hello` if tokens are required.
const SPEAK_WITHIN: Duration = Duration::from_secs(10);
/// How long the last answers may take after a tunnel has ended. A read may wait for entries that no
/// longer arrive.
const LAST_ANSWERS: Duration = Duration::from_secs(1);

/// The actor of one connection.
pub struct ClientSessionActor {
    connection: u64,
    gateway: Arc<Gateway>,
    client: Rc<Client>,
    account: Arc<Account>,
    phase: Phase,
    hello: HelloState,
    input: Input,
    waiting: Waiting,
    unanswered: Unanswered,
    timers: Timers,
    large_answers: LargeAnswers,
    output: Output,
    /// Present once the client has asked for a watch.
    watches: Option<Watches>,
    rights: RightsCheck,
    /// When the session was last kept alive through the log; at first, when the websocket opened.
    kept_alive: Moment,
    ending: Ending,
    scheduled: Scheduled,
}

/// The phase of a connection's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// No `hello` yet.
    New,
    /// `hello` is being answered.
    Greeting(Greeting),
    /// `hello` has succeeded, with a session or without one.
    Open(Option<SessionId>),
    /// `bye` is being answered, or the socket is to be closed.
    Leaving,
}

/// What the actor has scheduled for itself, so that each runs only once at a time.
#[derive(Default)]
struct Scheduled {
    drain: bool,
    room_check: bool,
    sign_check: bool,
}

impl ClientSessionActor {
    /// Creates the actor for a connection, given its number and the client's address.
    pub fn new(
        connection: u64,
        from: Option<SocketAddr>,
        origin: Origin,
        gateway: Arc<Gateway>,
        gate: ReadGate,
        outgoing: mpsc::UnboundedSender<Outgoing>,
    ) -> Self {
        let meter = gateway.client_stats.meter(from);
        let host = from.map(|from| from.ip());
        let caller = Caller::with_token(None).coming_from(origin);
        let client = Client::new(&gateway, Way::Native, caller, host).metered(meter.clone());
        let account = client.account();
        Self {
            connection,
            client: Rc::new(client),
            phase: Phase::New,
            hello: HelloState::default(),
            input: Input::new(gate, &account),
            waiting: Waiting::default(),
            unanswered: Unanswered::default(),
            timers: Timers::new(&gateway.metrics.requests, meter),
            large_answers: LargeAnswers::default(),
            output: Output::new(outgoing, &account),
            account,
            watches: None,
            rights: RightsCheck::default(),
            kept_alive: gateway.node_status.clock.now(),
            ending: Ending::default(),
            scheduled: Scheduled::default(),
            gateway,
        }
    }

    /// Decodes and hands over as many requests as the limits allow.
    fn take_requests(&mut self, ctx: &mut Context<Self>) {
        let client = Rc::clone(&self.client);
        let mut batch = Batch::of(&client);
        self.resume(&mut batch, ctx);
        while !self.is_full()
            && !self.ending.is_closing()
            && matches!(self.phase, Phase::New | Phase::Open(_))
            && let Some(next) = self.input.decode_next()
        {
            match next {
                Ok(Decoded::Request(request)) => self.route(request, &mut batch, ctx),
                Ok(Decoded::Refused { id, failure }) => self.answer(id, Err(failure), ctx),
                Err(Malformed { close_code, reason }) => self.end(close_code, reason),
            }
            // `hello` brings a new client, which needs a batch of its own.
            if !Rc::ptr_eq(&client, &self.client) {
                batch.send();
                return self.take_requests(ctx);
            }
        }
        batch.send();
        self.await_room(ctx);
        self.close_if_stuck(ctx);
        self.show_life(ctx);
        if self.input.is_empty()
            && let Some(failure) = self.recheck_rights()
        {
            self.end_for(WatchEnd::Rights, 1008, &failure.message);
        }
        self.input.release_if_decoded(&self.account);
        self.input.set_reading(self.input.is_empty() && !self.is_full());
        self.close_when_answered(ctx);
    }

    /// Whether no request may be read.
    fn is_full(&self) -> bool {
        let window = self.gateway.limits.window;
        self.is_busy() || self.waiting.is_at_limit(self.unanswered.count(), window, &self.account)
    }

    /// Whether no request may start.
    fn is_busy(&self) -> bool {
        let window = self.gateway.limits.window;
        let reply_bytes = self.gateway.settings.queues.reply_bytes as u64;
        let is_in_tunnel = self.client.tunnel().is_some() && !self.unanswered.is_empty();
        self.unanswered.is_at_limit(window)
            || self.output.answers() as u64 >= window
            || self.account.answer_bytes() >= self.large_answers.expected_bytes() + reply_bytes
            || !self.account.has_room()
            || (is_in_tunnel && self.gateway.tunnel_load.is_full())
    }

    /// Looks again soon if a request waits, because the room may come from other connections.
    fn await_room(&mut self, ctx: &mut Context<Self>) {
        if !self.waiting.is_empty() && !self.scheduled.room_check {
            self.scheduled.room_check = true;
            ctx.run_later(ROOM_INTERVAL, |session, ctx| {
                session.scheduled.room_check = false;
                ctx.notify(Drain);
            });
        }
    }

    /// Counts a request as unanswered, and returns the handle for its answer.
    fn reply(&mut self, id: u64, ctx: &mut Context<Self>) -> Reply {
        self.unanswered.reply(id, || Connection {
            number: self.connection,
            window: self.gateway.limits.window,
            answers: ctx.address().recipient(),
            takes_short_answers: false,
        })
    }

    /// Checks the token again, and returns the error if it is no longer valid. If its rights have
    /// shrunk, the pending reads fail, and a connection with watches ends.
    fn recheck_rights(&mut self) -> Option<Failure> {
        if !matches!(self.phase, Phase::Open(_)) || !self.gateway.node_status.shared.has_store() {
            return None;
        }
        let narrowings = match self.client.caller() {
            Ok(caller) => caller.narrowings(),
            Err(failure) => return Some(failure),
        };
        let has_shrunk = self.rights.follow(narrowings, !self.unanswered.is_empty());
        if has_shrunk && self.watches.is_some() {
            self.rights.drop_later_events();
            let reason = "the rights of this connection have been reduced: connect again";
            self.end_for(WatchEnd::Rights, 1008, reason);
        }
        None
    }

    /// Reads the clock for the answers that have arrived, and notices rights that shrank while they
    /// were awaited. `take_requests` deals with an invalid token afterwards.
    fn prepare_for_answers(&mut self) {
        self.timers.advance(self.gateway.node_status.clock.now());
        self.recheck_rights();
    }

    fn shown(&self, result: OpResult) -> OpResult {
        self.rights.shown(&self.client, result?)
    }

    fn answer(&mut self, id: u64, result: OpResult, ctx: &mut Context<Self>) {
        self.answer_holding(id, result, None, ctx);
    }

    /// `held` is dropped when the answer has been sent.
    fn answer_holding(
        &mut self,
        id: u64,
        result: OpResult,
        held: Option<Box<dyn Send>>,
        ctx: &mut Context<Self>,
    ) {
        count(&self.gateway.metrics, &mut self.timers, id, &result);
        self.unanswered.forget(id);
        self.output.add_answer(&self.client, id, result, held);
        self.large_answers.answered(id);
        self.drain_soon(ctx);
    }

    fn drain_soon(&mut self, ctx: &mut Context<Self>) {
        if !self.scheduled.drain {
            self.scheduled.drain = true;
            ctx.notify(Drain);
        }
    }

    /// Hands as many answers to the socket as may wait for a client, because it is about to close.
    fn flush(&mut self) {
        self.flush_until(self.gateway.settings.queues.reply_bytes.max(AHEAD_BYTES));
    }

    /// Hands answers and events to the socket, until `most` bytes wait there.
    fn flush_until(&mut self, most: usize) {
        let Gateway { node_status, metrics, .. } = &*self.gateway;
        let has_session = self.phase != Phase::Open(None);
        self.output.flush_answers(most, has_session, node_status, |id, is_ok| {
            if let Phase::Open(session) = self.phase {
                let session = SessionId::or_zero(session);
                log::trace!("request {session}:{id} answered, ok: {is_ok}");
            }
            if self.ending.is_bye(id) && is_ok {
                self.phase = Phase::Leaving;
            }
        });
        if let Some(watches) = &mut self.watches {
            self.output.flush_notices(&self.client, watches, |id, result| {
                self.unanswered.remove();
                self.timers.advance(node_status.clock.now());
                count(metrics, &mut self.timers, id, result);
            });
        }
        if self.phase == Phase::Leaving && self.ending.take_bye() {
            self.end(1000, "bye".to_owned());
        }
    }

    /// Whether the client waits for the node, or is in the middle of a request.
    fn is_awaited(&self) -> bool {
        !self.unanswered.is_empty() || self.input.is_arriving() || !self.waiting.is_empty()
    }

    /// Starts the timer for signs of life if the client waits. An idle connection has no timer.
    fn show_life(&mut self, ctx: &mut Context<Self>) {
        if !self.scheduled.sign_check && self.is_awaited() {
            self.scheduled.sign_check = true;
            ctx.run_later(SignsOfLife::CHECK_EVERY, Self::check_signs);
        }
    }

    /// Shows a waiting client that the node is at work, or sends it to another node.
    fn check_signs(&mut self, ctx: &mut Context<Self>) {
        self.scheduled.sign_check = false;
        let tunnel_bytes = self.client.tunnel().map(|_| self.gateway.tunnel_load.bytes());
        let write_delay = self.gateway.node_status.raft().write_delay;
        if self.is_awaited() {
            let is_due = self.output.check_signs(tunnel_bytes, write_delay);
            if is_due && self.hello.understands_signs() {
                self.output.send_sign();
            }
        }
        let state_hangs = self.gateway.node_status.raft().state_hangs();
        if !self.unanswered.is_empty() && self.output.waits_in_vain(state_hangs) {
            let reason = "the node does not apply entries: connect to another one";
            return self.close(1012, reason, ctx);
        }
        self.close_if_stuck(ctx);
        self.show_life(ctx);
    }

    /// Sends a client that needs the log away from a stuck node. It would not leave by itself,
    /// because its pings are still answered. Other connections stay, for `status` and stale reads.
    fn close_if_stuck(&mut self, ctx: &mut Context<Self>) {
        let needs_log = match self.phase {
            Phase::New | Phase::Leaving | Phase::Greeting(Greeting::Proves(_)) => false,
            Phase::Open(None) => self.client.tunnel().is_some(),
            Phase::Greeting(_) | Phase::Open(_) => true,
        };
        if needs_log && supervisor::refusal().is_some() {
            self.flush();
            self.unbind();
            self.set_watch_end(WatchEnd::Leader);
            self.close(1001, "the node has a stuck thread: connect to another one", ctx);
        }
    }

    /// Stops handling requests, and closes the connection once the earlier ones are answered.
    fn end(&mut self, code: u16, reason: String) {
        self.input.clear();
        self.waiting.clear();
        self.ending.close_later(code, reason);
    }

    /// Like [`Self::end`], for a cause that the watches report.
    fn end_for(&mut self, why: WatchEnd, code: u16, reason: &str) {
        self.set_watch_end(why);
        self.end(code, reason.to_owned());
    }

    fn set_watch_end(&mut self, why: WatchEnd) {
        if let Some(watches) = &mut self.watches {
            watches.end = why;
        }
    }

    fn close_when_answered(&mut self, ctx: &mut Context<Self>) {
        if self.unanswered.is_empty()
            && self.output.answers() == 0
            && let Some((code, reason)) = self.ending.take_close()
        {
            self.close(code, &reason, ctx);
        }
    }

    fn close(&mut self, code: u16, reason: &str, ctx: &mut Context<Self>) {
        if code != 1000 {
            log::debug!("client: connection {} closed: {code} {reason}", self.connection);
        }
        self.phase = Phase::Leaving;
        self.input.clear();
        self.waiting.clear();
        self.output.close(Some(code), reason);
        ctx.stop();
    }
}

impl Actor for ClientSessionActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.run_interval(PING_EVERY, |session, ctx| {
            session.output.send(Outgoing::Ping);
            session.take_requests(ctx);
        });
        ctx.run_later(SPEAK_WITHIN, |session, ctx| {
            let access = session.gateway.state.access.get();
            let needs_token = access.is_none_or(|(access, _)| access.mode() == Mode::Require);
            if needs_token && session.phase == Phase::New {
                session.close(1008, "no hello with a token arrived in time", ctx);
            }
        });
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        self.input.end();
        self.unbind();
        self.watches = None;
        self.timers.abandon(self.gateway.node_status.clock.now());
    }
}

impl Handler<Frame> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Frame(frame): Frame, ctx: &mut Self::Context) {
        self.input.add(&frame, &self.gateway.limits);
        self.take_requests(ctx);
    }
}

impl Handler<Answered> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Answered(outcomes): Answered, ctx: &mut Self::Context) {
        self.prepare_for_answers();
        for (id, outcome) in outcomes {
            self.client.note_work(&outcome);
            self.unanswered.remove();
            match self.phase {
                Phase::Greeting(greeting) if id == 0 => {
                    let answer = outcome.result.map(|_| HelloAnswer::Done);
                    self.greeted(greeting, answer, ctx);
                }
                Phase::New | Phase::Greeting(_) | Phase::Open(_) | Phase::Leaving => {
                    self.answer(id, self.shown(outcome.result), ctx);
                }
            }
        }
        self.take_requests(ctx);
    }
}

impl Handler<HelloAnswered> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, HelloAnswered(answer): HelloAnswered, ctx: &mut Self::Context) {
        self.prepare_for_answers();
        self.unanswered.remove();
        if let Phase::Greeting(greeting) = self.phase {
            self.greeted(greeting, answer, ctx);
        }
        self.take_requests(ctx);
    }
}

impl Handler<ReadLoaded> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, ReadLoaded { id, result, held }: ReadLoaded, ctx: &mut Self::Context) {
        self.prepare_for_answers();
        self.unanswered.remove();
        self.answer_holding(id, self.shown(result), held, ctx);
        self.take_requests(ctx);
    }
}

impl Handler<PartArrived> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, _: PartArrived, ctx: &mut Self::Context) {
        self.input.part_arrived();
        self.output.part_arrived();
        self.show_life(ctx);
    }
}

impl Handler<Noticed> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Noticed(notices): Noticed, ctx: &mut Self::Context) {
        self.output.add_notices(notices);
        if let Some(watches) = &self.watches {
            watches.recount();
        }
        let refusal = self.recheck_rights();
        if refusal.is_some() || self.rights.drops_events() {
            self.output.drop_events();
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
        self.scheduled.drain = false;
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
        self.set_watch_end(WatchEnd::Stopping);
        self.close(1001, "the node is stopping: connect to another one", ctx);
    }
}

fn count(metrics: &Metrics, timers: &mut Timers, id: u64, result: &OpResult) {
    let code = result.as_ref().err().map(|failure| failure.code);
    if let Some(code) = code {
        metrics.failed(code.as_str());
    }
    timers.finish(id, code);
}

//! ClientSessionActor serves one client connection. It runs a [`Connection`], which makes the
//! decisions, and moves that connection's frames, requests and answers.
//!
//! | part | what it holds |
//! |---|---|
//! | `socket` | what reads and writes the socket |
//! | `input` | the memory of the frames that are not decoded yet |
//! | `host` | what the connection may ask: the gateway, the accounts and the socket |
//! | `large_answers` | the memory of the answers that are being made |
//! | `output` | the answers and events that are not sent yet |

use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::connection::{Connection, POLICY_VIOLATION};
use quorate_core::gateway::Way;
use quorate_core::tunnel::Keepalives;
use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::{Mode, OpResult};
use tokio::sync::mpsc;

use crate::budget::{Account, ConnectionSlot, ROOM_INTERVAL};
use crate::gateway::auth::caller::Caller;
use crate::gateway::auth::origin::Origin;
use crate::gateway::{Batch, Client, Gateway, Watches};
use crate::messages::{
    Answered, Close, Drain, Frame, HelloAnswered, Noticed, PartArrived, ReadLoaded, SocketClosed,
    Unbind, Unbound, WatchEnd, Written, reply,
};
use crate::monitoring::metrics::{Metrics, Timers};
use crate::runtime::supervisor;

mod host;
mod input;
mod large_answers;
mod output;
pub mod socket;

use host::{Host, Kept};
use input::Input;
use large_answers::LargeAnswers;
use output::{AHEAD_BYTES, Output};
use socket::{Outgoing, ReadGate};

/// How often a silent client is pinged.
const PING_EVERY: Duration = Duration::from_secs(15);
/// How long a client has to send `hello` if tokens are required.
const SPEAK_WITHIN: Duration = Duration::from_secs(10);
/// How long the last answers may take after a tunnel has ended. A read may wait for entries that no
/// longer arrive.
const LAST_ANSWERS: Duration = Duration::from_secs(1);

/// The actor of one connection.
pub struct ClientSessionActor {
    connection: Connection<Kept>,
    client: Rc<Client>,
    parts: Parts,
}

/// What the actor holds on behalf of its connection.
struct Parts {
    /// The connection's number on this node.
    number: u64,
    account: Arc<Account>,
    /// The connection's slot in its token's share.
    slot: Option<ConnectionSlot>,
    /// Whether TunnelActor may know of the connection.
    has_asked_tunnel: bool,
    input: Input,
    /// The return address that the requests share.
    replies_to: Option<Arc<reply::Connection>>,
    timers: Timers,
    large_answers: LargeAnswers,
    output: Output,
    /// Present once the client has asked for a watch.
    watches: Option<Watches>,
    scheduled: Scheduled,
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
        gateway: &Arc<Gateway>,
        gate: ReadGate,
        outgoing: mpsc::UnboundedSender<Outgoing>,
    ) -> Self {
        let meter = gateway.client_stats.meter(from);
        let host = from.map(|from| from.ip());
        let caller = Caller::with_token(None).coming_from(origin);
        let client = Client::new(gateway, Way::Native, caller, host).metered(meter.clone());
        let account = client.account();
        let parts = Parts {
            number: connection,
            slot: None,
            has_asked_tunnel: false,
            input: Input::new(gate, &account),
            replies_to: None,
            timers: Timers::new(&gateway.metrics.requests, meter),
            large_answers: LargeAnswers::default(),
            output: Output::new(outgoing, &account),
            account,
            watches: None,
            scheduled: Scheduled::default(),
        };
        let connection = Connection::new(gateway.now());
        Self { connection, client: Rc::new(client), parts }
    }

    fn split<'a>(&'a mut self, ctx: &'a mut Context<Self>) -> (&'a mut Connection<Kept>, Host<'a>) {
        let Self { connection, client, parts } = self;
        let client = &*client;
        (connection, Host { client, parts, ctx, batch: Batch::of(client), held: None })
    }

    /// Lets `report` tell the connection what has happened, and then takes its requests.
    fn step(
        &mut self,
        ctx: &mut Context<Self>,
        report: impl FnOnce(&mut Connection<Kept>, &mut Host<'_>),
    ) {
        let (connection, mut host) = self.split(ctx);
        report(connection, &mut host);
        connection.take_requests(&mut host);
        std::mem::replace(&mut host.batch, Batch::of(host.client)).send();
        if !connection.has_frames() {
            host.parts.input.release(&host.parts.account);
        }
        host.parts.input.set_reading(connection.wants_frames(&host));
        drop(host);
        self.await_room(ctx);
        self.close_if_stuck(ctx);
        self.show_life(ctx);
    }

    fn take_requests(&mut self, ctx: &mut Context<Self>) {
        self.step(ctx, |_, _| {});
    }

    /// Looks again soon if a request waits, because the room may come from other connections.
    fn await_room(&mut self, ctx: &mut Context<Self>) {
        if self.connection.awaits_room() && !self.parts.scheduled.room_check {
            self.parts.scheduled.room_check = true;
            ctx.run_later(ROOM_INTERVAL, |session, ctx| {
                session.parts.scheduled.room_check = false;
                ctx.notify(Drain);
            });
        }
    }

    /// Hands as many answers to the socket as may wait for a client, because it is about to close.
    fn flush(&mut self) {
        self.flush_until(self.client.gateway.settings.queues.reply_bytes.max(AHEAD_BYTES));
    }

    /// Hands answers and events to the socket, until `most` bytes wait there.
    fn flush_until(&mut self, most: usize) {
        let gateway = &self.client.gateway;
        let Parts { output, watches, timers, .. } = &mut self.parts;
        let session = self.connection.session();
        output.flush_answers(most, session != Some(None), gateway, |id, is_ok| {
            if let Some(session) = session.map(SessionId::or_zero) {
                log::trace!("request {session}:{id} answered, ok: {is_ok}");
            }
        });
        if let Some(watches) = watches {
            output.flush_notices(&self.client, watches, |id, result| {
                self.connection.watch_answered();
                timers.advance(gateway.now());
                count(&gateway.metrics, timers, id, result);
            });
        }
    }

    /// Whether the client waits for the node, or is in the middle of a request.
    fn is_awaited(&self) -> bool {
        self.connection.has_unanswered()
            || self.connection.awaits_room()
            || self.parts.input.is_arriving()
    }

    /// Starts the timer for keepalives if the client waits. An idle connection has no timer.
    fn show_life(&mut self, ctx: &mut Context<Self>) {
        if !self.parts.scheduled.sign_check && self.is_awaited() {
            self.parts.scheduled.sign_check = true;
            ctx.run_later(Keepalives::CHECK_EVERY, Self::check_keepalives);
        }
    }

    /// Shows a waiting client that the node is at work, or sends it to another node.
    fn check_keepalives(&mut self, ctx: &mut Context<Self>) {
        self.parts.scheduled.sign_check = false;
        let gateway = &self.client.gateway;
        let tunnel_bytes = self.client.tunnel().map(|_| gateway.tunnel_load.bytes());
        let write_delay = gateway.write_delay();
        if self.is_awaited() {
            let is_due = self.parts.output.check_keepalives(tunnel_bytes, write_delay);
            if is_due && self.connection.understands_keepalives() {
                self.parts.output.send_sign();
            }
        }
        let state_hangs = gateway.state_hangs();
        if self.connection.has_unanswered() && self.parts.output.should_disconnect(state_hangs) {
            let reason = "the node does not apply entries: connect to another one";
            return self.close(1012, reason, ctx);
        }
        self.close_if_stuck(ctx);
        self.show_life(ctx);
    }

    /// Sends a client that needs the log away from a stuck node. It would not leave by itself,
    /// because its pings are still answered. Other connections stay, for `status` and stale reads.
    fn close_if_stuck(&mut self, ctx: &mut Context<Self>) {
        if self.connection.needs_log(self.client.tunnel().is_some())
            && supervisor::refusal().is_some()
        {
            self.flush();
            self.parts.unbind(&self.client);
            self.parts.set_watch_end(WatchEnd::Leader);
            self.close(1001, "the node has a stuck thread: connect to another one", ctx);
        }
    }

    fn close(&mut self, code: u16, reason: &str, ctx: &mut Context<Self>) {
        let (connection, mut host) = self.split(ctx);
        connection.close(&mut host, code, reason);
    }
}

impl Parts {
    fn drain_soon(&mut self, ctx: &mut Context<ClientSessionActor>) {
        if !self.scheduled.drain {
            self.scheduled.drain = true;
            ctx.notify(Drain);
        }
    }

    fn unbind(&mut self, client: &Client) {
        client.bind(None);
        if std::mem::take(&mut self.has_asked_tunnel) {
            client.gateway.tunnel.do_send(Unbind(self.number));
        }
    }

    /// Sets the cause that the watches report when they end.
    fn set_watch_end(&mut self, why: WatchEnd) {
        if let Some(watches) = &mut self.watches {
            watches.end = why;
        }
    }
}

impl Actor for ClientSessionActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        ctx.run_interval(PING_EVERY, |session, ctx| {
            session.parts.output.send(Outgoing::Ping);
            session.take_requests(ctx);
        });
        ctx.run_later(SPEAK_WITHIN, |session, ctx| {
            let access = session.client.gateway.state.access.get();
            let needs_token = access.is_none_or(|(access, _)| access.mode() == Mode::Require);
            if needs_token && session.connection.is_new() {
                session.close(POLICY_VIOLATION, "no hello with a token arrived in time", ctx);
            }
        });
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        self.parts.input.end();
        self.parts.unbind(&self.client);
        self.parts.watches = None;
        self.parts.timers.abandon(self.client.gateway.now());
    }
}

impl Handler<Frame> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Frame(frame): Frame, ctx: &mut Self::Context) {
        self.parts.input.add(frame.len());
        self.connection.add_frame(&frame, &self.client.gateway.limits);
        self.take_requests(ctx);
    }
}

impl Handler<Answered> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Answered(outcomes): Answered, ctx: &mut Self::Context) {
        self.step(ctx, |connection, host| {
            host.prepare_for_answers();
            let client = host.client;
            let results = outcomes.into_iter().map(|(id, outcome)| {
                client.note_work(&outcome);
                (id, outcome.result)
            });
            connection.answered(host, results);
        });
    }
}

impl Handler<HelloAnswered> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, HelloAnswered(answer): HelloAnswered, ctx: &mut Self::Context) {
        self.step(ctx, |connection, host| {
            host.prepare_for_answers();
            connection.greeted(host, answer);
        });
    }
}

impl Handler<ReadLoaded> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, ReadLoaded { id, result, held }: ReadLoaded, ctx: &mut Self::Context) {
        self.step(ctx, |connection, host| {
            host.prepare_for_answers();
            host.held = held;
            connection.answered(host, [(id, result)]);
        });
    }
}

impl Handler<PartArrived> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, _: PartArrived, ctx: &mut Self::Context) {
        self.parts.input.part_arrived();
        self.parts.output.part_arrived();
        self.show_life(ctx);
    }
}

impl Handler<Noticed> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Noticed(notices): Noticed, ctx: &mut Self::Context) {
        self.parts.output.add_notices(notices);
        if let Some(watches) = &self.parts.watches {
            watches.recount();
        }
        let may_send = {
            let (connection, mut host) = self.split(ctx);
            connection.may_send_events(&mut host)
        };
        if !may_send {
            self.parts.output.drop_events();
            self.take_requests(ctx);
        }
        self.parts.drain_soon(ctx);
    }
}

impl Handler<Unbound> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, _: Unbound, ctx: &mut Self::Context) {
        let reason = "the route to the leader has changed: connect again";
        self.parts.set_watch_end(WatchEnd::Leader);
        self.step(ctx, |connection, _| connection.end(1012, reason.to_owned()));
        ctx.run_later(LAST_ANSWERS, |session, ctx| session.close(1012, reason, ctx));
    }
}

impl Handler<Drain> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, _: Drain, ctx: &mut Self::Context) {
        self.parts.scheduled.drain = false;
        self.flush_until(AHEAD_BYTES);
        self.take_requests(ctx);
    }
}

impl Handler<Written> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Written(bytes): Written, ctx: &mut Self::Context) {
        self.parts.output.written(bytes);
        self.flush_until(AHEAD_BYTES);
        self.take_requests(ctx);
    }
}

impl Handler<SocketClosed> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, closed: SocketClosed, ctx: &mut Self::Context) {
        match closed {
            SocketClosed::Refused(code, reason) => {
                self.step(ctx, |connection, _| connection.end(code, reason));
            }
            SocketClosed::Goodbye(code) => {
                self.flush();
                self.parts.output.close(code, "");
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
        self.parts.set_watch_end(WatchEnd::Stopping);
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

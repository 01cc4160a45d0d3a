//! ClientSessionActor serves one client connection. It decodes requests, hands them to the gateway
//! in batches, and packs the answers into as few messages as possible.
//!
//! At most `window` requests may be unanswered, and the answers that wait for the socket may keep at
//! most `reply_bytes` alive. At either limit, or if the connection has no room, the actor stops
//! decoding, and the socket is not read. Answers still leave, so the connection regains its room.
//!
//! A request passes through `socket`, `handlers`, `waiting` and `requests` (or `hello`, for the first).
//! Its answer returns to `handlers`, and leaves through `answers`, `output` and `socket`, as do watch
//! events.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::gateway::Way;
use quorate_protocol::types::{Moment, SessionId};
use quorate_protocol::wire::client::{Decoded, Failure, Malformed, Relay, Requests};
use tokio::sync::mpsc;

use crate::gateway::auth::caller::Caller;
use crate::gateway::{Batch, Client, Gateway, Watches};
use crate::messages::WatchEnd;
use crate::messages::reply::{Connection, Reply};
use crate::monitoring::metrics::Timers;
use crate::runtime::log_target;
use crate::shared::budget::{Account, Charge, ConnectionSlot, LONG_WRITE_KEYS, Purpose};

mod answers;
mod handlers;
mod hello;
mod large_answers;
mod output;
mod requests;
mod slow_replies;
pub mod socket;
pub mod unsent_bytes;
mod waiting;
mod without_store;

use hello::Greeting;
use large_answers::Expected;
use output::Output;
use socket::{Gate, Outgoing};
use waiting::Waiting;

/// The most range reads that a connection may have in flight, since each can be large.
const RANGES: usize = 8;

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

/// The actor of one connection.
pub struct ClientSessionActor {
    connection: u64,
    gateway: Arc<Gateway>,
    client: Rc<Client>,
    account: Arc<Account>,
    /// The connection's slot in its token's share, from `hello` on.
    slot: Option<ConnectionSlot>,
    phase: Phase,
    gate: Gate,
    /// Received frames that are not decoded yet.
    frames: VecDeque<Requests>,
    undecoded: Rc<Charge>,
    /// Whether a message has begun to arrive.
    is_arriving: bool,
    unanswered: u64,
    timers: Timers,
    /// The ids of the unanswered range reads.
    ranges: BTreeSet<u64>,
    /// The unanswered long writes by their ids, with the keys that each visits.
    long_writes: BTreeMap<u64, usize>,
    expected: Expected,
    waiting: Waiting,
    output: Output,
    draining: bool,
    /// Present once the client has asked for a watch.
    watches: Option<Watches>,
    /// The caller's [`Caller::narrowings`] at the last check.
    narrowings: u64,
    /// Whether pending reads may have been permitted before the token's limits applied.
    has_unchecked_reads: bool,
    /// Whether the connection is closing because its watches may exceed its rights.
    drops_events: bool,
    /// What `hello` said about relaying. A client that sets this option understands signs of life.
    relay: Option<Relay>,
    has_sign_timer: bool,
    /// The time from the websocket's upgrade to the first `hello`.
    round_trip: Option<Duration>,
    /// When the session was last kept alive through the log; at first, when the websocket opened.
    kept_alive: Moment,
    bye: Option<u64>,
    /// Why `hello` failed. Requests sent after it get the same error.
    hello_failure: Option<Failure>,
    /// The close code and reason to send once all requests are answered.
    closing: Option<(u16, String)>,
    /// The return address that this connection's requests share.
    replies_to: Option<Arc<Connection>>,
}

impl ClientSessionActor {
    /// Creates the actor for a connection, given its number and the client's address.
    pub fn new(
        connection: u64,
        from: Option<SocketAddr>,
        gateway: Arc<Gateway>,
        gate: Gate,
        outgoing: mpsc::UnboundedSender<Outgoing>,
    ) -> Self {
        let meter = gateway.client_stats.meter(from);
        let host = from.map(|from| from.ip());
        let client = Client::new(&gateway, Way::Native, Caller::with_token(None), host)
            .metered(meter.clone());
        let account = client.account();
        Self {
            connection,
            client: Rc::new(client),
            slot: None,
            phase: Phase::New,
            gate,
            frames: VecDeque::new(),
            undecoded: Rc::new(account.charge(Purpose::Requests, 0)),
            is_arriving: false,
            unanswered: 0,
            timers: Timers::new(&gateway.metrics.requests, meter),
            ranges: BTreeSet::new(),
            long_writes: BTreeMap::new(),
            expected: Expected::default(),
            waiting: Waiting::default(),
            output: Output::new(outgoing, &account),
            account,
            draining: false,
            watches: None,
            narrowings: 0,
            has_unchecked_reads: false,
            drops_events: false,
            relay: None,
            has_sign_timer: false,
            round_trip: None,
            kept_alive: gateway.node_status.clock.now(),
            bye: None,
            hello_failure: None,
            closing: None,
            replies_to: None,
            gateway,
        }
    }

    /// Whether no request may be read.
    fn full(&self) -> bool {
        self.is_busy() || self.has_too_many_waiting()
    }

    /// Whether no request may start.
    fn is_busy(&self) -> bool {
        let window = self.gateway.limits.window;
        let reply_bytes = self.gateway.settings.queues.reply_bytes as u64;
        let is_in_tunnel = self.client.tunnel().is_some() && self.unanswered > 0;
        self.unanswered >= window
            || self.output.answers() as u64 >= window
            || self.ranges.len() >= RANGES
            || self.long_writes.values().sum::<usize>() >= 2 * LONG_WRITE_KEYS
            || self.account.answer_bytes() >= self.expected.bytes + reply_bytes
            || !self.account.has_room()
            || (is_in_tunnel && self.gateway.tunnel_load.is_full())
    }

    /// Decodes and hands over as many requests as the limits allow.
    fn take_requests(&mut self, ctx: &mut Context<Self>) {
        let client = Rc::clone(&self.client);
        let mut batch = Batch::of(&client);
        self.resume(&mut batch, ctx);
        while !self.full()
            && self.closing.is_none()
            && matches!(self.phase, Phase::New | Phase::Open(_))
        {
            let Some(requests) = self.frames.front_mut() else { break };
            match requests.next() {
                None => drop(self.frames.pop_front()),
                Some(Ok(Decoded::Request(request))) => self.route(request, &mut batch, ctx),
                Some(Ok(Decoded::Refused { id, failure })) => self.answer(id, Err(failure), ctx),
                Some(Err(Malformed { close_code, reason })) => self.end(close_code, reason),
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
        if self.frames.is_empty()
            && let Some(failure) = self.token_refusal()
        {
            self.end_for(WatchEnd::Rights, 1008, &failure.message);
        }
        if self.frames.is_empty() {
            self.release_frames();
        }
        self.gate.set(self.frames.is_empty() && !self.full());
        self.close_when_answered(ctx);
    }

    /// Stops handling requests, and closes the connection once the earlier ones are answered.
    fn end(&mut self, code: u16, reason: String) {
        self.frames.clear();
        self.waiting.clear();
        self.closing.get_or_insert((code, reason));
    }

    /// Like [`Self::end`], for a cause that the watches report.
    fn end_for(&mut self, why: WatchEnd, code: u16, reason: &str) {
        self.watches.iter_mut().for_each(|watches| watches.end = why);
        self.end(code, reason.to_owned());
    }

    fn close_when_answered(&mut self, ctx: &mut Context<Self>) {
        if self.unanswered == 0
            && self.output.answers() == 0
            && let Some((code, reason)) = self.closing.take()
        {
            self.close(code, &reason, ctx);
        }
    }

    fn reply(&mut self, id: u64, ctx: &mut Context<Self>) -> Reply {
        self.unanswered += 1;
        let connection = self.replies_to.get_or_insert_with(|| {
            let answers = ctx.address().recipient();
            let window = self.gateway.limits.window;
            Arc::new(Connection {
                number: self.connection,
                window,
                answers,
                takes_short_answers: false,
            })
        });
        Reply::session(connection, id)
    }

    fn close(&mut self, code: u16, reason: &str, ctx: &mut Context<Self>) {
        if code != 1000 {
            log::debug!(
                target: log_target::SESSION,
                "client: connection {} closed: {code} {reason}", self.connection
            );
        }
        self.phase = Phase::Leaving;
        self.frames.clear();
        self.waiting.clear();
        self.output.close(Some(code), reason);
        ctx.stop();
    }
}

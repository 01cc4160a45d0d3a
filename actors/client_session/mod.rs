//! ClientSessionActor serves one client connection. It decodes requests, forwards them in batches,
//! and packs the answers into as few messages as possible.
//!
//! At most `window` requests may be unanswered, and at most `reply_bytes` of replies may wait for
//! the socket. At either limit the actor stops decoding, and the socket is not read.
//!
//! A request passes through `socket`, `handlers`, `requests` (`greeting` for `hello`) and `batch`.
//! Its answer returns to `handlers` and leaves through `socket`. Watch events leave through
//! `notices`. On a follower, `relaying` diverts what needs the leader.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;

use actix::prelude::*;
use bytes::BytesMut;
use quorate_core::types::Moment;
use quorate_core::wire::client::{
    Admin, Decoded, Failure, Malformed, OpResult, Requests, encode_answer,
};
use tokio::sync::mpsc;

use crate::access::audit::Act;
use crate::access::caller::Caller;
use crate::messages::Drain;
use crate::messages::reply::{Connection, Reply};
use crate::metrics::Timers;

pub use crate::gateway::Shared;

mod batch;
mod greeting;
mod handlers;
mod notices;
pub mod outbox;
mod relaying;
mod requests;
mod rights;
mod signs;
pub mod socket;

use batch::Batch;
use notices::Notices;
use relaying::Relaying;
use signs::Signs;
use socket::{Gate, Outgoing};

/// The most range reads that a connection may have in flight, since each can be large.
const RANGES: usize = 8;

/// The current step in answering `hello`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Greeting {
    /// The token is unknown, so the node catches up before it checks again. Holds the requested
    /// session.
    Proves(Option<u64>),
    /// The node decides whether to relay the connection. Holds the requested session.
    Binds(Option<u64>),
    /// A session with this number is being opened. With 0, its log index becomes its number.
    Opens(u64),
    /// An existing session is being renewed through the log.
    Resumes(u64),
    /// The session exists, and the state machine is asked for its next unused request id.
    Recalls(u64),
}

/// The phase of a connection's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    /// No `hello` yet.
    New,
    /// `hello` is being answered.
    Greeting(Greeting),
    /// In a session; 0 is sessionless.
    Open(u64),
    /// `bye` is being answered, or the socket is to be closed.
    Leaving,
}

/// The actor of one connection.
pub struct ClientSessionActor {
    pub(crate) connection: u64,
    pub(crate) from: Option<IpAddr>,
    pub(crate) caller: Caller,
    /// Operator actions that await their audit line, by request id. Likewise, `renewing` holds the
    /// lease renewals that await their ownership check.
    pub(crate) acts: BTreeMap<u64, Act>,
    pub(crate) renewing: BTreeMap<u64, u64>,
    /// Relayed operator requests that wait for this node to catch up.
    pub(crate) unconfirmed: BTreeMap<u64, Admin>,
    /// Whether pending reads may have been permitted before the token's limits applied.
    pub(crate) has_unchecked_reads: bool,
    pub(crate) shared: Shared,
    gate: Gate,
    outgoing: mpsc::UnboundedSender<Outgoing>,
    pub(crate) phase: Phase,
    /// Received frames that are not decoded yet.
    frames: VecDeque<Requests>,
    unanswered: u64,
    timers: Timers,
    /// The ids of the unanswered range reads.
    pub(crate) ranges: BTreeSet<u64>,
    answers: VecDeque<(u64, OpResult)>,
    notices: Notices,
    relaying: Relaying,
    signs: Signs,
    draining: bool,
    /// Bytes handed to the socket's task and not yet written.
    unsent: usize,
    /// The length of the last message, used to size the next buffer.
    usual: usize,
    /// When the session was last kept alive through the log.
    pub(crate) kept_alive: Moment,
    pub(crate) bye: Option<u64>,
    /// Why `hello` failed. Requests sent after it get the same error.
    pub(crate) hello_failure: Option<Failure>,
    /// The close code and reason to send once all requests are answered.
    closing: Option<(u16, String)>,
    /// The return address that this connection's requests share.
    replies_to: Option<Arc<Connection>>,
}

/// Replies are handed to the socket in messages of about this size.
const MESSAGE_BYTES: usize = 64 << 10;

impl ClientSessionActor {
    /// Creates the actor for a connection, given its number and the client's address.
    pub fn new(
        connection: u64,
        from: Option<IpAddr>,
        shared: Shared,
        gate: Gate,
        outgoing: mpsc::UnboundedSender<Outgoing>,
    ) -> Self {
        let kept_alive = shared.view.clock.now();
        Self {
            connection,
            from,
            caller: Caller::with_token(None),
            acts: BTreeMap::new(),
            renewing: BTreeMap::new(),
            unconfirmed: BTreeMap::new(),
            has_unchecked_reads: false,
            timers: Timers::new(&shared.metrics.requests),
            shared,
            gate,
            outgoing,
            phase: Phase::New,
            frames: VecDeque::new(),
            unanswered: 0,
            ranges: BTreeSet::new(),
            answers: VecDeque::new(),
            notices: Notices::default(),
            relaying: Relaying::new(kept_alive),
            signs: Signs::default(),
            draining: false,
            unsent: 0,
            usual: 0,
            kept_alive,
            bye: None,
            hello_failure: None,
            closing: None,
            replies_to: None,
        }
    }

    fn full(&self) -> bool {
        let window = self.shared.limits.window;
        self.unanswered >= window
            || self.answers.len() as u64 >= window
            || self.ranges.len() >= RANGES
            || self.unsent >= self.shared.reply_bytes
            || (self.is_relayed() && self.unanswered > 0 && self.shared.relayed.is_full())
    }

    /// Whether to handle more requests. False while `hello` is pending or the connection is
    /// closing.
    fn listens(&self) -> bool {
        self.closing.is_none() && !matches!(self.phase, Phase::Greeting(_) | Phase::Leaving)
    }

    /// Decodes and forwards as many requests as the limits allow.
    fn take_requests(&mut self, ctx: &mut Context<Self>) {
        let mut batch = Batch::by(self.caller.token());
        while !self.full() && self.listens() {
            let Some(requests) = self.frames.front_mut() else { break };
            match requests.next() {
                None => drop(self.frames.pop_front()),
                Some(Ok(Decoded::Request(request))) => self.take(request, &mut batch, ctx),
                Some(Ok(Decoded::Refused { id, failure })) => self.answer(id, Err(failure), ctx),
                Some(Err(Malformed { close_code, reason })) => self.end(close_code, reason),
            }
        }
        self.dispatch(batch);
        self.show_life(ctx);
        if self.frames.is_empty()
            && let Some(failure) = self.token_refusal()
        {
            self.end(1008, failure.message);
        }
        self.gate.set(self.frames.is_empty() && !self.full());
        self.close_when_answered(ctx);
    }

    /// Stops handling requests, and closes the connection once the earlier ones are answered.
    fn end(&mut self, code: u16, reason: String) {
        self.frames.clear();
        self.closing.get_or_insert((code, reason));
    }

    fn close_when_answered(&mut self, ctx: &mut Context<Self>) {
        if self.unanswered == 0
            && self.answers.is_empty()
            && let Some((code, reason)) = self.closing.take()
        {
            self.close(code, &reason);
            ctx.stop();
        }
    }

    pub(crate) fn reply(&mut self, id: u64, ctx: &mut Context<Self>) -> Reply {
        self.unanswered += 1;
        let connection = self.replies_to.get_or_insert_with(|| {
            let answers = ctx.address().recipient();
            let window = self.shared.limits.window;
            Arc::new(Connection { number: self.connection, window, answers })
        });
        Reply::session(connection, id)
    }

    pub(crate) fn answer(&mut self, id: u64, result: OpResult, ctx: &mut Context<Self>) {
        if let Err(failure) = &result {
            self.shared.metrics.failed(failure.code.as_str());
        }
        self.timers.finish(id, result.as_ref().err().map(|failure| failure.code));
        self.ranges.remove(&id);
        self.renewing.remove(&id);
        self.answers.push_back((id, result));
        self.drain_soon(ctx);
    }

    fn drain_soon(&mut self, ctx: &mut Context<Self>) {
        if !self.draining {
            self.draining = true;
            ctx.notify(Drain);
        }
    }

    /// Packs answers into messages until too many bytes wait for the socket.
    fn flush(&mut self) {
        while self.unsent < self.shared.reply_bytes && !self.answers.is_empty() {
            let mut message = BytesMut::with_capacity(self.usual.min(512 * self.answers.len()));
            while message.len() < MESSAGE_BYTES
                && let Some((id, result)) = self.answers.pop_front()
            {
                if let Phase::Open(session) = self.phase {
                    log::trace!("request {session}:{id} answered, ok: {}", result.is_ok());
                }
                match id {
                    0 => self.encode_greeting(&mut message, &result),
                    _ => encode_answer(&mut message, id, &result),
                }
                if self.bye == Some(id) && result.is_ok() {
                    self.phase = Phase::Leaving;
                }
            }
            self.unsent += message.len();
            self.usual = message.len();
            self.signs.schedule.answered();
            drop(self.outgoing.send(Outgoing::Replies(message.freeze())));
        }
        self.flush_notices();
        if self.phase == Phase::Leaving && self.bye.take().is_some() {
            self.end(1000, "bye".to_owned());
        }
    }

    fn close(&mut self, code: u16, reason: &str) {
        if code != 1000 {
            log::debug!("client: connection {} closed: {code} {reason}", self.connection);
        }
        self.phase = Phase::Leaving;
        self.frames.clear();
        // A close frame's reason has at most 123 bytes (RFC 6455 §5.5).
        let end = (0..=reason.len().min(123)).rev().find(|end| reason.is_char_boundary(*end));
        let reason = reason.get(..end.unwrap_or(0)).unwrap_or_default().to_owned();
        drop(self.outgoing.send(Outgoing::Close(Some(code), reason)));
    }
}

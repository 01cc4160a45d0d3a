//! Hands each request of a connection to the gateway, and turns outcomes into answers.

#![warn(clippy::wildcard_enum_match_arm)]

use std::rc::Rc;

use actix::prelude::*;
use quorate_core::gateway::RenewalCheck;
use quorate_protocol::types::{Index, Moment, SessionId};
use quorate_protocol::wire::client::{
    ErrorCode, Failure, LeaseOp, Op, OpResult, Request, Success, WatchOp,
};
use quorate_state::kv::{Command, ReadOp, WriteOp};

use super::{ClientSessionActor, Phase};
use crate::gateway::{Batch, Client, WriteId};
use crate::messages::reply::{Outcome, Reply};
use crate::messages::{Inbox, WatchEnd};
use crate::monitoring::client_stats::Activity;
use crate::runtime::{log_target, tasks};
use crate::shared::node_status::level_exchange::draw;

impl ClientSessionActor {
    pub(super) fn route(
        &mut self,
        request: Request,
        batch: &mut Batch<'_>,
        ctx: &mut Context<Self>,
    ) {
        let Request { id, ref op, .. } = request;
        let name = op.name();
        self.timers.start(id, name, batch.now());
        match (self.phase, op) {
            (Phase::New, Op::Hello(hello)) => self.greet(hello, ctx),
            (Phase::Open(session), op) if !matches!(op, Op::Hello(_)) => {
                log::trace!(
                    target: log_target::SESSION_REQUESTS,
                    "request {}:{id} {name} came in on connection {}",
                    SessionId::or_zero(session),
                    self.connection
                );
                self.take(session, request, batch, ctx);
                if let Some(activity) = batch.timed.take() {
                    self.timers.describe(activity);
                }
            }
            _ => {
                let text =
                    "`hello` must be the first request on a connection, and may be sent only once";
                let failure = Failure::new(ErrorCode::BadRequest, text);
                self.answer(id, Err(self.hello_failure.clone().unwrap_or(failure)), ctx);
            }
        }
    }

    /// Starts a request whose answer has room. `write` is its operation, if it is a write.
    pub(super) fn start(
        &mut self,
        session: Option<SessionId>,
        Request { id, op, acked }: Request,
        write: Option<WriteOp>,
        batch: &mut Batch<'_>,
        ctx: &mut Context<Self>,
    ) {
        let read = match op {
            Op::Get(get) => ReadOp::Get(get),
            Op::Range(range) => {
                self.ranges.insert(id);
                ReadOp::Range(Box::new(range), self.gateway.settings.queues.range_page)
            }
            Op::Tokens => ReadOp::Tokens,
            Op::Lease(LeaseOp::Info(lease)) => ReadOp::Lease(lease, true),
            Op::Lease(LeaseOp::List(after)) => ReadOp::Leases(after),
            Op::Lease(LeaseOp::KeepAlive(lease))
                if self.client.renewal_check() == Ok(RenewalCheck::Nothing) =>
            {
                return batch.renew(lease, self.reply(id, ctx));
            }
            Op::Lease(LeaseOp::KeepAlive(lease)) => {
                return self.spawn(id, async move |client| client.renew(lease).await, ctx);
            }
            Op::Admin(admin) => {
                return self.spawn(id, async move |client| client.admin(admin).await, ctx);
            }
            Op::Lease(LeaseOp::Grant { .. } | LeaseOp::Revoke(_) | LeaseOp::EndWhenEmpty(_))
            | Op::Compact { .. }
            | Op::Access(_)
            | Op::Put(_)
            | Op::Append(_)
            | Op::Delete(_)
            | Op::CompareAndSwap(_)
            | Op::Increment(_)
            | Op::DeleteRange(_)
            | Op::Transaction(_) => {
                let Some(op) = write else { return };
                if let keys @ 1.. = self.client.work_of(&op) {
                    *self.long_writes.entry(id).or_default() += keys;
                }
                if batch.write(numbered(op), WriteId { session, id, acked }, self.reply(id, ctx)) {
                    self.kept_alive = batch.now();
                }
                return;
            }
            Op::Hello(_)
            | Op::Ping
            | Op::Bye
            | Op::Status
            | Op::Members
            | Op::Watch(_)
            | Op::Resolve { .. } => return self.take_other(session, id, op, batch, ctx),
        };
        if let Some(command) = self.keep_alive(session, batch.now()) {
            batch.session(command, Reply::nobody());
        }
        let reply = self.reply_to_read(id, &read, ctx);
        batch.read(read, session.is_some(), reply);
    }

    /// Takes a request that is about the session, the node or the connection's watches.
    #[expect(clippy::wildcard_enum_match_arm, reason = "`start` names all operations")]
    fn take_other(
        &mut self,
        session: Option<SessionId>,
        id: u64,
        op: Op,
        batch: &mut Batch<'_>,
        ctx: &mut Context<Self>,
    ) {
        if let Err(failure) = self.client.admit(|admission| admission.other(&op)) {
            return self.answer(id, Err(failure), ctx);
        }
        let command = match op {
            Op::Status => return batch.status(self.reply(id, ctx)),
            Op::Members => {
                self.client.count(|| Activity::named(op.name()));
                return self.answer(
                    id,
                    Ok(Success::Members(self.gateway.node_status.members())),
                    ctx,
                );
            }
            Op::Watch(op) => {
                if let WatchOp::Begin(_) = op
                    && let Err(failure) = self.client.may_hold_more()
                {
                    return self.answer(id, Err(failure), ctx);
                }
                // The answer arrives in order with the watch's events.
                self.unanswered += 1;
                let inbox = || Inbox::Session(ctx.address().recipient());
                let connect = || self.client.watches(self.connection, inbox());
                return self.watches.get_or_insert_with(connect).ask(id, op);
            }
            Op::Resolve { session, id } => Some(Command::Resolve { session, id }),
            Op::Bye => {
                self.bye = Some(id);
                session.map(|session| Command::CloseSession { session: session.get() })
            }
            _ => self.keep_alive(session, batch.now()),
        };
        match command {
            Some(command) => batch.session(command, self.reply(id, ctx)),
            None if session.is_some() && !self.client.reaches_leader() => {
                self.answer(id, Err(self.gateway.node_status.not_leader()), ctx);
            }
            None => self.answer(id, Ok(Success::Empty), ctx),
        }
    }

    /// Runs a call of several steps in a task of its own.
    pub(super) fn spawn(
        &mut self,
        id: u64,
        call: impl AsyncFnOnce(&Client) -> OpResult + 'static,
        ctx: &mut Context<Self>,
    ) {
        let reply = self.reply(id, ctx);
        let client = Rc::clone(&self.client);
        tasks::spawn(async move {
            reply.send(Outcome { index: Index(0), result: call(&client).await });
        });
    }

    /// Returns a keep-alive command if one is due. Reads and pings keep a session alive, but only
    /// occasionally write to the log.
    fn keep_alive(&mut self, session: Option<SessionId>, now: Moment) -> Option<Command> {
        let session = session?.get();
        if now.since(self.kept_alive) < self.gateway.limits.keep_alive_interval() {
            return None;
        }
        self.kept_alive = now;
        Some(Command::KeepAlive { session })
    }

    /// The error for a client whose token is no longer valid. A connection does not keep its
    /// requests, so it cannot check them again. If its rights have shrunk, the client must repeat
    /// the pending reads and watches.
    pub(super) fn token_refusal(&mut self) -> Option<Failure> {
        if !matches!(self.phase, Phase::Open(_)) || !self.gateway.node_status.shared.has_store() {
            return None;
        }
        let narrowings = match self.client.caller() {
            Ok(caller) => caller.narrowings(),
            Err(failure) => return Some(failure),
        };
        let has_shrunk = std::mem::replace(&mut self.narrowings, narrowings) != narrowings;
        self.has_unchecked_reads = self.unanswered > 0 && (self.has_unchecked_reads || has_shrunk);
        if has_shrunk && self.watches.is_some() {
            self.drops_events = true;
            self.end_for(
                WatchEnd::Rights,
                1008,
                "the rights of this connection have been reduced: connect again",
            );
        }
        None
    }

    /// The answer that the client may see. A write's rights were checked when it was executed.
    pub(super) fn shown(&self, success: Success) -> OpResult {
        match success {
            Success::Get { .. }
            | Success::Range { .. }
            | Success::Tokens(_)
            | Success::Leases(_)
                if self.has_unchecked_reads =>
            {
                let text = "the token's rights changed during the read: try again";
                self.client.caller().and(Err(Failure::new(ErrorCode::Overloaded, text)))
            }
            Success::Get { .. }
            | Success::Range { .. }
            | Success::Lease(_)
            | Success::Leases(_)
            | Success::Tokens(_)
            | Success::Resolved(_)
            | Success::Status(_) => self.client.shown(success),
            Success::Put { .. }
            | Success::Append { .. }
            | Success::Delete { .. }
            | Success::CompareAndSwap { .. }
            | Success::Increment { .. }
            | Success::DeleteRange { .. }
            | Success::Transaction { .. }
            | Success::Compact { .. }
            | Success::Hello(_)
            | Success::Empty
            | Success::Members(_)
            | Success::Watch { .. } => Ok(success),
        }
    }
}

/// Gives a new lease its number before the grant enters the log.
fn numbered(op: WriteOp) -> WriteOp {
    let WriteOp::GrantLease { lease: 0, ttl_ms } = op else { return op };
    WriteOp::GrantLease { lease: draw(), ttl_ms }
}

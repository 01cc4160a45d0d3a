//! Hands each request of a connection to the gateway, or lets it wait until there is room.

#![warn(clippy::wildcard_enum_match_arm)]

use std::rc::Rc;

use actix::prelude::*;
use quorate_core::gateway::RenewalCheck;
use quorate_protocol::types::{Index, Moment, SessionId};
use quorate_protocol::wire::client::{
    Admin, ErrorCode, Failure, LeaseOp, Op, OpResult, Request, Success, WatchOp,
};
use quorate_state::kv::{Command, ReadOp, WriteOp};

use super::large_answers::expected_of;
use super::waiting::fits;
use super::{ClientSessionActor, Phase};
use crate::gateway::{Batch, Client, WriteId};
use crate::messages::Inbox;
use crate::messages::reply::{Outcome, Reply};
use crate::monitoring::client_stats::Activity;
use crate::runtime::tasks;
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
                self.answer(id, Err(self.hello.failure().cloned().unwrap_or(failure)), ctx);
            }
        }
    }

    /// Starts a request of an open session, or lets it wait.
    fn take(
        &mut self,
        session: Option<SessionId>,
        request: Request,
        batch: &mut Batch<'_>,
        ctx: &mut Context<Self>,
    ) {
        let Request { id, ref op, .. } = request;
        if let Some(result) = self.immediate_answer(id, op) {
            return self.answer(id, result, ctx);
        }
        let write = WriteOp::from_op(op);
        let bytes = expected_of(&self.client, op, write.as_ref());
        if self.waiting.holds_up(id, op, write.is_some()) || !fits(&self.account, bytes) {
            let frames = self.input.share_charge();
            return self.waiting.add(request, write.is_some(), bytes, frames, &self.account);
        }
        self.large_answers.expect(&self.account, id, bytes);
        self.start(session, request, write, batch, ctx);
    }

    /// The answer to a request that cannot start: the node has no store, or the token is invalid
    /// by now.
    fn immediate_answer(&mut self, id: u64, op: &Op) -> Option<OpResult> {
        if !self.gateway.node_status.shared.has_store()
            && let Some(result) = self.without_store(id, op)
        {
            return Some(result);
        }
        // Tokens may have changed since the previous request.
        self.recheck_rights().map(Err)
    }

    /// Starts the waiting requests that fit now.
    pub(super) fn resume(&mut self, batch: &mut Batch<'_>, ctx: &mut Context<Self>) {
        while !self.waiting.is_empty()
            && !self.is_busy()
            && let Phase::Open(session) = self.phase
            && let Some(waiter) = self.waiting.pop(&self.account)
        {
            let Request { id, ref op, .. } = waiter.request;
            if let Some(result) = self.immediate_answer(id, op) {
                self.answer(id, result, ctx);
                continue;
            }
            // The list may have grown during the wait.
            let write = WriteOp::from_op(op);
            let bytes = expected_of(&self.client, op, write.as_ref());
            if fits(&self.account, bytes) {
                self.large_answers.expect(&self.account, id, bytes);
                self.start(session, waiter.request, write, batch, ctx);
                batch.timed = None;
            } else {
                self.waiting.put_back(waiter, bytes);
            }
        }
        if self.waiting.is_empty() {
            // An idle connection keeps no memory for the queues.
            self.waiting.clear();
        }
    }

    /// Starts a request whose answer has room. `write` is its operation, if it is a write.
    fn start(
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
                self.unanswered.note_range(id);
                ReadOp::Range(Box::new(range), self.gateway.settings.queues.range_page, None)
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
                self.unanswered.note_write(id, self.client.work_of(&op));
                let op = numbered(op);
                let reply = self.reply(id, ctx);
                let is_admitted = batch.write(op, WriteId { session, id, acked }, reply);
                if is_admitted {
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
                self.unanswered.add();
                let inbox = || Inbox::Session(ctx.address().recipient());
                let connect = || self.client.watches(self.connection, inbox());
                return self.watches.get_or_insert_with(connect).ask(id, op);
            }
            Op::Resolve { session, id } => Some(Command::Resolve { session, id }),
            Op::Bye => {
                self.ending.note_bye(id);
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
            reply.send(Outcome::at(Index(0), call(&client).await));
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

    /// The handle for a read. One at an earlier revision may find values that are in files.
    fn reply_to_read(&mut self, id: u64, op: &ReadOp, ctx: &mut Context<Self>) -> Reply {
        let revision = op.revision();
        if revision == 0 {
            return self.reply(id, ctx);
        }
        self.unanswered.add();
        self.large_answers.loading_reply(Rc::clone(&self.client), ctx.address(), id, revision)
    }

    /// The answer of a node [without a store](quorate_core::store_presence);
    /// `None` if the store has just arrived.
    #[expect(clippy::wildcard_enum_match_arm, reason = "all other operations need a store")]
    fn without_store(&mut self, id: u64, op: &Op) -> Option<OpResult> {
        let node_status = &self.gateway.node_status;
        Some(match op {
            Op::Status => Ok(Success::Status(Box::new(self.gateway.status_without_store()?))),
            // The status has this list too, and the Rust client asks for it when it connects.
            Op::Members => Ok(Success::Members(node_status.members())),
            Op::Ping => Ok(Success::Empty),
            Op::Bye => {
                self.ending.note_bye(id);
                Ok(Success::Empty)
            }
            // The client must not retry, since no other node can do this.
            Op::Admin(Admin::Snapshot) => Err(Failure {
                code: ErrorCode::Unsupported,
                ..node_status.shared.require_store().err()?
            }),
            _ => Err(node_status.shared.require_store().err()?),
        })
    }
}

/// Gives a new lease its number before the grant enters the log.
fn numbered(op: WriteOp) -> WriteOp {
    let WriteOp::GrantLease { lease: 0, ttl_ms } = op else { return op };
    WriteOp::GrantLease { lease: draw(), ttl_ms }
}

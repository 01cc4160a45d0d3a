//! Routes each client request to the actor that handles it.

#![warn(clippy::wildcard_enum_match_arm)]

use actix::prelude::*;
use quorate_core::kv::{Command, ReadOp, WriteOp, require_leases};
use quorate_core::types::{Index, Moment};
use quorate_core::wire::client::{
    Consistency, ErrorCode, Failure, Get, LeaseOp, Op, Request, Success,
};

use super::batch::Batch;
use super::{ClientSessionActor, Phase};
use crate::access::audit::Act;
use crate::messages::Question;
use crate::messages::reply::Reply;
use crate::view::age::Way;
use crate::view::levels::{self, draw};
use crate::view::refusals;

impl ClientSessionActor {
    pub(crate) fn take(&mut self, request: Request, batch: &mut Batch, ctx: &mut Context<Self>) {
        let Request { id, op, acked } = request;
        self.timers.start(id, op.name(), batch.now(&self.shared));
        if let Phase::Open(session) = self.phase {
            log::trace!(
                "request {session}:{id} {} came in on connection {}",
                op.name(),
                self.connection
            );
        }
        let session = match (self.phase, &op) {
            (Phase::New, Op::Hello(hello)) => return self.greet(hello, batch, ctx),
            (Phase::Open(session), op) if !matches!(op, Op::Hello(_)) => session,
            (Phase::Greeting(_) | Phase::New | Phase::Open(_) | Phase::Leaving, _) => {
                let text = "`hello` is the first request on a connection, and comes once";
                let failure = Failure::new(ErrorCode::BadRequest, text);
                let failure = self.hello_failure.clone().unwrap_or(failure);
                return self.answer(id, Err(failure), ctx);
            }
        };
        if let Some(failure) = levels::too_new(&op, &self.shared.view) {
            return self.answer(id, Err(failure), ctx);
        }
        if let Some(failure) = self.token_refusal() {
            return self.answer(id, Err(failure), ctx);
        }
        // Tokens may have changed since the previous request.
        batch.token = self.caller.token();
        let act = Act::of(&op, &self.caller, self.from);
        if let Err(failure) = self.caller.may(&op) {
            act.into_iter().for_each(|act| act.ended(Index(0), Err(&failure)));
            return self.answer(id, Err(failure), ctx);
        }
        self.acts.extend(act.map(|act| (id, act)));
        match op {
            Op::Ping => self.ping(id, session, batch, ctx),
            Op::Bye => self.bye(id, session, batch, ctx),
            Op::Get(get) => self.read(id, session, ReadOp::Get(get), batch, ctx),
            Op::Range(range) => {
                let page = self.shared.page;
                self.ranges.insert(id);
                self.read(id, session, ReadOp::Range(Box::new(range), page), batch, ctx);
            }
            Op::Status => self.status(id, batch, ctx),
            Op::Members => self.answer(id, Ok(Success::Members(self.shared.view.members())), ctx),
            Op::Admin(admin) if self.is_relayed() => {
                // The leader does not see the token, so catch up and then check it again.
                self.unconfirmed.insert(id, admin);
                self.read(id, session, ReadOp::Get(Get::default()), batch, ctx);
            }
            Op::Admin(admin) => self.administer(id, admin, ctx),
            Op::Hello(_) => {}
            Op::Tokens => self.read(id, session, ReadOp::Tokens, batch, ctx),
            Op::Watch(op) => self.watch(id, op, ctx),
            Op::Lease(LeaseOp::KeepAlive(lease)) if self.reads_before_renewing() => {
                self.renewing.insert(id, lease);
                self.read(id, session, ReadOp::Lease(lease, true), batch, ctx);
            }
            Op::Lease(LeaseOp::KeepAlive(lease)) => {
                batch.renewals.push((lease, self.reply(id, ctx)));
            }
            Op::Lease(LeaseOp::Info(lease)) => {
                self.read(id, session, ReadOp::Lease(lease, true), batch, ctx);
            }
            Op::Lease(LeaseOp::List(after)) => {
                self.read(id, session, ReadOp::Leases(after), batch, ctx);
            }
            Op::Resolve { session, id: of } => {
                let reply = self.reply(id, ctx);
                batch.propose(&Command::Resolve { session, id: of }, reply);
            }
            Op::Lease(LeaseOp::Grant { .. } | LeaseOp::Revoke(_))
            | Op::Compact { .. }
            | Op::Access(_)
            | Op::Put(_)
            | Op::Append(_)
            | Op::Delete(_)
            | Op::CompareAndSwap(_)
            | Op::Increment(_)
            | Op::DeleteRange(_)
            | Op::Transaction(_) => {
                let Some(op) = WriteOp::from_op(&op) else { return };
                if let Err(failure) = require_leases(&op) {
                    return self.answer(id, Err(failure), ctx);
                }
                let op = numbered(op);
                let value_bytes = self.shared.limits.value_bytes;
                let command = Command::Write { session, id, acked, value_bytes, op };
                self.kept_alive = batch.now(&self.shared);
                let reply = self.reply(id, ctx);
                batch.write(&command, reply);
            }
        }
    }

    /// Returns a keep-alive command if one is due. Reads and pings keep a session alive, but only
    /// occasionally write to the log.
    fn keep_alive(&mut self, session: u64, now: Moment) -> Option<Command> {
        if session == 0 || now.since(self.kept_alive) < self.shared.limits.keep_alive_interval() {
            return None;
        }
        self.kept_alive = now;
        Some(Command::KeepAlive { session })
    }

    fn ping(&mut self, id: u64, session: u64, batch: &mut Batch, ctx: &mut Context<Self>) {
        match self.keep_alive(session, batch.now(&self.shared)) {
            Some(command) => {
                let reply = self.reply(id, ctx);
                batch.propose(&command, reply);
            }
            None if session != 0 && !self.reaches_leader() => {
                let failure = refusals::not_leader(&self.shared.view);
                self.answer(id, Err(failure), ctx);
            }
            None => self.answer(id, Ok(Success::Empty), ctx),
        }
    }

    fn bye(&mut self, id: u64, session: u64, batch: &mut Batch, ctx: &mut Context<Self>) {
        self.bye = Some(id);
        if session == 0 {
            return self.answer(id, Ok(Success::Empty), ctx);
        }
        let command = Command::CloseSession { session };
        let reply = self.reply(id, ctx);
        batch.propose(&command, reply);
    }

    fn read(
        &mut self,
        id: u64,
        session: u64,
        op: ReadOp,
        batch: &mut Batch,
        ctx: &mut Context<Self>,
    ) {
        let asked = batch.now(&self.shared);
        if let Some(command) = self.keep_alive(session, asked) {
            let reply = Reply::nobody();
            batch.propose(&command, reply);
        }
        if op.consistency() != Consistency::Stale {
            // A follower that does not relay can read, but cannot keep the session alive.
            if session != 0 && !self.reaches_leader() {
                let failure = refusals::not_leader(&self.shared.view);
                return self.answer(id, Err(failure), ctx);
            }
            let lease = op.consistency() == Consistency::Lease;
            let asked = (!lease).then_some(asked);
            let reply = self.reply(id, ctx);
            let reads = if lease { &mut batch.leased } else { &mut batch.reads };
            reads.push(Question::Read { op, asked, reply });
            return;
        }
        let (to, asked) = match self.shared.view.way(op.max_age_ms()) {
            Way::Here => (&mut batch.queries, None),
            Way::Confirmed => (&mut batch.reads, Some(asked)),
            Way::Elsewhere => {
                let failure = refusals::not_leader(&self.shared.view);
                return self.answer(id, Err(failure), ctx);
            }
        };
        let reply = self.reply(id, ctx);
        to.push(Question::Read { op, asked, reply });
    }
}

/// Gives a new lease its number before the grant enters the log.
fn numbered(op: WriteOp) -> WriteOp {
    let WriteOp::GrantLease { lease: 0, ttl_ms } = op else { return op };
    WriteOp::GrantLease { lease: draw(), ttl_ms }
}

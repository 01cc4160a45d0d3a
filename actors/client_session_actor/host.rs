//! Carries out what a connection decides: asks the gateway, and hands answers to the socket.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::connection::{self, Action, Standing};
use quorate_core::gateway::RenewalCheck;
use quorate_protocol::types::{Index, Moment, SessionId};
use quorate_protocol::wire::client::{
    Admin, ErrorCode, Failure, Hello, Op, OpResult, Relay, Request, Success, WatchOp, Welcome,
};
use quorate_state::kv::{Command, Page, ReadOp, WriteOp};
use quorate_state::watch::refused_wait;

use super::large_answers::expected_of;
use super::{ClientSessionActor, Parts, count};
use crate::budget::{Charge, Purpose};
use crate::gateway::auth::caller::Caller;
use crate::gateway::{Batch, Bound, Client, WriteId};
use crate::messages::reply::{Connection, Outcome, Reply};
use crate::messages::{Bind, HelloReply, Inbox, WatchEnd};
use crate::monitoring::client_stats::Activity;
use crate::node_status::level_exchange::draw;
use crate::runtime::tasks;

/// The charges of a request that waits: for the frames that it points into, and for itself.
pub(super) type Kept = (Rc<Charge>, Charge);

/// The actor as its connection's host, while it handles one message.
pub(super) struct Host<'a> {
    pub(super) client: &'a Rc<Client>,
    pub(super) parts: &'a mut Parts,
    pub(super) ctx: &'a mut Context<ClientSessionActor>,
    pub(super) batch: Batch<'a>,
    /// What the next answer holds until it has been sent.
    pub(super) held: Option<Box<dyn Send>>,
}

impl Host<'_> {
    /// Reads the clock for the answers that have arrived.
    pub(super) fn prepare_for_answers(&mut self) {
        self.parts.timers.advance(self.batch.now());
    }

    fn reply(&mut self, id: u64) -> Reply {
        let connect = || {
            Arc::new(Connection {
                number: self.parts.number,
                window: self.client.gateway.limits.window,
                answers: self.ctx.address().recipient(),
                takes_short_answers: false,
            })
        };
        Reply::session(self.parts.replies_to.get_or_insert_with(connect), id)
    }

    fn hello_reply(&self) -> HelloReply {
        HelloReply::to(self.ctx.address().recipient())
    }

    /// Runs a call of several steps in a task of its own.
    fn spawn(&mut self, id: u64, call: impl AsyncFnOnce(&Client) -> OpResult + 'static) {
        let reply = self.reply(id);
        let client = Rc::clone(self.client);
        tasks::spawn(async move {
            reply.send(Outcome::at(Index(0), call(&client).await));
        });
    }

    /// Notes what the request does that was just added to the batch, if it is to be timed.
    fn describe(&mut self, id: u64) {
        if let Some(activity) = self.batch.timed.take() {
            self.parts.timers.describe(id, activity);
        }
    }

    fn renew(&mut self, id: u64, lease: u64) {
        let hold = self.client.hold_renewal(lease);
        if !hold.is_zero() || self.client.renewal_check() != Ok(RenewalCheck::Nothing) {
            return self.spawn(id, async move |it| it.renew_after(hold, lease).await);
        }
        let reply = self.reply(id);
        self.batch.renew(lease, reply);
        self.describe(id);
    }

    fn watch(&mut self, id: u64, op: WatchOp) -> Result<(), Failure> {
        match op {
            WatchOp::Begin(_) => self.client.may_hold_more()?,
            WatchOp::Wait(_) => self.client.may_hold_more().map_err(refused_wait)?,
            WatchOp::End(_) => {}
        }
        let inbox = || Inbox::Session(self.ctx.address().recipient());
        let connect = || self.client.watches(self.parts.number, inbox());
        self.parts.watches.get_or_insert_with(connect).ask(id, op);
        Ok(())
    }
}

impl connection::Host for Host<'_> {
    type Kept = Kept;

    fn now(&mut self) -> Moment {
        self.batch.now()
    }

    fn draw(&mut self, _: u64) -> u64 {
        draw()
    }

    fn window(&self) -> u64 {
        self.client.gateway.limits.window
    }

    fn keep_alive_interval(&self) -> Duration {
        self.client.gateway.limits.keep_alive_interval()
    }

    fn range_page(&self) -> Page {
        self.client.gateway.settings.queues.range_page
    }

    fn require_leader(&mut self) -> Result<(), Failure> {
        if self.client.reaches_leader() { Ok(()) } else { Err(self.client.gateway.not_leader()) }
    }

    fn without_store(&self, op: &Op) -> Option<OpResult> {
        let gateway = &self.client.gateway;
        if gateway.has_store() {
            return None;
        }
        // The store may still arrive meanwhile.
        Some(match op {
            Op::Status => Ok(Success::Status(Box::new(gateway.status_without_store()?))),
            // The status has this list too, and the Rust client asks for it when it connects.
            Op::Members => Ok(Success::Members(gateway.members())),
            Op::Ping | Op::Bye => Ok(Success::Empty),
            // The client must not retry, since no other node can do this.
            Op::Admin(Admin::Snapshot) => {
                Err(Failure { code: ErrorCode::Unsupported, ..gateway.require_store().err()? })
            }
            _ => Err(gateway.require_store().err()?),
        })
    }

    fn check_token(&mut self) -> Result<u64, Failure> {
        // A node without a store cannot tell, and shows nothing that needs a token.
        if !self.client.gateway.has_store() {
            return Ok(0);
        }
        Ok(self.client.caller()?.narrowings())
    }

    fn admit(&mut self, op: &Op) -> Result<(), Failure> {
        self.client.admit(|admission| admission.other(op))
    }

    fn restrict(&self, success: Success) -> OpResult {
        self.client.shown(success)
    }

    fn lose_rights(&mut self) {
        self.parts.set_watch_end(WatchEnd::Rights);
    }

    fn has_room(&self, has_unanswered: bool) -> bool {
        let Parts { account, output, large_answers, .. } = &*self.parts;
        let gateway = &self.client.gateway;
        let reply_bytes = gateway.settings.queues.reply_bytes as u64;
        let is_in_tunnel = self.client.tunnel().is_some() && has_unanswered;
        (output.answers() as u64) < gateway.limits.window
            && account.answer_bytes() < large_answers.expected_bytes() + reply_bytes
            && account.has_room()
            && !(is_in_tunnel && gateway.tunnel_load.is_full())
    }

    fn listed_bytes(&self, request: &Request, write: Option<&WriteOp>) -> usize {
        expected_of(self.client, &request.op, write)
    }

    fn has_room_for_list(&self, bytes: usize) -> bool {
        self.parts.account.has_room_for_list(bytes as u64)
    }

    fn reserve(&mut self, id: u64, bytes: usize) {
        self.parts.large_answers.expect(&self.parts.account, id, bytes);
    }

    fn keep(&mut self, bytes: usize) -> Kept {
        (
            self.parts.input.share_charge(),
            self.parts.account.charge(Purpose::Requests, bytes as u64),
        )
    }

    fn request_bytes(&self) -> u64 {
        self.parts.account.bytes(Purpose::Requests)
    }

    fn work_of(&self, op: &WriteOp) -> usize {
        self.client.work_of(op)
    }

    fn present(&mut self, hello: &Hello) -> Standing {
        if let Some(name) = &hello.client {
            log::debug!("client: connection {} is {name}", self.parts.number);
            if let Some(meter) = self.client.meter() {
                meter.rename(name.as_bytes());
            }
        }
        let caller = Caller::with_token(hello.token.as_deref()).coming_from(self.client.origin());
        let may_see_empty_node = caller.may_see_empty_node();
        self.client.present(caller);
        if may_see_empty_node && !self.client.gateway.has_store() {
            Standing::AtEmptyNode
        } else if self.client.is_known() {
            Standing::Known
        } else {
            Standing::Unknown
        }
    }

    fn take_slot(&mut self) -> Result<(), Failure> {
        self.parts.slot = None;
        self.parts.slot = self.client.charge_websocket()?;
        Ok(())
    }

    fn bind(&mut self, wish: Relay, round_trip: Duration) -> bool {
        let client = self.client;
        if wish == Relay::Never || client.gateway.leads() {
            return false;
        }
        self.parts.has_asked_tunnel = true;
        client.gateway.tunnel.do_send(Bind {
            connection: self.parts.number,
            wish: if client.is_welcome_only_here() { Relay::Always } else { wish },
            from: client.from,
            round_trip,
            unbound: self.ctx.address().recipient(),
            reply: self.hello_reply(),
        });
        true
    }

    fn relay(&mut self, tunnel: u64) {
        self.client.bind(Some(Bound { connection: self.parts.number, tunnel }));
        self.parts.output.send_sign();
    }

    fn unbind(&mut self) {
        self.parts.unbind(self.client);
    }

    fn must_settle_token(&self) -> bool {
        self.client.must_settle_token()
    }

    fn identify(&mut self) {
        self.client.identify();
    }

    fn new_session(&mut self) -> Result<(Command, SessionId), Failure> {
        self.client.new_session()
    }

    fn welcome(&self, session: Option<SessionId>, next_id: u64) -> Welcome {
        self.client.gateway.welcome(session, next_id)
    }

    fn observe(&mut self, Request { id, op, .. }: &Request, session: Option<Option<SessionId>>) {
        let name = op.name();
        self.parts.timers.start(*id, name, self.batch.now());
        if let Some(session) = session.map(SessionId::or_zero) {
            log::trace!(
                "request {session}:{id} {name} came in on connection {}",
                self.parts.number
            );
        }
    }

    fn write(&mut self, request: &Request, op: WriteOp, session: Option<SessionId>) -> bool {
        let Request { id, acked, .. } = *request;
        let reply = self.reply(id);
        let is_admitted = self.batch.write(op, WriteId { session, id, acked }, reply);
        self.describe(id);
        is_admitted
    }

    fn read(&mut self, id: u64, op: ReadOp, has_session: bool) {
        let reply = match op.revision() {
            0 => self.reply(id),
            // It may find values that are in files.
            revision => {
                let client = Rc::clone(self.client);
                self.parts.large_answers.loading_reply(client, self.ctx.address(), id, revision)
            }
        };
        self.batch.read(op, has_session, reply);
        self.describe(id);
    }

    fn start(&mut self, id: u64, action: Action) -> Option<OpResult> {
        let done = |()| Success::Empty;
        match action {
            Action::Propose(command) => {
                let reply = self.reply(id);
                self.batch.session(command, reply);
            }
            Action::Renew(lease) => self.renew(id, lease),
            Action::Admin(admin) => self.spawn(id, async move |it| it.admin(admin).await),
            Action::Status => {
                let reply = self.reply(id);
                self.batch.status(reply);
            }
            Action::Members => {
                self.client.count(|| Activity::named(Op::Members.name()));
                return Some(Ok(Success::Members(self.client.gateway.members())));
            }
            Action::Watch(op) => return self.watch(id, op).err().map(Err),
            Action::Authenticate => {
                self.spawn(id, async move |it| it.authenticate().await.map(done));
            }
            Action::SettleToken => {
                self.spawn(id, async move |it| it.settle_token().await.map(done));
            }
            Action::NextId(session) => {
                let reply = self.hello_reply();
                self.batch.next_id(session, reply);
            }
        }
        None
    }

    fn keep_alive(&mut self, command: Command) {
        self.batch.session(command, Reply::nobody());
    }

    fn answer(&mut self, id: u64, result: OpResult) {
        let parts = &mut *self.parts;
        count(&self.client.gateway.metrics, &mut parts.timers, id, &result);
        parts.output.add_answer(self.client, id, result, self.held.take());
        parts.large_answers.answered(id);
        parts.drain_soon(self.ctx);
    }

    fn has_unsent_answers(&self) -> bool {
        self.parts.output.answers() > 0
    }

    fn close(&mut self, code: u16, reason: &str) {
        if code != 1000 {
            log::debug!("client: connection {} closed: {code} {reason}", self.parts.number);
        }
        self.parts.output.close(Some(code), reason);
        self.ctx.stop();
    }
}

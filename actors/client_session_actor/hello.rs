//! Handles `hello`: checks the token, enters a tunnel if the client is relayed, and then opens a
//! session, resumes one, or continues without a session.

use std::rc::Rc;
use std::time::Duration;

use actix::prelude::*;
use quorate_core::gateway::Way;
use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::{ErrorCode, Failure, Hello, Relay, Success, Welcome};
use quorate_state::kv::Command;

use super::{ClientSessionActor, Phase};
use crate::gateway::auth::caller::Caller;
use crate::gateway::{Batch, Bound, Client};
use crate::messages::{Bind, HelloAnswer, HelloReply, Unbind};
use crate::shared::budget::ConnectionSlot;

/// The session that a `hello` asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    New,
    Existing(SessionId),
    Sessionless,
}

impl Wanted {
    fn of(hello: &Hello) -> Self {
        match hello.session.map(SessionId::new) {
            None => Self::New,
            Some(Some(session)) => Self::Existing(session),
            Some(None) => Self::Sessionless,
        }
    }
}

/// The current step in answering `hello`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Greeting {
    /// The token is unknown, so the node catches up before it checks again. Holds the requested
    /// session.
    Proves(Wanted),
    /// The node decides whether to relay the connection. Holds the requested session.
    Binds(Wanted),
    /// The node ignores the token, and catches up before it asks for a session without one. Holds
    /// the requested session.
    Settles(Wanted),
    /// A session with this number is being opened.
    Opens(SessionId),
    /// An existing session is being renewed through the log.
    Resumes(SessionId),
    /// The session exists, and the state machine is asked for its next unused request id.
    Recalls(SessionId),
}

/// What the connection keeps of its `hello`.
#[derive(Default)]
pub(super) struct HelloState {
    /// The connection's slot in its token's share.
    slot: Option<ConnectionSlot>,
    relay: Option<Relay>,
    /// The time from the websocket's upgrade to the first `hello`.
    round_trip: Option<Duration>,
    failure: Option<Failure>,
}

impl HelloState {
    /// Why `hello` failed. Requests sent after it get the same error.
    pub(super) fn failure(&self) -> Option<&Failure> {
        self.failure.as_ref()
    }

    /// A client that says anything about relaying understands signs of life.
    pub(super) fn understands_signs(&self) -> bool {
        self.relay.is_some()
    }
}

impl ClientSessionActor {
    pub(super) fn greet(&mut self, hello: &Hello, ctx: &mut Context<Self>) {
        if let Some(client) = &hello.client {
            log::debug!("client: connection {} is {client}", self.connection);
            if let Some(meter) = self.client.meter() {
                meter.rename(client.as_bytes());
            }
        }
        self.hello
            .round_trip
            .get_or_insert(self.gateway.node_status.clock.now().since(self.kept_alive));
        self.hello.relay = hello.relay;
        let caller = Caller::with_token(hello.token.as_deref()).coming_from(self.client.origin());
        let may_see_empty_node = caller.may_see_empty_node();
        let client = Client::new(&self.gateway, Way::Native, caller, self.client.from);
        self.client = Rc::new(client.metered(self.client.meter().cloned()));
        let session = Wanted::of(hello);
        // This is how the client gets to the status of a node that cannot check its token.
        if may_see_empty_node
            && session == Wanted::Sessionless
            && !self.gateway.node_status.shared.has_store()
        {
            return self.enter(session, ctx);
        }
        if self.client.is_known() {
            return self.bind(session, ctx);
        }
        self.phase = Phase::Greeting(Greeting::Proves(session));
        self.spawn(0, async |client| client.authenticate().await.map(|()| Success::Empty), ctx);
    }

    /// Takes a slot in the token's share, and one in the tunnel if the client wants that.
    fn bind(&mut self, session: Wanted, ctx: &mut Context<Self>) {
        self.hello.slot = None;
        match self.client.charge_websocket() {
            Ok(slot) => self.hello.slot = slot,
            Err(failure) => {
                self.end(1013, "too many connections".to_owned());
                return self.refuse(failure, ctx);
            }
        }
        let wish = self.hello.relay.filter(|wish| *wish != Relay::Never);
        let wish =
            wish.map(|it| if self.client.is_welcome_only_here() { Relay::Always } else { it });
        let Some(wish) = wish.filter(|_| !self.gateway.node_status.leads()) else {
            return self.enter(session, ctx);
        };
        self.phase = Phase::Greeting(Greeting::Binds(session));
        let reply = self.hello_reply(ctx);
        self.gateway.tunnel.do_send(Bind {
            connection: self.connection,
            wish,
            from: self.client.from,
            round_trip: self.hello.round_trip.unwrap_or_default(),
            unbound: ctx.address().recipient(),
            reply,
        });
    }

    pub(super) fn unbind(&mut self) {
        let is_binding = matches!(self.phase, Phase::Greeting(Greeting::Binds(_)));
        if self.client.bind(None).is_some() || is_binding {
            self.gateway.tunnel.do_send(Unbind(self.connection));
        }
    }

    /// Opens or resumes the session.
    fn enter(&mut self, session: Wanted, ctx: &mut Context<Self>) {
        if session != Wanted::Sessionless && self.client.must_settle_token() {
            self.phase = Phase::Greeting(Greeting::Settles(session));
            return self.spawn(0, async |it| it.settle_token().await.map(|()| Success::Empty), ctx);
        }
        self.client.identify();
        let (command, greeting) = match session {
            Wanted::Sessionless => {
                self.phase = Phase::Open(None);
                return self.answer(0, Ok(Success::Hello(self.welcome(None, 0))), ctx);
            }
            Wanted::New => match self.client.new_session() {
                Ok((command, number)) => (command, Greeting::Opens(number)),
                Err(failure) => return self.refuse(failure, ctx),
            },
            Wanted::Existing(session) => {
                (Command::KeepAlive { session: session.get() }, Greeting::Resumes(session))
            }
        };
        self.phase = Phase::Greeting(greeting);
        let reply = self.reply(0, ctx);
        let mut batch = Batch::of(&self.client);
        batch.session(command, reply);
        batch.send();
    }

    fn hello_reply(&mut self, ctx: &Context<Self>) -> HelloReply {
        self.unanswered.add();
        HelloReply::to(ctx.address().recipient())
    }

    fn refuse(&mut self, failure: Failure, ctx: &mut Context<Self>) {
        self.phase = Phase::New;
        self.unbind();
        self.hello.failure = Some(failure.clone());
        self.answer(0, Err(failure), ctx);
    }

    fn welcome(&self, session: Option<SessionId>, next_id: u64) -> Welcome {
        let node_status = &self.gateway.node_status;
        Welcome {
            session: SessionId::or_zero(session),
            node: node_status.node(),
            leader: node_status.leader(),
            cluster: node_status.cluster().to_owned(),
            version: node_status.version().to_owned(),
            limits: self.gateway.limits,
            store: node_status.store().0,
            next_id,
        }
    }

    /// Takes the answer to one step of `hello`, and starts the next or answers the client.
    pub(super) fn greeted(
        &mut self,
        greeting: Greeting,
        answer: Result<HelloAnswer, Failure>,
        ctx: &mut Context<Self>,
    ) {
        let answer = match answer {
            Ok(answer) => answer,
            Err(failure) => return self.refuse(failure, ctx),
        };
        match (greeting, answer) {
            (Greeting::Proves(session), HelloAnswer::Done) => self.bind(session, ctx),
            (Greeting::Settles(session), HelloAnswer::Done)
            | (Greeting::Binds(session), HelloAnswer::Direct) => self.enter(session, ctx),
            (Greeting::Binds(session), HelloAnswer::Relayed { tunnel }) => {
                self.client.bind(Some(Bound { connection: self.connection, tunnel }));
                // The sign shows the client that it is relayed.
                self.output.send_sign();
                self.enter(session, ctx);
            }
            (Greeting::Opens(number), HelloAnswer::Done) => self.open(Some(number), 0, ctx),
            (Greeting::Resumes(session), HelloAnswer::Done) => {
                self.phase = Phase::Greeting(Greeting::Recalls(session));
                let reply = self.hello_reply(ctx);
                let mut batch = Batch::of(&self.client);
                batch.next_id(session, reply);
                batch.send();
            }
            (Greeting::Recalls(session), HelloAnswer::NextId(next_id)) => {
                self.open(Some(session), next_id, ctx);
            }
            _ => {
                let text = "a step of `hello` got the answer to another step";
                self.refuse(Failure::new(ErrorCode::Internal, text), ctx);
            }
        }
    }

    fn open(&mut self, session: Option<SessionId>, next_id: u64, ctx: &mut Context<Self>) {
        self.phase = Phase::Open(session);
        self.kept_alive = self.gateway.node_status.clock.now();
        self.answer(0, Ok(Success::Hello(self.welcome(session, next_id))), ctx);
    }
}

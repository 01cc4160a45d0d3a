//! Handles `hello`, which opens a session, resumes one, or asks for none.

use actix::prelude::*;
use bytes::BytesMut;
use quorate_core::kv::Command;
use quorate_core::types::Index;
use quorate_core::wire::client::{Hello, OpResult, Success, Welcome, encode_hello_answer};

use super::batch::Batch;
use super::{ClientSessionActor, Greeting, Phase};
use crate::access::caller::Caller;
use crate::messages::reply::Outcome;
use crate::messages::{Query, Question};

impl ClientSessionActor {
    pub(crate) fn greet(&mut self, hello: &Hello, batch: &mut Batch, ctx: &mut Context<Self>) {
        if let Some(client) = &hello.client {
            log::debug!("client: connection {} is {client}", self.connection);
        }
        self.relaying.note_hello(batch.now(&self.shared), hello.relay);
        self.caller = Caller::with_token(hello.token.as_deref());
        if self.caller.authenticate(&self.shared.view).is_ok() {
            return self.greet_known(hello.session, batch, ctx);
        }
        if let Err(failure) = self.shared.strangers.admit(self.from, batch.now(&self.shared)) {
            self.hello_failure = Some(failure.clone());
            return self.answer(0, Err(failure), ctx);
        }
        // The token may be newer than this node's state.
        self.phase = Phase::Greeting(Greeting::Proves(hello.session));
        let reply = self.reply(0, ctx);
        batch.reads.push(Question::Status { reply });
    }

    /// Continues `hello` for an authenticated caller.
    fn greet_known(&mut self, session: Option<u64>, batch: &mut Batch, ctx: &mut Context<Self>) {
        match self.relaying.wish.filter(|_| !self.shared.view.leads()) {
            Some(wish) => {
                self.phase = Phase::Greeting(Greeting::Binds(session));
                self.bind(wish, ctx);
            }
            None => self.enter(session, batch, ctx),
        }
    }

    /// Opens or resumes the session.
    fn enter(&mut self, session: Option<u64>, batch: &mut Batch, ctx: &mut Context<Self>) {
        batch.token = self.caller.token();
        let (command, greeting) = match session {
            Some(0) => {
                self.phase = Phase::Open(0);
                return self.answer(0, Ok(Success::Hello(self.welcome(0, 0))), ctx);
            }
            None => {
                let (command, number) = self.shared.new_session();
                (command, Greeting::Opens(number))
            }
            Some(session) => (Command::KeepAlive { session }, Greeting::Resumes(session)),
        };
        self.phase = Phase::Greeting(greeting);
        let reply = self.reply(0, ctx);
        batch.propose(&command, reply);
    }

    fn welcome(&self, session: u64, next_id: u64) -> Welcome {
        let view = &self.shared.view;
        Welcome {
            session,
            node: view.node(),
            leader: view.leader(),
            cluster: view.cluster().to_owned(),
            version: view.version().to_owned(),
            limits: self.shared.limits,
            store: view.store().0,
            next_id,
        }
    }

    /// Encodes the answer to `hello`, with what identifies the cluster.
    pub(super) fn encode_greeting(&self, message: &mut BytesMut, result: &OpResult) {
        let view = &self.shared.view;
        let members: Vec<_> = view.members().into_iter().map(|member| member.client).collect();
        encode_hello_answer(message, result, view.cluster(), &members);
    }

    /// Handles the outcome of one step of `hello`. Returns the answer for the client, or `None` if
    /// another step follows.
    pub(super) fn greeted(
        &mut self,
        greeting: Greeting,
        outcome: Outcome,
        ctx: &mut Context<Self>,
    ) -> Option<OpResult> {
        let mut result = outcome.result;
        if let (Greeting::Proves(_), Ok(_)) = (greeting, &result) {
            let checked = self.caller.authenticate(&self.shared.view);
            result = checked.map(|()| Success::Empty).inspect_err(|_| {
                self.shared.strangers.failed(self.from, self.shared.view.clock.now());
            });
        }
        if let Err(failure) = result {
            self.phase = Phase::New;
            self.unbind();
            self.hello_failure = Some(failure.clone());
            return Some(Err(failure));
        }
        let (session, next_id) = match greeting {
            Greeting::Proves(session) => {
                let mut batch = Batch::default();
                self.greet_known(session, &mut batch, ctx);
                self.dispatch(batch);
                return None;
            }
            Greeting::Binds(session) => {
                self.relaying.tunnel = Some(outcome.index.0).filter(|tunnel| *tunnel != 0);
                if self.is_relayed() {
                    // An older follower also welcomes a sessionless client, but does not relay.
                    self.send_sign();
                }
                let mut batch = Batch::default();
                self.enter(session, &mut batch, ctx);
                self.dispatch(batch);
                return None;
            }
            Greeting::Opens(0) => (outcome.index.0, 0),
            Greeting::Opens(number) => (number, 0),
            Greeting::Resumes(session) => {
                self.phase = Phase::Greeting(Greeting::Recalls(session));
                let question = Question::NextId { session, reply: self.reply(0, ctx) };
                self.shared.state_machine.do_send(Query(vec![(Index(0), question)]));
                return None;
            }
            Greeting::Recalls(session) => (session, outcome.index.0),
        };
        self.phase = Phase::Open(session);
        self.kept_alive = self.shared.view.clock.now();
        Some(Ok(Success::Hello(self.welcome(session, next_id))))
    }
}

//! Reply handles. A handle travels with its request through every mailbox, and answering consumes
//! it. A handle that is dropped answers "unknown outcome", so no client waits forever.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix::Recipient;
use futures_util::TryFutureExt;
use quorate_core::types::Index;
use quorate_core::wire::client::{ErrorCode, Failure, OpResult, Success};
use tokio::sync::oneshot;

use super::Answered;
use crate::access::audit::Act;

/// A request's result, and the log index at which it took effect (0 for none).
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The index of the entry, or of the read point.
    pub index: Index,
    /// The result.
    pub result: OpResult,
}

impl Outcome {
    /// The outcome of a request that has no place in the log.
    #[must_use]
    pub fn failed(failure: Failure) -> Self {
        Self { index: Index(0), result: Err(failure) }
    }
}

/// The return address of a client's connection.
#[derive(Debug)]
pub struct Connection {
    /// The connection's number on this node.
    pub number: u64,
    /// The most unanswered writes that the client may have.
    pub window: u64,
    /// Receives the answers.
    pub answers: Recipient<Answered>,
}

/// The handle through which one request is answered.
#[derive(Debug)]
pub struct Reply(Option<Waiter>);

#[derive(Debug)]
enum Waiter {
    Session {
        to: Arc<Connection>,
        id: u64,
    },
    Once(oneshot::Sender<Outcome>),
    /// Another handle, whose answer also goes to the audit log.
    Audited(Box<(Act, Reply)>),
    Nobody,
}

impl Reply {
    /// A handle for a request on a websocket connection.
    #[must_use]
    pub fn session(to: &Arc<Connection>, id: u64) -> Self {
        Self(Some(Waiter::Session { to: Arc::clone(to), id }))
    }

    /// A handle for a single waiter, such as an HTTP request, and what that waiter awaits.
    pub fn once() -> (Self, impl Future<Output = Outcome>) {
        let (to, outcome) = oneshot::channel();
        let outcome = outcome.unwrap_or_else(|_| Outcome::failed(dropped()));
        (Self(Some(Waiter::Once(to))), outcome)
    }

    /// Also writes the answer to the audit log, if the request is an operator's action.
    pub(crate) fn audited(self, act: Option<Act>) -> Self {
        match act {
            Some(act) => Self(Some(Waiter::Audited(Box::new((act, self))))),
            None => self,
        }
    }

    /// A handle that discards the answer, for the node's own proposals.
    #[must_use]
    pub fn nobody() -> Self {
        Self(Some(Waiter::Nobody))
    }

    /// The websocket connection that waits for the answer, if any.
    #[must_use]
    pub fn connection(&self) -> Option<&Arc<Connection>> {
        match &self.0 {
            Some(Waiter::Session { to, .. }) => Some(to),
            Some(Waiter::Audited(audited)) => audited.1.connection(),
            Some(Waiter::Once(_) | Waiter::Nobody) | None => None,
        }
    }

    /// Sends an outcome at once. Use [`Answers`] to send many together.
    pub fn send(self, outcome: Outcome) {
        let mut answers = Answers::default();
        answers.add(self, outcome);
        answers.send();
    }

    /// Sends an empty success at once.
    pub fn succeed(self, index: Index) {
        self.send(Outcome { index, result: Ok(Success::Empty) });
    }

    /// Sends a failure at once.
    pub fn fail(self, failure: Failure) {
        self.send(Outcome::failed(failure));
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        if let Some(waiter) = self.0.take() {
            Reply(Some(waiter)).fail(dropped());
        }
    }
}

fn dropped() -> Failure {
    let text = "the node dropped the request; retry it with the same session and id";
    Failure::new(ErrorCode::UnknownOutcome, text)
}

/// A connection, and its answers by id.
type Addressed = (Arc<Connection>, Vec<(u64, Outcome)>);

/// Collects answers so that each connection gets one message.
#[derive(Debug, Default)]
pub struct Answers {
    sessions: BTreeMap<u64, Addressed>,
}

impl Answers {
    /// Adds an answer; a single waiter gets it at once.
    pub fn add(&mut self, mut reply: Reply, outcome: Outcome) {
        match reply.0.take() {
            Some(Waiter::Session { to, id }) => {
                let (_, list) = self.sessions.entry(to.number).or_insert((to, Vec::new()));
                list.push((id, outcome));
            }
            Some(Waiter::Once(to)) => drop(to.send(outcome)),
            Some(Waiter::Audited(audited)) => {
                let (act, reply) = *audited;
                act.ended(outcome.index, outcome.result.as_ref().map(drop));
                self.add(reply, outcome);
            }
            Some(Waiter::Nobody) | None => {}
        }
    }

    /// Sends the collected answers.
    pub fn send(self) {
        for (to, list) in self.sessions.into_values() {
            to.answers.do_send(Answered(list));
        }
    }
}

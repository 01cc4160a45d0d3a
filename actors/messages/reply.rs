//! Reply handles. A handle travels with its request through every mailbox, and answering consumes
//! it. A handle that is dropped answers "unknown outcome", so no client waits forever.

use std::collections::BTreeMap;
use std::sync::Arc;

use actix::Recipient;
use futures_util::TryFutureExt;
use quorate_core::gateway::Round;
pub use quorate_core::replica::Outcome;
use quorate_core::wire::forward::{LARGE_RESULT_BYTES, shorten};
use quorate_protocol::types::Index;
use quorate_protocol::wire::client::{ErrorCode, Failure, Success};
use quorate_state::kv::{Found, Value};
use tokio::sync::oneshot;

use super::{Answered, Confirmed, Deliver, Notify};
use crate::monitoring::audit::AuditedAction;

/// The return address of a client's connection.
#[derive(Debug)]
pub struct Connection {
    /// The connection's number on this node.
    pub number: u64,
    /// The most unanswered writes that the client may have.
    pub window: u64,
    /// Receives the answers.
    pub answers: Recipient<Answered>,
    /// Whether it leads to a follower that computes large results itself.
    pub takes_short_answers: bool,
}

/// The return address of a client thread. Other threads send all answers for its clients in one
/// message, because waking each of their tasks would take a system call.
#[derive(Debug)]
pub(crate) struct ClientThread {
    pub(crate) number: usize,
    pub(crate) answers: Recipient<Deliver>,
    pub(crate) rounds: Recipient<Confirmed>,
    pub(crate) notices: Recipient<Notify>,
}

/// The handle through which one request is answered.
#[derive(Debug)]
pub struct Reply {
    waiter: Option<Waiter>,
    /// The waiter's thread, while the handle is on a different thread.
    thread: Option<Arc<ClientThread>>,
}

#[derive(Debug)]
enum Waiter {
    Session {
        to: Arc<Connection>,
        id: u64,
    },
    Once(oneshot::Sender<Outcome>),
    Round(Arc<ClientThread>, Round),
    /// Another handle, whose answer also goes to the audit log.
    Audited(Box<(AuditedAction, Reply)>),
    /// Another handle, whose caller loads values from files by itself.
    LeavingValues(Box<(ValueSender, Reply)>),
    Nobody,
}

/// Receives the [`Found::values`] of a read, before its answer.
type ValueSender = oneshot::Sender<Vec<(usize, Value)>>;

impl Reply {
    fn to(waiter: Waiter) -> Self {
        Self { waiter: Some(waiter), thread: None }
    }

    /// Makes the answer travel in one message with the other answers for this thread.
    pub(crate) fn through(mut self, thread: &Arc<ClientThread>) -> Self {
        self.thread = Some(Arc::clone(thread));
        self
    }

    /// A handle for a request on a websocket connection.
    #[must_use]
    pub fn session(to: &Arc<Connection>, id: u64) -> Self {
        Self::to(Waiter::Session { to: Arc::clone(to), id })
    }

    /// A handle for a single waiter, such as an HTTP request, and what that waiter awaits.
    pub fn once() -> (Self, impl Future<Output = Outcome>) {
        let (to, outcome) = oneshot::channel();
        let outcome = outcome.unwrap_or_else(|_| Outcome::failed(dropped()));
        (Self::to(Waiter::Once(to)), outcome)
    }

    /// A handle for the confirmation of a thread's reads.
    pub(crate) fn round(to: &Arc<ClientThread>, round: Round) -> Self {
        Self::to(Waiter::Round(Arc::clone(to), round))
    }

    /// Also writes the answer to the audit log, if the request is an operator's action.
    pub(crate) fn audited(self, act: Option<AuditedAction>) -> Self {
        // The first description is the caller's own, which knows more.
        match act.filter(|_| !matches!(self.waiter, Some(Waiter::Audited(_)))) {
            Some(act) => Self::to(Waiter::Audited(Box::new((act, self)))),
            None => self,
        }
    }

    /// Lets a read leave out the values that are in files. They go to `values` instead.
    pub(crate) fn leaving_values(self, values: ValueSender) -> Self {
        Self::to(Waiter::LeavingValues(Box::new((values, self))))
    }

    /// Takes the values out of `found`, if the caller loads them by itself.
    pub(crate) fn pass_values(mut self, found: &mut Found) -> Self {
        let is_leaving = |waiter: &mut Waiter| matches!(waiter, Waiter::LeavingValues(_));
        let Some(Waiter::LeavingValues(leaving)) = self.waiter.take_if(is_leaving) else {
            return self;
        };
        let (values, reply) = *leaving;
        drop(values.send(std::mem::take(&mut found.values)));
        reply
    }

    /// A handle that discards the answer, for the node's own proposals.
    #[must_use]
    pub fn nobody() -> Self {
        Self::to(Waiter::Nobody)
    }

    /// The websocket connection that waits for the answer, if any.
    #[must_use]
    pub fn connection(&self) -> Option<&Arc<Connection>> {
        match &self.waiter {
            Some(Waiter::Session { to, .. }) => Some(to),
            Some(Waiter::Audited(audited)) => audited.1.connection(),
            Some(Waiter::LeavingValues(leaving)) => leaving.1.connection(),
            Some(Waiter::Once(_) | Waiter::Round(..) | Waiter::Nobody) | None => None,
        }
    }

    /// Sends an outcome at once. Use [`Answers`] to send many together.
    pub fn send(self, outcome: Outcome) {
        let mut answers = Answers::default();
        answers.add(self, outcome);
        answers.send();
    }

    /// Sends an empty success at once.
    pub fn succeed(self) {
        self.send(Outcome::at(Index(0), Ok(Success::Empty)));
    }

    /// Sends a failure at once.
    pub fn fail(self, failure: Failure) {
        self.send(Outcome::failed(failure));
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        if let Some(waiter) = self.waiter.take() {
            Reply { waiter: Some(waiter), thread: self.thread.take() }.fail(dropped());
        }
    }
}

pub(super) fn dropped() -> Failure {
    let text = "the node dropped the request; retry it with the same session and id";
    Failure::new(ErrorCode::UnknownOutcome, text)
}

/// A return address, and the answers that go there.
type Addressed<To, Key> = (Arc<To>, Vec<(Key, Outcome)>);

/// Collects answers so that each thread or connection gets one message. Nobody gets an answer before
/// [`Answers::send`].
#[derive(Debug, Default)]
pub struct Answers {
    threads: BTreeMap<usize, Addressed<ClientThread, Reply>>,
    sessions: BTreeMap<u64, Addressed<Connection, u64>>,
    single: Vec<(oneshot::Sender<Outcome>, Outcome)>,
    rounds: Vec<(Arc<ClientThread>, Round, Result<(), Failure>)>,
}

impl Answers {
    /// Adds an answer.
    pub fn add(&mut self, mut reply: Reply, mut outcome: Outcome) {
        if let Some(to) = reply.thread.take() {
            let (_, list) = self.threads.entry(to.number).or_insert((to, Vec::new()));
            return list.push((reply, outcome));
        }
        match reply.waiter.take() {
            Some(Waiter::Session { to, id }) => {
                // Done here, because one batch of entries can have any number of large results.
                if to.takes_short_answers {
                    shorten(&mut outcome.result, LARGE_RESULT_BYTES);
                }
                let (_, list) = self.sessions.entry(to.number).or_insert((to, Vec::new()));
                list.push((id, outcome));
            }
            Some(Waiter::Once(to)) => self.single.push((to, outcome)),
            Some(Waiter::Round(to, round)) => {
                self.rounds.push((to, round, outcome.result.map(drop)));
            }
            Some(Waiter::Audited(audited)) => {
                let (act, reply) = *audited;
                act.answered(outcome.index, &outcome.result);
                self.add(reply, outcome);
            }
            Some(Waiter::LeavingValues(leaving)) => self.add(leaving.1, outcome),
            Some(Waiter::Nobody) | None => {}
        }
    }

    /// Sends the collected answers.
    pub fn send(self) {
        for (to, list) in self.threads.into_values() {
            to.answers.do_send(Deliver(list));
        }
        for (to, list) in self.sessions.into_values() {
            to.answers.do_send(Answered(list));
        }
        for (to, round, result) in self.rounds {
            to.rounds.do_send(Confirmed(round, result));
        }
        self.single.into_iter().for_each(|(to, outcome)| drop(to.send(outcome)));
    }
}

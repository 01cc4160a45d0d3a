//! The answers to the steps that a node takes for a client's `hello`.

use actix::{Message, Recipient};
pub use quorate_core::connection::HelloAnswer;
use quorate_protocol::wire::client::Failure;

use super::reply::dropped;

/// A step of `hello` has ended.
#[derive(Message)]
#[rtype(result = "()")]
pub struct HelloAnswered(pub Result<HelloAnswer, Failure>);

/// The handle through which one step is answered. Like a [`Reply`](super::reply::Reply), it answers
/// "unknown outcome" if it is dropped.
#[derive(Debug)]
pub struct HelloReply(Option<Recipient<HelloAnswered>>);

impl HelloReply {
    pub(crate) fn to(session: Recipient<HelloAnswered>) -> Self {
        Self(Some(session))
    }

    pub(crate) fn send(mut self, answer: Result<HelloAnswer, Failure>) {
        if let Some(session) = self.0.take() {
            session.do_send(HelloAnswered(answer));
        }
    }
}

impl Drop for HelloReply {
    fn drop(&mut self) {
        if let Some(session) = self.0.take() {
            session.do_send(HelloAnswered(Err(dropped())));
        }
    }
}

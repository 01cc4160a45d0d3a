//! Messages about calls that a node passes to its leader.

use actix::Message;
use bytes::Bytes;
use quorate_core::forward::Call;
use quorate_core::types::{Position, Term};
use quorate_core::wire::forward::Answer;
use tokio::sync::oneshot;

use crate::messages::reply::{Outcome, Reply};

/// Execute these calls, whichever node leads.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Submit(pub Vec<(Call, Reply)>);

/// Another node has answered forwarded requests.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Returned {
    /// That node's term.
    pub term: Term,
    /// Its answers.
    pub answers: Vec<Answer>,
}

/// The leader has answered the write at this position, so it is committed.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Committed(pub Position);

/// Let followers commit the commands proposed so far, because a distant member waits for them.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Expedite;

/// Send this command to the leader, once.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Relay {
    /// The encoded command.
    pub command: Bytes,
    /// Gets the leader's answer, if one comes.
    pub reply: oneshot::Sender<Outcome>,
}

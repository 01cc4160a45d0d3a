//! Messages about the two ways to another node that leads: the forwarder and the tunnel.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use actix::{Message, Recipient};
use bytes::Bytes;
use quorate_core::forward::Call;
use quorate_core::wire::forward::{Answer, Request};
use quorate_protocol::types::{Index, Position, Term};
use quorate_protocol::wire::client::Relay;

use super::reply::Reply;
use super::{HelloReply, Question};

/// Execute these calls, no matter which node leads.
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

/// Answer these executed commands from their sessions, because this node missed their entries.
#[derive(Message)]
#[rtype(result = "()")]
pub struct RecallMissed(pub Vec<(Bytes, Reply)>);

/// The leader has answered a write, so it is committed.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Committed {
    /// The write's entry.
    pub position: Position,
    /// They follow the entry to the state machine, whose thread then wakes once for both.
    pub questions: Vec<(Index, Question)>,
}

/// Let followers commit the commands proposed so far, because a distant member waits for them.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Expedite;

/// Bind a connection to the tunnel, if this node should serve it.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Bind {
    /// The connection's number.
    pub connection: u64,
    /// What its `hello` asks for.
    pub wish: Relay,
    /// The client's address.
    pub from: Option<IpAddr>,
    /// An upper bound for the round trip to the client.
    pub round_trip: Duration,
    /// Notified when the connection has to close.
    pub unbound: Recipient<Unbound>,
    /// Receives whether the connection is relayed, and through which tunnel.
    pub reply: HelloReply,
}

/// Forget the connection with this number.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Unbind(pub u64);

/// The connection is no longer relayed, so its client must connect again.
#[derive(Message)]
#[rtype(result = "()")]
pub struct Unbound;

/// Send these requests to the leader, once and in order.
#[derive(Message)]
#[rtype(result = "()")]
pub struct PassOn {
    /// The tunnel that their connection is bound to.
    pub tunnel: u64,
    /// The requests.
    pub requests: Vec<(Request, Reply, Share)>,
}

/// At this size, only connections without unanswered requests may add more.
const MOST_BYTES: usize = 16 << 20;

/// The size of the commands that wait in the tunnel. Sessions stop reading their sockets at the
/// limit, because a refusal that the leader does not see would break the order of writes.
#[derive(Clone, Debug, Default)]
pub struct Load(Arc<AtomicUsize>);

/// Counts one command until it is dropped.
#[derive(Debug)]
pub struct Share {
    load: Load,
    bytes: usize,
}

impl Load {
    pub(crate) fn add(&self, bytes: usize) -> Share {
        self.0.fetch_add(bytes, Ordering::Relaxed);
        Share { load: self.clone(), bytes }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes() >= MOST_BYTES
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.load.0.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

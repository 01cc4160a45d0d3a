//! The native protocol, at the node itself or through a follower's tunnel.

use std::collections::VecDeque;

use futures_util::{SinkExt, StreamExt};
use quorate_harness::raw::{Socket, encoded};
use quorate_harness::{TIMEOUT, wait_until};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{
    Admin, Consistency, Delete, DeleteRange, ErrorCode, Failure, Get, Hello, KeyRange, LeaseOp, Op,
    Put, RawReply, Relay, Replies, Success, Transaction, Watch, WatchOp, Watched, decode_success,
};
use tokio::runtime::Runtime;
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::Message;

use crate::protocols::gateway::client::{
    Answer, MAX_AGE_MS, Own, Protocol, Request, Target, runtime,
};
use crate::protocols::gateway::columns::At;

pub(crate) struct Native {
    own: Own,
    connection: Option<Connection>,
    /// The session of the client's one write, which is therefore safe to send again.
    session: Option<u64>,
    runtime: Runtime,
}

struct Connection {
    socket: Socket,
    unread: VecDeque<RawReply>,
}

impl Native {
    pub(crate) fn new(own: Own) -> Self {
        Self { own, connection: None, session: None, runtime: runtime() }
    }

    /// What to send for a request; nothing for one that only waits.
    fn op(&self, request: Request) -> Option<Op> {
        let Own { key, lease } = self.own.clone();
        let get = Get { key: key.clone().into(), ..Get::default() };
        let stale = Get { consistency: Consistency::Stale, ..get.clone() };
        let delete = Op::Delete(Delete { key: key.clone().into(), return_previous: false });
        let put = |key: String, bytes| {
            Op::Put(Put { key: key.into(), value: vec![b'v'; bytes].into(), ..Put::default() })
        };
        let within = |op| {
            Op::Transaction(Transaction { compare: vec![], success: vec![op], failure: vec![] })
        };
        Some(match request {
            Request::Read => Op::Get(get),
            Request::ReadInTransaction => within(Op::Get(get)),
            Request::StaleRead => Op::Get(stale),
            Request::RecentRead => Op::Get(Get { max_age_ms: Some(MAX_AGE_MS), ..stale }),
            Request::Put(bytes) => put(key, bytes),
            Request::PutInTransaction(bytes) => within(put(key, bytes)),
            Request::PutLongerKey => put(key + "+", 1),
            Request::Delete => delete,
            Request::DeleteInTransaction => within(delete),
            Request::DeleteRange => {
                Op::DeleteRange(DeleteRange { keys: KeyRange::prefix(key), return_previous: false })
            }
            Request::RenewLease => Op::Lease(LeaseOp::KeepAlive(lease)),
            Request::RevokeLease => Op::Lease(LeaseOp::Revoke(lease)),
            Request::Watch => Op::Watch(WatchOp::Begin(Watch::of(Watched::Key(key.into())).into())),
            Request::Operate => Op::Admin(Admin::PromoteMember { id: NodeId(1), force: false }),
            Request::NextEvent => return None,
        })
    }

    fn greeted(&mut self, to: &Target, request: Request) -> Result<Connection, Answer> {
        // A follower that opens no tunnel accepts only connections without a session.
        let has_session = to.at != At::Follower && self.op(request).is_some_and(|op| op.is_write());
        let hello = Op::Hello(Hello {
            session: if has_session { self.session } else { Some(0) },
            token: to.token.clone(),
            relay: (to.at == At::AskedFollower).then_some(Relay::Always),
            client: None,
        });
        let socket = self.runtime.block_on(Socket::connect(&to.address)).unwrap();
        let mut connection = Connection { socket, unread: VecDeque::new() };
        if let Success::Hello(welcome) = self.runtime.block_on(connection.ask(0, Some(&hello)))? {
            self.session = has_session.then_some(welcome.session);
        }
        Ok(connection)
    }

    fn ask(&mut self, to: &Target, request: Request) -> Result<Success, Answer> {
        let mut connection =
            self.connection.take().map_or_else(|| self.greeted(to, request), Ok)?;
        let success = self.runtime.block_on(connection.ask(1, self.op(request).as_ref()))?;
        self.connection = Some(connection);
        Ok(success)
    }
}

impl Protocol for Native {
    fn lacks(&self, _: Request) -> Option<&'static str> {
        None
    }

    fn connect(&mut self, to: &Target, request: Request) {
        wait_until("a welcome", || {
            self.connection = self.greeted(to, request).ok();
            self.connection.is_some()
        });
    }

    fn send(&mut self, to: &Target, request: Request) -> Answer {
        match self.ask(to, request) {
            Ok(success) => answer(&success),
            // A follower gives up its tunnels for a while if it lags for too long.
            Err(Answer::NotLeader) if to.at == At::AskedFollower => Answer::Busy,
            Err(answer) => answer,
        }
    }
}

impl Connection {
    /// Sends `op`, if any, and waits for the next reply. An event counts as an empty success.
    async fn ask(&mut self, id: u64, op: Option<&Op>) -> Result<Success, Answer> {
        if let Some(op) = op {
            // If the node has closed the connection, its reason is read below.
            drop(self.socket.inner.send(Message::Binary(encoded(&[(id, op.clone())]))).await);
        }
        loop {
            if let Some(reply) = self.unread.pop_front() {
                let ok = reply.result.map_err(|failure| refusal(&failure))?;
                return Ok(op.map_or(Success::Empty, |op| decode_success(op, &ok).unwrap()));
            }
            match timeout(TIMEOUT, self.socket.inner.next()).await {
                Ok(Some(Ok(Message::Binary(frame)))) => {
                    self.unread.extend(Replies::new(&frame).map(Result::unwrap));
                }
                Ok(Some(Ok(Message::Close(Some(frame))))) if u16::from(frame.code) == 1008 => {
                    return Err(Answer::Denied);
                }
                Ok(Some(Ok(_))) => {}
                Ok(_) if op.is_some() => return Err(Answer::Busy),
                Ok(_) => return Err(Answer::Other("a close without a reason".to_owned())),
                Err(_) => return Err(Answer::Other("no answer".to_owned())),
            }
        }
    }
}

fn answer(success: &Success) -> Answer {
    match success {
        Success::Get { entry, .. } => Answer::of_value(entry.as_ref().map_or(b"", |it| &it.value)),
        Success::Transaction { results, .. } => answer(&results[0]),
        _ => Answer::Done,
    }
}

/// The meaning of a failure. HTTP has the same codes.
pub(crate) fn refusal(failure: &Failure) -> Answer {
    match failure.code {
        // `SessionExpired` is for a write that reaches the log after its token was revoked.
        ErrorCode::Unauthenticated | ErrorCode::PermissionDenied | ErrorCode::SessionExpired => {
            Answer::Denied
        }
        ErrorCode::BadRequest if failure.message.contains("nothing was changed") => Answer::Done,
        ErrorCode::TooLarge => Answer::TooLarge,
        ErrorCode::Unsupported if failure.message.contains("an older version") => Answer::TooNew,
        ErrorCode::Overloaded if failure.message.contains("min_free_bytes") => Answer::NoSpace,
        ErrorCode::Overloaded | ErrorCode::UnknownOutcome => Answer::Busy,
        ErrorCode::NotLeader | ErrorCode::NoLeader => Answer::NotLeader,
        _ => Answer::Other(failure.to_string()),
    }
}

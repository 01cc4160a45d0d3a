//! Requests and answers in a form that all protocols share, and the client of one cell of the
//! table.

use std::time::{Duration, Instant};

use quorate_harness::TIMEOUT;

use crate::protocols::gateway::Way;
use crate::protocols::gateway::columns::At;
use crate::protocols::gateway::etcd::Etcd;
use crate::protocols::gateway::http::Http;
use crate::protocols::gateway::native::Native;

/// The maximum age of [`Request::RecentRead`].
pub(crate) const MAX_AGE_MS: u64 = 300;

/// A request about the cell's own key and lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Read,
    ReadInTransaction,
    StaleRead,
    /// A stale read with a maximum age.
    RecentRead,
    /// Puts a value of this many bytes.
    Put(usize),
    PutInTransaction(usize),
    /// Puts a key that is one byte longer than the cell's.
    PutLongerKey,
    Delete,
    DeleteRange,
    DeleteInTransaction,
    RenewLease,
    RevokeLease,
    Watch,
    /// Waits for the next event of a watch that the client has opened before.
    NextEvent,
    /// Promotes node 1. It is a voter already, so a refusal for that reason counts as success.
    Operate,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Done,
    /// The value that the follower has.
    Old,
    /// The value that was written while the follower lags.
    New,
    Denied,
    TooLarge,
    TooNew,
    NoSpace,
    NotLeader,
    /// Nothing was done, and the client should try again.
    Busy,
    Other(String),
}

impl Answer {
    pub(crate) fn of_value(value: &[u8]) -> Self {
        match value {
            b"old" => Self::Old,
            b"new" => Self::New,
            other => Self::Other(format!("the value {}", String::from_utf8_lossy(other))),
        }
    }
}

/// The key and the lease of one cell.
#[derive(Clone, Debug)]
pub(crate) struct Own {
    pub(crate) key: String,
    pub(crate) lease: u64,
}

/// Where a request goes, and who sends it.
#[derive(Clone, Debug)]
pub(crate) struct Target {
    pub(crate) address: String,
    pub(crate) at: At,
    pub(crate) token: Option<String>,
}

/// A protocol's translation of requests and answers.
pub(crate) trait Protocol: Send {
    /// Why the protocol cannot express this request.
    fn lacks(&self, request: Request) -> Option<&'static str>;

    /// Connects in advance, if the protocol has connections that carry a token.
    fn connect(&mut self, _to: &Target, _request: Request) {}

    fn send(&mut self, to: &Target, request: Request) -> Answer;
}

pub(crate) fn protocol(way: Way, own: Own) -> Box<dyn Protocol> {
    match way {
        Way::Native | Way::Tunnel => Box::new(Native::new(own)),
        Way::Http | Way::RelayedHttp => Box::new(Http(own)),
        Way::EtcdJson => Box::new(Etcd::json(own)),
        Way::EtcdGrpc => Box::new(Etcd::grpc(own)),
    }
}

/// Sends a request as a client would: it follows one redirect, and tries again while the node is
/// busy. Also returns whether it was redirected.
pub(crate) fn call(
    protocol: &mut dyn Protocol,
    to: &Target,
    leader: &str,
    request: Request,
) -> (Answer, bool) {
    let mut send = |to: &Target| {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            match protocol.send(to, request) {
                Answer::Busy if Instant::now() < deadline => {
                    std::thread::sleep(Duration::from_millis(50));
                }
                answer => return answer,
            }
        }
    };
    match send(to) {
        Answer::NotLeader if to.at != At::Leader => {
            (send(&Target { address: leader.to_owned(), at: At::Leader, ..to.clone() }), true)
        }
        answer => (answer, false),
    }
}

/// A runtime for one thread.
pub(crate) fn runtime() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap()
}

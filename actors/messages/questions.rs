//! What the state is asked.

use bytes::Bytes;
use quorate_core::kv::{Holder, Listing, Page, ReadOp, StateMachine};
use quorate_core::types::Moment;
use quorate_core::wire::client::{Failure, Lease};
use tokio::sync::oneshot;

use crate::messages::reply::Reply;

/// Watches: the number of each connection, and the keys in words.
pub type Watches = Vec<(u64, String)>;

/// Who holds what: the first of each, for people.
#[derive(Debug)]
pub struct Held {
    /// The sessions.
    pub sessions: Vec<Holder>,
    /// The leases, with their keys.
    pub leases: Vec<Lease>,
    /// The watches on this node.
    pub watches: Watches,
}

impl Held {
    /// So many of each are told.
    const MOST: usize = 200;

    /// As it is now.
    pub(crate) fn of(state: &StateMachine, watches: impl FnOnce(usize) -> Watches) -> Self {
        Self {
            sessions: state.holders(Self::MOST),
            leases: state.held(Self::MOST),
            watches: watches(Self::MOST),
        }
    }
}

/// A read and who waits for its answer.
pub enum Question {
    /// What a client asks for.
    Read {
        /// Which keys, and how.
        op: ReadOp,
        /// When it was asked, where its answer is to be linearizable.
        asked: Option<Moment>,
        /// Who waits.
        reply: Reply,
    },
    /// A page of keys.
    List {
        /// Keys that begin so.
        prefix: Bytes,
        /// Keys behind this one.
        after: Option<Bytes>,
        /// How many.
        page: Page,
        /// The revision to read at; 0 is now.
        revision: u64,
        /// Who waits.
        reply: oneshot::Sender<Result<Listing, Failure>>,
    },
    /// The whole state, for a backup.
    State {
        /// Who waits.
        reply: oneshot::Sender<Result<StateMachine, Failure>>,
    },
    /// This node's state in numbers.
    Status {
        /// Who waits.
        reply: Reply,
    },
    /// Who holds what.
    Held {
        /// Who waits.
        reply: oneshot::Sender<Held>,
    },
    /// An id behind those that were executed in a session, given as the outcome's index.
    NextId {
        /// Which.
        session: u64,
        /// Who waits.
        reply: Reply,
    },
}

impl Question {
    /// The one key that is read.
    #[must_use]
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Question::Read { op, .. } => op.key(),
            Question::List { .. }
            | Question::State { .. }
            | Question::Status { .. }
            | Question::Held { .. }
            | Question::NextId { .. } => None,
        }
    }

    /// Ends it without an answer.
    pub fn refuse(self, failure: Failure) {
        match self {
            Question::Read { reply, .. }
            | Question::Status { reply }
            | Question::NextId { reply, .. } => reply.fail(failure),
            Question::List { reply, .. } => drop(reply.send(Err(failure))),
            Question::State { reply } => drop(reply.send(Err(failure))),
            // Whoever waits sees that nobody answers.
            Question::Held { reply } => drop(reply),
        }
    }
}

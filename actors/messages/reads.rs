//! The questions that a node answers from its state.

use std::collections::BTreeMap;
use std::sync::Weak;

use actix::Message;
use bytes::Bytes;
use quorate_core::replica::Asked;
use quorate_protocol::types::{Moment, SessionId};
use quorate_protocol::wire::client::{Failure, Lease};
use quorate_state::kv::{Holder, ReadOp, StateMachine};

use super::HelloReply;
use super::reply::Reply;
use crate::monitoring::client_stats::Meter;

/// For each watch, its connection's number and a description of its keys.
pub type Watches = Vec<(u64, String)>;

/// List the sessions, leases and watches, up to a limit for each list.
#[derive(Message)]
#[rtype(result = "Holdings")]
pub struct ListHoldings;

/// The sessions, leases and watches for the web UI. Each list is cut to its first items.
#[derive(Debug)]
pub struct Holdings {
    /// The sessions.
    pub sessions: Vec<Holder>,
    /// The leases, each with its first keys and the number of all.
    pub leases: Vec<(Lease, u64)>,
    /// The watches on this node.
    pub watches: Watches,
    /// The client behind each connection that has one of these watches.
    pub owners: BTreeMap<u64, String>,
    /// The gateway fills `owners` from these, because that takes the locks of client threads.
    pub(crate) meters: BTreeMap<u64, Weak<Meter>>,
}

impl Holdings {
    /// The most items in each list.
    const MOST: usize = 200;
    /// The most keys of one lease.
    const KEYS: usize = 20;

    /// Collects the lists from the current state.
    pub(crate) fn of(state: &StateMachine, watches: impl FnOnce(usize) -> Watches) -> Self {
        Self {
            sessions: state.holders(Self::MOST),
            leases: state.held(Self::MOST, Self::KEYS),
            watches: watches(Self::MOST),
            owners: BTreeMap::new(),
            meters: BTreeMap::new(),
        }
    }
}

/// A question with its reply handle.
pub enum Question {
    /// A client's read.
    Read {
        /// The keys and options of the read.
        op: ReadOp,
        /// Receives the answer.
        reply: Reply,
    },
    /// How far the state has got. The answer is empty, and has the applied index.
    Applied {
        /// When a quorum was asked for the index that this question waits for, if one was.
        asked: Option<Moment>,
        /// Receives the answer.
        reply: Reply,
    },
    /// This node's status.
    Status {
        /// Receives the answer.
        reply: Reply,
    },
    /// A request id above all that a session has executed.
    NextId {
        /// The session's number.
        session: SessionId,
        /// Receives the answer.
        reply: HelloReply,
    },
}

impl Question {
    /// A lease to renew, and the question that answers its renewal.
    pub(crate) fn renewal(lease: u64, reply: Reply) -> (u64, Self) {
        (lease, Self::Read { op: ReadOp::Lease(lease, false), reply })
    }

    /// The key, if the question reads exactly one.
    #[must_use]
    pub fn key(&self) -> Option<&Bytes> {
        match self {
            Question::Read { op, .. } => op.key(),
            Question::Applied { .. } | Question::Status { .. } | Question::NextId { .. } => None,
        }
    }

    /// Answers all these questions with one failure.
    pub fn refuse_all(questions: impl IntoIterator<Item = Self>, failure: &Failure) {
        questions.into_iter().for_each(|question| question.refuse(failure.clone()));
    }

    /// Answers the question with a failure.
    pub fn refuse(self, failure: Failure) {
        match self {
            Question::Read { reply, .. }
            | Question::Applied { reply, .. }
            | Question::Status { reply } => reply.fail(failure),
            Question::NextId { reply, .. } => reply.send(Err(failure)),
        }
    }
}

impl Asked for Question {
    fn read(&self) -> Option<&ReadOp> {
        if let Question::Read { op, .. } = self { Some(op) } else { None }
    }

    fn is_status(&self) -> bool {
        matches!(self, Question::Status { .. })
    }
}

//! The questions that a node answers from its state.

use std::collections::BTreeMap;
use std::sync::Weak;

use actix::Message;
use bytes::Bytes;
use quorate_core::replica::Asked;
use quorate_protocol::types::{Moment, SessionId};
use quorate_protocol::wire::client::Failure;
use quorate_state::kv::ReadOp;

use super::HelloReply;
use super::reply::Reply;
use crate::monitoring::client_stats::Meter;

/// List some of this node's watches.
#[derive(Message)]
#[rtype(result = "ListedWatches")]
pub struct ListWatches {
    /// How many watches to leave out at the start.
    pub skip: usize,
    /// The most watches to list.
    pub most: usize,
}

/// One page of a node's watches, for the web UI.
#[derive(Debug)]
pub struct ListedWatches {
    /// For each watch, its connection's number and a description of its keys.
    pub watches: Vec<(u64, String)>,
    /// How many watches the node has.
    pub all: usize,
    /// The client behind each connection that has one of these watches.
    pub owners: BTreeMap<u64, String>,
    /// The gateway fills `owners` from these, because that takes the locks of client threads.
    pub(crate) meters: BTreeMap<u64, Weak<Meter>>,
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

//! The protocol by which a node passes calls to its leader ([`forward`](crate::forward)).
//!
//! After the peers' handshake, each websocket message is `[number, term, items]`: requests in one
//! direction, answers in the other. Messages are numbered from 1, so a duplicate is never accepted.
//! Each has a length and a checksum, as in [`peer`](super::peer).
//!
//! A node gets a [short answer](Answer::is_short) in place of a large result, because it computes
//! that result [itself](crate::forward::own_results).

use bytes::{Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::DecodeError;
use super::peer::{only, seal_value};
use crate::write_order::WritePosition;
use quorate_protocol::types::{Index, NodeId, Term};
use quorate_protocol::wire::client::{
    Admin, ErrorCode, Failure, KeyValue, MemberInfo, OpResult, Resolved, Success,
};
use quorate_protocol::wire::deserialize::whole;
use quorate_state::kv::{decode_reply, encode_reply};

/// The path for forwarded calls, on a node's peer address.
pub const FORWARD_PATH: &str = "/v1/forward";

/// A result whose entries take more memory than this is large. Nodes need not agree on it.
pub const LARGE_RESULT_BYTES: usize = 1 << 10;

/// The size limit of a message with answers.
pub const ANSWERS_BYTES: usize = 256 << 20;

/// Once a message has reached this size, no further item is added to it.
const PACK_BYTES: usize = 128 << 10;

/// An item's size apart from its command or result.
const ITEM_BYTES: usize = 32;

const MAX_DEPTH: usize = 16;

/// What a node asks of its leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Append this encoded command to the log.
    #[serde(rename = "p")]
    Propose(Bytes),
    /// Renew this lease.
    #[serde(rename = "r")]
    Renew(u64),
    /// Carry out an operator's command.
    #[serde(rename = "a", with = "AdminCode")]
    Admin(Admin),
    /// Report your status.
    #[serde(rename = "s")]
    Status,
    /// Append this command in the order of its client's connection ([`tunnel`](crate::tunnel)).
    #[serde(rename = "c")]
    Ordered {
        /// The connection's number on the sending node.
        connection: u64,
        /// For a write, its position among the connection's writes.
        place: Option<WritePosition>,
        /// The encoded command.
        command: Bytes,
    },
    /// Forget this relayed connection, which has closed.
    #[serde(rename = "x")]
    Forget(u64),
}

impl Request {
    /// The size of its command; 0 if it has none.
    #[must_use]
    pub fn command_bytes(&self) -> usize {
        match self {
            Self::Propose(command) | Self::Ordered { command, .. } => command.len(),
            Self::Renew(_) | Self::Admin(_) | Self::Status | Self::Forget(_) => 0,
        }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(remote = "Admin")]
enum AdminCode {
    AddMember { id: NodeId, peer: String, client: String, standby: bool },
    PromoteMember { id: NodeId, force: bool },
    RemoveMember { id: NodeId, force: bool },
    MoveMember { id: NodeId, peer: Option<String>, client: Option<String> },
    TransferLeadership { to: NodeId },
    Snapshot,
}

/// The answer to one request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    /// The request's tag.
    pub tag: u64,
    /// The index at which the result was produced; 0 if the request did not reach the state.
    pub index: Index,
    /// The result.
    pub result: OpResult,
}

impl Answer {
    /// Whether this says only that the request succeeded, and that the state at `index` knows its
    /// result. It has the form of an unknown outcome, so it stays true wherever it is passed on.
    #[must_use]
    pub fn is_short(&self) -> bool {
        self.index > Index(0) && self.result.as_ref().is_err_and(|it| *it == left_out())
    }
}

fn left_out() -> Failure {
    Failure::new(ErrorCode::UnknownOutcome, String::new())
}

/// Turns a result into that of a [short answer](Answer::is_short), if its entries take more than
/// `most_bytes`.
pub fn shorten(result: &mut OpResult, most_bytes: usize) {
    let mut bytes = 0;
    visit_entries(result, &mut |entry| {
        bytes += size_of::<KeyValue>() + entry.key.len() + entry.value.len();
    });
    if bytes > most_bytes {
        *result = Err(left_out());
    }
}

/// Calls `visit` with each entry in a result. A queue's taken item counts as an entry without a key.
pub fn visit_entries(result: &OpResult, visit: &mut impl FnMut(&KeyValue)) {
    if let Ok(success) = result {
        visit_success(success, visit);
    }
}

fn visit_success(success: &Success, visit: &mut impl FnMut(&KeyValue)) {
    match success {
        Success::Put { previous, .. } | Success::Delete { previous, .. } => {
            previous.iter().flatten().for_each(visit);
        }
        Success::Get { entry, .. } | Success::CompareAndSwap { entry, .. } => {
            entry.iter().for_each(visit);
        }
        Success::Range { entries, .. } => entries.iter().for_each(visit),
        Success::DeleteRange { previous, .. } => previous.iter().flatten().for_each(visit),
        Success::Transaction { results, .. } => {
            for result in results {
                visit_success(result, visit);
            }
        }
        Success::Queue { item, .. } => {
            if let Some(value) = item.as_ref().and_then(|item| item.value.clone()) {
                visit(&KeyValue {
                    key: Bytes::new(),
                    value,
                    create_revision: 0,
                    mod_revision: 0,
                    version: 0,
                    lease: 0,
                });
            }
        }
        Success::Resolved(resolved) => {
            if let Resolved::Executed(result) = &**resolved {
                visit_entries(result, visit);
            }
        }
        Success::Hello(_)
        | Success::Empty
        | Success::Append { .. }
        | Success::Increment { .. }
        | Success::Lease(_)
        | Success::Leases(_)
        | Success::Queues { .. }
        | Success::QueueItems { .. }
        | Success::Compact { .. }
        | Success::Status(_)
        | Success::Members(_)
        | Success::Tokens(_)
        | Success::Wait(_)
        | Success::Watch { .. } => {}
    }
}

#[derive(Serialize, Deserialize)]
enum ResultCode {
    /// In the form in which sessions store their replies.
    #[serde(rename = "r")]
    Reply(Bytes),
    #[serde(rename = "m")]
    Members(Vec<MemberInfo>),
    /// A map with named fields, so that later versions can add some.
    #[serde(rename = "s")]
    Status(Bytes),
    /// This variant and the next two are the results of `resolve`.
    #[serde(rename = "e")]
    Executed(Bytes),
    #[serde(rename = "n")]
    NotExecuted,
    #[serde(rename = "f")]
    Forgotten,
}

impl ResultCode {
    fn of(result: OpResult) -> Self {
        let reply = match result {
            Ok(Success::Members(members)) => return Self::Members(members),
            Ok(Success::Status(status)) => {
                let status = rmp_serde::to_vec_named(&status);
                return Self::Status(status.expect("writes into memory cannot fail").into());
            }
            Ok(Success::Resolved(resolved)) => {
                return match *resolved {
                    Resolved::Executed(result) => Self::Executed(encode_reply(&result)),
                    Resolved::NotExecuted => Self::NotExecuted,
                    Resolved::Forgotten => Self::Forgotten,
                };
            }
            result => encode_reply(&result),
        };
        if reply.len() > ANSWERS_BYTES - 2 * PACK_BYTES {
            let text = "the request was executed, but its result is too large to pass on";
            return Self::of(Err(Failure::new(ErrorCode::Internal, text)));
        }
        Self::Reply(reply)
    }

    fn bytes(&self) -> usize {
        match self {
            Self::Reply(bytes) | Self::Status(bytes) | Self::Executed(bytes) => bytes.len(),
            Self::NotExecuted | Self::Forgotten => 0,
            Self::Members(_) => PACK_BYTES,
        }
    }
}

/// Encodes the messages of one direction of a connection.
#[derive(Debug, Default)]
pub struct Encoder {
    number: u64,
}

impl Encoder {
    /// Packs tagged requests into messages.
    pub fn requests(&mut self, requests: &[(u64, Request)]) -> Vec<Bytes> {
        let mut requests = requests.iter();
        let size = |(_, request): &&(u64, Request)| {
            if matches!(request, Request::Admin(_)) { PACK_BYTES } else { request.command_bytes() }
        };
        std::iter::from_fn(|| self.pack(Term(0), &mut requests, size)).collect()
    }

    /// Takes as many answers as fill one message, and leaves the others as they are. Returns `None`
    /// if there are none. `term` is the sender's current term.
    pub fn answers(
        &mut self,
        term: Term,
        answers: &mut impl Iterator<Item = Answer>,
    ) -> Option<Bytes> {
        let items = answers.map(|it| (it.tag, it.index, ResultCode::of(it.result)));
        self.pack(term, items, |(_, _, result)| result.bytes())
    }

    fn pack<T: Serialize>(
        &mut self,
        term: Term,
        mut items: impl Iterator<Item = T>,
        size: impl Fn(&T) -> usize,
    ) -> Option<Bytes> {
        let mut group = Vec::with_capacity(items.size_hint().0.min(PACK_BYTES / ITEM_BYTES));
        let mut bytes = 0;
        while bytes < PACK_BYTES
            && let Some(item) = items.next()
        {
            bytes += ITEM_BYTES + size(&item);
            group.push(item);
        }
        if group.is_empty() {
            return None;
        }
        self.number += 1;
        // Without room for its header, a large message would be copied to twice its size.
        let mut message = BytesMut::with_capacity(ITEM_BYTES + bytes);
        seal_value(&mut message, &(self.number, term, group));
        Some(message.freeze())
    }
}

/// Decodes the messages of one direction of a connection.
#[derive(Debug, Default)]
pub struct Decoder {
    number: u64,
}

impl Decoder {
    /// Decodes tagged requests.
    ///
    /// # Errors
    /// If the message is damaged or out of sequence. The connection must then be closed.
    pub fn requests(&mut self, message: &[u8]) -> Result<Vec<(u64, Request)>, DecodeError> {
        self.unpack(message).map(|(_, requests)| requests)
    }

    /// Decodes the sender's term and its answers.
    ///
    /// # Errors
    /// See [`requests`](Self::requests).
    pub fn answers(&mut self, message: &[u8]) -> Result<(Term, Vec<Answer>), DecodeError> {
        let (term, items) = self.unpack(message)?;
        let decode =
            |reply: &[u8]| decode_reply(reply).map_err(|it| DecodeError::Invalid(it.to_string()));
        let resolved = |resolved| Ok(Success::Resolved(Box::new(resolved)));
        let answers = items.into_iter().map(|(tag, index, result)| {
            let result = match result {
                ResultCode::Reply(reply) => decode(&reply)?,
                ResultCode::Executed(reply) => resolved(Resolved::Executed(decode(&reply)?)),
                ResultCode::NotExecuted => resolved(Resolved::NotExecuted),
                ResultCode::Forgotten => resolved(Resolved::Forgotten),
                ResultCode::Status(status) => {
                    let status = whole(&status, MAX_DEPTH, "a status");
                    Ok(Success::Status(status.map_err(DecodeError::Invalid)?))
                }
                ResultCode::Members(members) => Ok(Success::Members(members)),
            };
            Ok(Answer { tag, index, result })
        });
        Ok((term, answers.collect::<Result<_, DecodeError>>()?))
    }

    fn unpack<T: DeserializeOwned>(
        &mut self,
        message: &[u8],
    ) -> Result<(Term, Vec<T>), DecodeError> {
        let (number, term, items): (u64, _, _) = only(message)?;
        self.number += 1;
        if number != self.number {
            return Err(DecodeError::OutOfSequence { arrived: number, expected: self.number });
        }
        Ok((term, items))
    }
}

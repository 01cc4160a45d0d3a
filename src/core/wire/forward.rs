//! The protocol by which a node passes calls to its leader ([`forward`](crate::forward)).
//!
//! After the peers' handshake, each websocket message is `[number, term, items]`: requests in one
//! direction, answers in the other. Messages are numbered from 1, so a duplicate is never accepted.
//! Each has a length and a checksum, as in [`peer`](super::peer).

use bytes::{Bytes, BytesMut};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::peer::{only, seal_value};
use crate::write_order::WritePosition;
use quorate_protocol::types::{Index, NodeId, Term};
use quorate_protocol::wire::client::{
    Admin, ErrorCode, Failure, MemberInfo, OpResult, Resolved, Success,
};
use quorate_protocol::wire::deserialize::whole;
use quorate_state::kv::{decode_reply, encode_reply};

/// The path for forwarded calls, on a node's peer address.
pub const FORWARD_PATH: &str = "/v1/forward";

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
}

/// Encodes the messages of one direction of a connection.
#[derive(Debug, Default)]
pub struct Encoder {
    number: u64,
}

impl Encoder {
    /// Packs tagged requests into messages.
    pub fn requests(&mut self, requests: &[(u64, Request)]) -> Vec<Bytes> {
        self.pack(Term(0), requests, |(_, request)| {
            if matches!(request, Request::Admin(_)) { PACK_BYTES } else { request.command_bytes() }
        })
    }

    /// Packs answers into messages. `term` is the sender's current term.
    pub fn answers(&mut self, term: Term, answers: impl Iterator<Item = Answer>) -> Vec<Bytes> {
        let items: Vec<_> =
            answers.map(|it| (it.tag, it.index, ResultCode::of(it.result))).collect();
        self.pack(term, &items, |(_, _, result)| match result {
            ResultCode::Reply(bytes) | ResultCode::Status(bytes) | ResultCode::Executed(bytes) => {
                bytes.len()
            }
            ResultCode::NotExecuted | ResultCode::Forgotten => 0,
            ResultCode::Members(_) => PACK_BYTES,
        })
    }

    fn pack<T: Serialize>(&mut self, term: Term, items: &[T], size: fn(&T) -> usize) -> Vec<Bytes> {
        let mut bytes = 0;
        let groups = items.split_inclusive(|item| {
            bytes = if bytes >= PACK_BYTES { 0 } else { bytes } + ITEM_BYTES + size(item);
            bytes >= PACK_BYTES
        });
        let encode = |group: &[T]| {
            self.number += 1;
            let mut message =
                BytesMut::with_capacity(group.iter().map(|it| ITEM_BYTES + size(it)).sum());
            seal_value(&mut message, &(self.number, term, group));
            message.freeze()
        };
        groups.map(encode).collect()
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
    pub fn requests(&mut self, message: &[u8]) -> Result<Vec<(u64, Request)>, String> {
        self.unpack(message).map(|(_, requests)| requests)
    }

    /// Decodes the sender's term and its answers.
    ///
    /// # Errors
    /// See [`requests`](Self::requests).
    pub fn answers(&mut self, message: &[u8]) -> Result<(Term, Vec<Answer>), String> {
        let (term, items) = self.unpack(message)?;
        let decode = |reply: &[u8]| decode_reply(reply).map_err(|it| it.to_string());
        let resolved = |resolved| Ok(Success::Resolved(Box::new(resolved)));
        let answers = items.into_iter().map(|(tag, index, result)| {
            let result = match result {
                ResultCode::Reply(reply) => decode(&reply)?,
                ResultCode::Executed(reply) => resolved(Resolved::Executed(decode(&reply)?)),
                ResultCode::NotExecuted => resolved(Resolved::NotExecuted),
                ResultCode::Forgotten => resolved(Resolved::Forgotten),
                ResultCode::Status(status) => {
                    Ok(Success::Status(whole(&status, MAX_DEPTH, "a status")?))
                }
                ResultCode::Members(members) => Ok(Success::Members(members)),
            };
            Ok(Answer { tag, index, result })
        });
        Ok((term, answers.collect::<Result<_, String>>()?))
    }

    fn unpack<T: DeserializeOwned>(&mut self, message: &[u8]) -> Result<(Term, Vec<T>), String> {
        let (number, term, items): (u64, _, _) = only(message)?;
        self.number += 1;
        if number != self.number {
            return Err(format!("message {number} arrived in place of {}", self.number));
        }
        Ok((term, items))
    }
}

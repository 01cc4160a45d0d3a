//! Lets a follower answer a request with the result that it computes itself.
//!
//! Every node computes the same result. So a leader sends only a [short
//! answer](crate::wire::forward::Answer::is_short) in place of a large result, and keeps no copy
//! for the follower.
//!
//! 1. Before a command with a possibly large result is sent, the request gets an `OwnResult`. It
//!    does so too if the leader is distant, because this node may then be the first to know.
//! 2. The state machine [looks for the command](super::Forwarded) in the entries that it applies.
//!    A success answers the request, whether the leader's answer has come or not.
//! 3. A short answer names an index. If the request still waits when that index is applied, the
//!    entry was missed: an attempt through another node was executed, or a snapshot skipped it.
//!    The session's [kept reply](recall_missed) then answers. Without one, the outcome is unknown.
//!
//! This needs equal commands to have equal results. A session ensures that for its writes. A write
//! without a session is made unique instead, and enters the log at most once.

use std::sync::{Arc, Weak};

use bytes::{Bytes, BytesMut};
use xxhash_rust::xxh3::xxh3_64;

use crate::replica::{Outcome, Shared};
use quorate_protocol::types::TokenId;
use quorate_protocol::wire::client::{ErrorCode, Failure, QueueAction};
use quorate_state::kv::{Command, StateMachine, WriteOp};

/// Two numbers that no other request in the cluster has.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stamp {
    /// Drawn at random for the sender.
    pub(crate) salt: u64,
    /// The sender's tag for the request.
    pub(crate) tag: u64,
}

/// The part of a waiting request that lets this node answer it. The state machine looks for the
/// command for as long as this value lives.
#[derive(Debug)]
pub(crate) struct OwnResult {
    command: Arc<Bytes>,
    stage: Stage,
}

/// What is known about a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Nothing.
    Sent,
    /// It has succeeded, as a short answer has said.
    Executed,
    /// Its entry was missed, and its session is being asked.
    Recalled,
}

/// A command for the state machine to look for. It does not keep the command in memory.
#[derive(Debug)]
pub struct Expected {
    pub(super) hash: u64,
    pub(super) command: Weak<Bytes>,
}

impl OwnResult {
    /// Whether this node must look for the command, or gains time by doing so.
    pub(crate) fn is_wanted(command: &Command, is_leader_distant: bool) -> bool {
        match command {
            Command::By { command, .. } => Self::is_wanted(command, is_leader_distant),
            Command::Write { op, .. } if may_return_entries(op) => true,
            Command::Resolve { .. } => true,
            // The leader must apply a change of rights before that is acknowledged.
            Command::Write { session, op, .. } => {
                is_leader_distant && *session != 0 && !op.changes_access()
            }
            Command::OpenSession { number, .. } => is_leader_distant && *number != 0,
            Command::KeepAlive { .. }
            | Command::CloseSession { .. }
            | Command::NameStore { .. }
            | Command::Clock { .. }
            | Command::KeepHistory { .. }
            | Command::Retain(_)
            | Command::Time { .. }
            | Command::Due { .. }
            | Command::LimitReplies { .. } => false,
        }
    }

    /// Takes a command that [is wanted](Self::is_wanted). Every attempt must send [`Self::command`].
    pub(crate) fn encode(token: Option<TokenId>, mut command: Command, stamp: Stamp) -> Self {
        // Without a session, no version reads these two fields.
        if let Command::Write { session: 0, id, acked, .. } = &mut command {
            *id = stamp.tag;
            *acked = stamp.salt;
        }
        Self { command: Arc::new(encode(token, &command)), stage: Stage::Sent }
    }

    /// Like [`Self::encode`], for an encoded command. Returns `None` unless it is wanted with a
    /// distant leader.
    pub(crate) fn of_encoded(encoded: &Bytes, stamp: Stamp) -> Option<Self> {
        let command = Command::decode(encoded).ok()?;
        let (token, command) = if let Command::By { token, command } = command {
            (TokenId::new(token), *command)
        } else {
            (None, command)
        };
        Self::is_wanted(&command, true).then(|| {
            if matches!(command, Command::Write { session: 0, .. }) {
                Self::encode(token, command, stamp)
            } else {
                Self { command: Arc::new(encoded.clone()), stage: Stage::Sent }
            }
        })
    }

    pub(crate) fn command(&self) -> Bytes {
        Bytes::clone(&self.command)
    }

    pub(crate) fn expected(&self) -> Expected {
        Expected { hash: xxh3_64(&self.command), command: Arc::downgrade(&self.command) }
    }

    pub(crate) fn stage(&self) -> Stage {
        self.stage
    }

    /// Notes a short answer. Returns false if an earlier attempt had one already.
    pub(crate) fn executed(&mut self) -> bool {
        let is_first = self.stage == Stage::Sent;
        if is_first {
            self.stage = Stage::Executed;
        }
        is_first
    }

    /// Returns the command, to be passed to [`recall_missed`].
    pub(crate) fn recall(&mut self) -> Bytes {
        self.stage = Stage::Recalled;
        self.command()
    }
}

pub(super) fn encode(token: Option<TokenId>, command: &Command) -> Bytes {
    let mut encoded = BytesMut::new();
    command.encode_by(token, &mut encoded);
    encoded.freeze()
}

fn may_return_entries(op: &WriteOp) -> bool {
    match op {
        WriteOp::Put { return_previous, .. }
        | WriteOp::Update { return_previous, .. }
        | WriteOp::Delete { return_previous, .. }
        | WriteOp::DeleteRange { return_previous, .. } => *return_previous,
        WriteOp::CompareAndSwap { .. } | WriteOp::Transaction(_) => true,
        WriteOp::Expiring { op, .. } => may_return_entries(op),
        WriteOp::Queue { op, .. } => matches!(op.action, QueueAction::Take { .. }),
        WriteOp::Append { .. }
        | WriteOp::Increment { .. }
        | WriteOp::Touch { .. }
        | WriteOp::GrantLease { .. }
        | WriteOp::RevokeLease { .. }
        | WriteOp::EndLeaseWhenEmpty { .. }
        | WriteOp::Access(_)
        | WriteOp::Users(_)
        | WriteOp::Copy(_)
        | WriteOp::SetQuota { .. }
        | WriteOp::Compact { .. } => false,
    }
}

/// Answers a request that has succeeded although this node has not seen its entry. Call it after
/// the results of all applied entries were handed out.
///
/// A failure of the session, such as its expiry, is not passed on: it would deny the write.
#[must_use]
pub fn recall_missed(shared: &Shared, state: &StateMachine, command: &Bytes) -> Outcome {
    match state.first_reply(command).filter(|_| shared.require_trust().is_ok()) {
        Some(result @ Ok(_)) => Outcome::at(state.applied(), result),
        Some(Err(_)) | None => Outcome::failed(missed()),
    }
}

pub(crate) fn missed() -> Failure {
    let text = "the request was executed, but this node does not have its result";
    Failure::new(ErrorCode::UnknownOutcome, text)
}

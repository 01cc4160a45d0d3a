//! Examines a write without a log entry: finds the cached reply of a retry, or the bytes it would add.

use bytes::Bytes;
use quorate_protocol::types::{LeaseId, SessionId, TokenId};
use quorate_protocol::wire::client::{ErrorCode, Failure, OpResult};

use super::authorizer::Authorizer;
use super::forecast::Forecast;
use crate::kv::access::Access;
use crate::kv::data::Data;
use crate::kv::sessions::request_hash::RequestHash;
use crate::kv::sessions::{Sessions, session_expired};
use crate::kv::{Command, Growth};

/// Predicts the answer to a write.
/// [`StateMachine`](crate::kv::StateMachine) documents the methods that it forwards.
pub(in crate::kv) struct DryRun<'a> {
    data: &'a Data,
    sessions: &'a Sessions,
    access: &'a Access,
}

impl<'a> DryRun<'a> {
    pub(in crate::kv) fn new(data: &'a Data, sessions: &'a Sessions, access: &'a Access) -> Self {
        Self { data, sessions, access }
    }

    pub(in crate::kv) fn recall(&self, command: &Bytes, is_ordered: bool) -> Option<OpResult> {
        let write = Command::write_id(command)?;
        let session = SessionId::new(write.session)?;
        let command = decode_write(command)?;
        if let Err(failure) = self.data.require_intact() {
            return Some(Err(failure));
        }
        if let Err(failure) = self.authorizer().authorize_any(TokenId::new(write.token), &command) {
            return is_ordered.then_some(Err(failure));
        }
        if is_ordered && self.sessions.would_execute(session, write.id) {
            let message = "the write was refused before your rights changed: open a new session";
            return Some(Err(Failure::new(ErrorCode::SessionExpired, message)));
        }
        let Command::Write { op, .. } = command else { return None };
        self.sessions.recall(session, write.id, RequestHash::of(&op))
    }

    pub(in crate::kv) fn first_reply(&self, command: &Bytes) -> Option<OpResult> {
        let write = Command::write_id(command)?;
        let session = SessionId::new(write.session)?;
        if let Err(failure) = self.data.require_intact() {
            return Some(Err(failure));
        }
        if !self.sessions.contains(session) {
            return Some(Err(session_expired(write.session)));
        }
        if self.sessions.would_execute(session, write.id) {
            return None;
        }
        self.kept_reply(TokenId::new(write.token), &decode_write(command)?)
    }

    pub(in crate::kv) fn growth(&self, command: &Bytes) -> Growth {
        match decode_write(command) {
            Some(Command::Write { op, .. }) => Forecast::growth(self.data, &op),
            _ => Growth::default(),
        }
    }

    pub(in crate::kv) fn kept_reply(
        &self,
        token: Option<TokenId>,
        write: &Command,
    ) -> Option<OpResult> {
        let Command::Write { session, id, op, .. } = write else { return None };
        let reply = self.sessions.kept(SessionId::new(*session)?, *id, RequestHash::of(op))?;
        Some(
            self.data
                .require_intact()
                .and(self.authorizer().authorize_any(token, write))
                .and(reply),
        )
    }

    pub(in crate::kv) fn may_take_lease(&self, token: TokenId, lease: u64) -> Result<(), Failure> {
        let both = self.access.rights(token).zip(LeaseId::new(lease));
        both.map_or(Ok(()), |(rights, lease)| self.authorizer().may_take(token, rights, lease))
    }

    fn authorizer(&self) -> Authorizer<'_> {
        Authorizer::new(self.access, self.sessions, self.data.leases())
    }
}

/// Decodes a command, without its token.
fn decode_write(command: &Bytes) -> Option<Command> {
    let command = Command::decode(command).ok()?;
    Some(if let Command::By { command, .. } = command { *command } else { command })
}

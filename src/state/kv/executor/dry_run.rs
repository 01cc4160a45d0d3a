//! Examines a write without a log entry: finds the cached reply of a retry, or the bytes it would add.

use bytes::Bytes;
use quorate_protocol::types::{SessionId, TokenId};
use quorate_protocol::wire::client::{ErrorCode, Failure, OpResult};

use super::StateMachine;
use crate::kv::sessions::request_hash::RequestHash;
use crate::kv::sessions::session_expired;
use crate::kv::{Command, Growth};

impl StateMachine {
    /// The answer to a repeated write whose first attempt is applied; `None` if the repeat needs a
    /// log entry.
    ///
    /// If the write `is_ordered`, later writes of its connection may be in the log by now. The
    /// result is then `None` only if a new entry would not execute the write.
    #[must_use]
    pub fn recall(&self, command: &Bytes, is_ordered: bool) -> Option<OpResult> {
        let write = Command::write_id(command)?;
        let session = SessionId::new(write.session)?;
        let command = decode_write(command)?;
        if let Err(failure) = self.data.require_intact() {
            return Some(Err(failure));
        }
        if let Err(failure) = self.authorize_any(TokenId::new(write.token), &command) {
            return is_ordered.then_some(Err(failure));
        }
        if is_ordered && self.sessions.would_execute(session, write.id) {
            let message = "the write was refused before your rights changed: open a new session";
            return Some(Err(Failure::new(ErrorCode::SessionExpired, message)));
        }
        let Command::Write { op, .. } = command else { return None };
        self.sessions.recall(session, write.id, RequestHash::of(&op))
    }

    /// The answer that an encoded write would get if it went through the log. `None` if the write
    /// would be executed, or if the command is not a write in a session. Every earlier entry of the
    /// session must be applied.
    #[must_use]
    pub fn first_reply(&self, command: &Bytes) -> Option<OpResult> {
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

    /// What an encoded command would add to the store, if it were executed now.
    #[must_use]
    pub fn growth(&self, command: &Bytes) -> Growth {
        match decode_write(command) {
            Some(Command::Write { op, .. }) => self.data.growth(&op),
            _ => Growth::default(),
        }
    }

    /// The answer to a write whose id its session has seen. `token` is the sender's.
    #[must_use]
    pub fn kept_reply(&self, token: Option<TokenId>, write: &Command) -> Option<OpResult> {
        let Command::Write { session, id, op, .. } = write else { return None };
        let reply = self.sessions.kept(SessionId::new(*session)?, *id, RequestHash::of(op))?;
        Some(self.data.require_intact().and(self.authorize_any(token, write)).and(reply))
    }

    fn authorize_any(&self, token: Option<TokenId>, command: &Command) -> Result<(), Failure> {
        match token {
            Some(token) => self.authorize(token, command),
            None => self.authorize_anonymous(command),
        }
    }
}

/// Decodes a command, without its token.
fn decode_write(command: &Bytes) -> Option<Command> {
    let command = Command::decode(command).ok()?;
    Some(if let Command::By { command, .. } = command { *command } else { command })
}

//! The oracle's model of tokens. A revoked token cannot write, and a session belongs to the token
//! that opened it.

use quorate_protocol::wire::client::{AccessOp, ErrorCode, Grant, OpResult, Success};
use quorate_state::kv::Command;

use super::rights::{administers, compares_foreign_range};
use super::{Execution, Oracle, refused};

/// The session that a command is about.
fn session_of(command: &Command) -> Option<u64> {
    match command {
        Command::KeepAlive { session }
        | Command::CloseSession { session }
        | Command::Resolve { session, .. }
        | Command::Write { session, .. } => Some(*session).filter(|session| *session != 0),
        _ => None,
    }
}

impl Oracle {
    pub(super) fn command_by(
        &mut self,
        execution: &mut Execution,
        token: u64,
        command: Command,
    ) -> OpResult {
        let session = session_of(&command);
        let Some(grant) = self.tokens.get(&token).map(|token| &token.grant) else {
            let expired = session.is_some();
            return refused(match expired {
                true => ErrorCode::SessionExpired,
                false => ErrorCode::Unauthenticated,
            });
        };
        let asks = matches!(command, Command::Resolve { .. });
        let owner = session.and_then(|session| self.sessions.get(&session)).map(|it| it.token);
        if !asks && owner.is_some_and(|owner| owner != 0 && owner != token) {
            return refused(ErrorCode::SessionExpired);
        }
        // Only a token for all keys may ask about the writes of others.
        if asks && !grant.prefixes.is_empty() && owner.is_some_and(|owner| owner != token) {
            return refused(ErrorCode::PermissionDenied);
        }
        if let Command::Write { session, id, op, .. } = &command
            && (self.uses_foreign_lease(grant, op) || compares_foreign_range(grant, op))
        {
            execution.session = *session;
            execution.id = *id;
            return refused(ErrorCode::PermissionDenied);
        }
        let opened = match &command {
            Command::OpenSession { number: 0, .. } => Some(execution.index),
            Command::OpenSession { number, .. } => Some(*number),
            _ => None,
        };
        self.caller = token;
        let result = self.command(execution, command);
        self.caller = 0;
        if let Some(session) = opened.filter(|_| result.is_ok())
            && let Some(session) = self.sessions.get_mut(&session)
        {
            session.token = token;
        }
        result
    }

    pub(super) fn access(&mut self, op: AccessOp, index: u64) -> OpResult {
        let by = self.tokens.get(&self.caller).map_or_else(Grant::all, |by| by.grant.clone());
        match op {
            AccessOp::Create { token, hash } => {
                if !administers(&by, &token.grant) {
                    return refused(ErrorCode::PermissionDenied);
                }
                if self.tokens.values().any(|known| known.name == token.name) {
                    return refused(ErrorCode::BadRequest);
                }
                self.tokens.insert(index, token);
                self.hashes.insert(index, hash);
            }
            AccessOp::Revoke(name) => {
                let Some(token) = self.tokens.values().find(|known| known.name == name) else {
                    return refused(ErrorCode::NotFound);
                };
                if !administers(&by, &token.grant) {
                    return refused(ErrorCode::PermissionDenied);
                }
                self.tokens.retain(|_, known| known.name != name);
            }
            AccessOp::Set(_) => return refused(ErrorCode::Internal),
        }
        Ok(Success::Put { revision: self.writes + 1, index, previous: None })
    }
}

//! The oracle's model of tokens. A revoked token cannot write, and a session belongs to the token
//! that opened it.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{
    AccessOp, ErrorCode, Grant, Mode, OpResult, Role, Success, Token, TokenHash,
};
use quorate_state::kv::{Command, WriteOp};
use serde::Serialize;

use super::rights::{administers, compares_foreign_range};
use super::{Execution, Oracle, refused};

/// The session that a command is about.
fn session_of(command: &Command) -> Option<u64> {
    match command {
        Command::KeepAlive { session }
        | Command::CloseSession { session }
        | Command::Resolve { session, .. } => Some(*session),
        Command::Write { session, .. } => Some(*session).filter(|session| *session != 0),
        _ => None,
    }
}

/// The refusal of a command without a valid token.
fn not_authenticated(command: &Command) -> OpResult {
    refused(match session_of(command) {
        Some(_) => ErrorCode::SessionExpired,
        None => ErrorCode::Unauthenticated,
    })
}

/// Whether a write changes a token, although the grant is not an admin's.
fn usurps(grant: &Grant, op: &WriteOp) -> bool {
    let WriteOp::Access(op) = op else { return false };
    matches!(**op, AccessOp::Grant { .. } | AccessOp::Rotate { .. }) && grant.role != Role::Admin
}

/// A token as it counts towards the quota.
#[derive(Serialize)]
pub(super) struct Stored<'a> {
    token: &'a Token,
    hash: TokenHash,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    old_secrets: Vec<(TokenHash, u64)>,
}

impl Oracle {
    pub(super) fn stored<'a>(&self, number: u64, token: &'a Token) -> Stored<'a> {
        let old_secrets = self.old_secrets.get(&number).cloned().unwrap_or_default();
        Stored { token, hash: self.hashes[&number], old_secrets }
    }

    /// Executes an entry's command, which may lack a token.
    pub(super) fn command_of_anybody(
        &mut self,
        execution: &mut Execution,
        command: Command,
    ) -> OpResult {
        let needs_token = matches!(
            command,
            Command::OpenSession { .. } | Command::Resolve { .. } | Command::Write { .. }
        );
        if needs_token && self.mode == Mode::Require {
            return not_authenticated(&command);
        }
        self.command(execution, command)
    }

    /// The tokens, with their numbers.
    pub(crate) fn tokens(&self) -> &BTreeMap<u64, Token> {
        &self.tokens
    }

    /// Whether clients need a token.
    pub(crate) fn mode(&self) -> Mode {
        self.mode
    }

    /// Whether a token of another name may manage all tokens for ever.
    fn has_admin_beside(&self, name: &str) -> bool {
        self.tokens
            .values()
            .any(|it| it.name != name && it.grant == Grant::all() && it.ends_at == 0)
    }

    /// Whether the cluster could be left without an admin if this token ended.
    fn is_needed(&self, name: &str) -> bool {
        self.mode != Mode::Off && !self.has_admin_beside(name)
    }

    pub(super) fn command_by(
        &mut self,
        execution: &mut Execution,
        token: u64,
        command: Command,
    ) -> OpResult {
        let session = session_of(&command);
        let Some(grant) = self.tokens.get(&token).map(|token| &token.grant) else {
            return not_authenticated(&command);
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
            && (self.uses_foreign_lease(grant, op)
                || compares_foreign_range(grant, op)
                || usurps(grant, op))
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
        let anybody = Grant::of(if self.mode == Mode::Off { Role::Admin } else { Role::Operator });
        let by = self.tokens.get(&self.caller).map_or(anybody, |by| by.grant.clone());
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
                if self.is_needed(&name) {
                    return refused(ErrorCode::BadRequest);
                }
                self.tokens.retain(|_, known| known.name != name);
            }
            AccessOp::Grant { name, role, prefixes } => {
                if let Err(code) = self.widen(&by, &name, role, prefixes) {
                    return refused(code);
                }
            }
            AccessOp::Rotate { name, hash, old_ends_at, ends_at } => {
                match self.changeable(&by, &name, ends_at) {
                    Ok(_) if ends_at != 0 && self.is_needed(&name) => {
                        return refused(ErrorCode::BadRequest);
                    }
                    Ok((number, token)) => self.rotate(number, &token, hash, old_ends_at),
                    Err(code) => return refused(code),
                }
            }
            AccessOp::Set(_) if by != Grant::all() => return refused(ErrorCode::PermissionDenied),
            AccessOp::Set(mode) if mode != Mode::Off && !self.has_admin_beside("") => {
                return refused(ErrorCode::BadRequest);
            }
            AccessOp::Set(mode) => self.mode = mode,
        }
        Ok(Success::Put { revision: self.writes + 1, index, previous: None })
    }

    /// The token `name` with a new end, or its own for 0, if the caller may hand that out.
    fn changeable(&self, by: &Grant, name: &str, ends_at: u64) -> Result<(u64, Token), ErrorCode> {
        let found = self.tokens.iter().find(|(_, known)| known.name == name);
        let (number, token) = found.ok_or(ErrorCode::NotFound)?;
        let ends_at = if ends_at == 0 { token.ends_at } else { ends_at };
        let own_end = self.tokens.get(&self.caller).map_or(0, |own| own.ends_at);
        if !administers(by, &token.grant) || own_end != 0 && !(1..=own_end).contains(&ends_at) {
            return Err(ErrorCode::PermissionDenied);
        }
        Ok((*number, Token { ends_at, ..token.clone() }))
    }

    fn widen(
        &mut self,
        by: &Grant,
        name: &str,
        role: Option<Role>,
        mut prefixes: Vec<Bytes>,
    ) -> Result<(), ErrorCode> {
        let (number, mut token) = self.changeable(by, name, 0)?;
        let grant = &mut token.grant;
        let role = role.unwrap_or(grant.role);
        if role < grant.role || grant.prefixes.is_empty() && !prefixes.is_empty() {
            return Err(ErrorCode::BadRequest);
        }
        prefixes.retain(|prefix| !grant.prefixes.contains(prefix));
        grant.prefixes.extend(prefixes);
        grant.role = role;
        if !administers(by, grant) {
            return Err(ErrorCode::PermissionDenied);
        }
        self.tokens.insert(number, token);
        Ok(())
    }

    /// No client of the simulator uses a secret twice.
    fn rotate(&mut self, number: u64, token: &Token, hash: TokenHash, old_ends_at: u64) {
        let former_end = self.tokens.insert(number, token.clone()).map(|former| former.ends_at);
        let former_end = former_end.filter(|end| *end != 0).unwrap_or(u64::MAX);
        let replaced = self.hashes.insert(number, hash).map(|hash| (hash, former_end));
        let all = replaced.into_iter().chain(self.old_secrets.remove(&number).unwrap_or_default());
        let kept = all.take(4).map(|(hash, end)| (hash, end.min(old_ends_at)));
        self.old_secrets.insert(number, kept.filter(|(_, end)| *end != 0).collect());
    }
}

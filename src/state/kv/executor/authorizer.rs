//! Checks a client's rights when its command is applied.
//!
//! The node that received the request has already checked the token, but a log entry may have
//! revoked the token, or changed a user's rights, since then.

use quorate_protocol::types::{Entry, Index, LeaseId, Payload, Position, SessionId, TokenId};
use quorate_protocol::wire::client::rights::{Need, Rights};
use quorate_protocol::wire::client::{ErrorCode, Failure, Grant, Mode, Role};

use crate::feature_levels::{V0_3, of_write};
use crate::kv::access::Access;
use crate::kv::command::Command;
use crate::kv::command::write::WriteOp;
use crate::kv::data::leases::Leases;
use crate::kv::key_map::small_bytes::SmallBytes;
use crate::kv::sessions::Sessions;
use crate::kv::sessions::session::Session;

/// Decides whether a token may run a command.
pub(super) struct Authorizer<'a> {
    access: &'a Access,
    sessions: &'a Sessions,
    leases: &'a Leases,
}

impl<'a> Authorizer<'a> {
    pub(super) fn new(access: &'a Access, sessions: &'a Sessions, leases: &'a Leases) -> Self {
        Self { access, sessions, leases }
    }

    /// Checks a command whose sender may or may not have a token.
    pub(super) fn authorize_any(
        &self,
        token: Option<TokenId>,
        command: &Command,
    ) -> Result<(), Failure> {
        match token {
            Some(token) => self.authorize(token, command),
            None => self.authorize_anonymous(command),
        }
    }

    /// Checks that the token still exists, and may use the command's session and leases.
    pub(super) fn authorize(&self, token: TokenId, command: &Command) -> Result<(), Failure> {
        let Some(rights) = self.access.rights(token) else { return Err(invalid_token(command)) };
        if let Some(session) = command.session_number().and_then(SessionId::new)
            && let Some(session) = self.sessions.get(session)
        {
            may_use(rights, session, token, command)?;
        }
        let Command::Write { op, .. } = command else { return Ok(()) };
        // Older versions lack this check. So that replicas agree, it applies only to commands that
        // those versions cannot read.
        if of_write(op) >= V0_3 || !self.access.is_token(token) {
            rights.check(&format!("#{token}"), || op.needs())?;
        }
        if rights.is_for_all_keys() { Ok(()) } else { self.owns_leases(rights, op) }
    }

    /// Checks that `rights` cover all keys of the leases that `op` uses. Otherwise a client could
    /// delete another client's keys by revoking their lease, or keep the owner from revoking it by
    /// attaching a key.
    fn owns_leases(&self, rights: &Rights, op: &WriteOp) -> Result<(), Failure> {
        match op {
            WriteOp::Put { lease, .. }
            | WriteOp::Update { lease: Some(lease), .. }
            | WriteOp::RevokeLease { lease }
            | WriteOp::EndLeaseWhenEmpty { lease } => {
                let Some(lease) = LeaseId::new(*lease) else { return Ok(()) };
                let is_own = match rights {
                    Rights::Grant(grant) => self.leases.grant_covers_keys(lease, grant),
                    Rights::Roles(_) => {
                        rights.may_write_all(self.leases.keys_of(lease).map(SmallBytes::bytes))
                    }
                };
                if is_own {
                    return Ok(());
                }
                let text = format!("lease {lease} has keys that your token does not cover");
                Err(Failure::new(ErrorCode::PermissionDenied, text))
            }
            WriteOp::Transaction(transaction) => {
                transaction.writes().try_for_each(|op| self.owns_leases(rights, op))
            }
            WriteOp::Update { lease: None, .. }
            | WriteOp::Append { .. }
            | WriteOp::Delete { .. }
            | WriteOp::CompareAndSwap { .. }
            | WriteOp::Increment { .. }
            | WriteOp::DeleteRange { .. }
            | WriteOp::GrantLease { .. }
            | WriteOp::Access(_)
            | WriteOp::Users(_)
            | WriteOp::Copy(_)
            | WriteOp::SetQuota { .. }
            | WriteOp::Compact { .. } => Ok(()),
        }
    }

    /// Checks that a client without a token may run the command.
    pub(super) fn authorize_anonymous(&self, command: &Command) -> Result<(), Failure> {
        let is_from_client = match command {
            Command::OpenSession { .. } | Command::Resolve { .. } | Command::Write { .. } => true,
            // These commands come from the node itself, or are harmless.
            Command::KeepAlive { .. }
            | Command::CloseSession { .. }
            | Command::NameStore { .. }
            | Command::Clock { .. }
            | Command::KeepHistory { .. }
            | Command::Retain(_)
            | Command::Time { .. }
            | Command::LimitReplies { .. }
            | Command::By { .. } => false,
        };
        if is_from_client && self.access.mode() == Mode::Require {
            Err(invalid_token(command))
        } else {
            Ok(())
        }
    }

    /// The grant of `token` for managing access. If there is no such token, the grant of an
    /// anonymous client.
    pub(super) fn grant_of(&self, token: Option<TokenId>) -> Grant {
        match token.and_then(|token| self.access.rights(token)) {
            Some(Rights::Grant(grant)) => grant.clone(),
            Some(Rights::Roles(_)) => Grant::of(Role::Reader),
            None => self.access.of_anybody().unwrap_or_else(|| Grant::of(Role::Reader)),
        }
    }
}

/// Finds the newest entry after `applied` that changes tokens or the access mode. The state's token
/// table may be out of date until that entry is applied or overwritten.
#[must_use]
pub fn newest_access(entries: &[Entry], applied: Index) -> Option<Position> {
    let is_access = |entry: &&Entry| match &entry.payload {
        Payload::Command(bytes) => Command::decode(bytes).is_ok_and(|it| it.changes_access()),
        Payload::Noop | Payload::Membership(_) => false,
    };
    let unapplied = entries.iter().rev().take_while(|entry| entry.index > applied);
    unapplied.into_iter().find(is_access).map(Entry::position)
}

/// The failure for a missing or revoked token. Within a session an earlier attempt may have been
/// executed; `session_expired` lets the client report that as unknown.
pub(super) fn invalid_token(command: &Command) -> Failure {
    let code = match command.session_number() {
        Some(_) => ErrorCode::SessionExpired,
        None => ErrorCode::Unauthenticated,
    };
    Failure::new(code, "the cluster asks for a token, and yours is not valid any more")
}

/// Checks that `token` may use a session. A session belongs to the token that opened it, and any
/// token may write in a session that was opened without one. A token that may write all keys may
/// resolve the writes of any session.
fn may_use(
    rights: &Rights,
    session: &Session,
    token: TokenId,
    command: &Command,
) -> Result<(), Failure> {
    let is_resolve = matches!(command, Command::Resolve { .. });
    let writes_all_keys = rights.is_for_all_keys() && rights.meets(&Need::Role(Role::Writer));
    if session.token == Some(token)
        || if is_resolve { writes_all_keys } else { session.token.is_none() }
    {
        return Ok(());
    }
    let (code, hint) = match is_resolve {
        true => (ErrorCode::PermissionDenied, "ask with that token"),
        false => (ErrorCode::SessionExpired, "open a new one"),
    };
    Err(Failure::new(code, format!("session {} was made with another token: {hint}", session.id)))
}

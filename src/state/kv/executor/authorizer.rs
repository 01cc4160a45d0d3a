//! Checks a client's rights when its command is applied.
//!
//! The node that received the request has already checked the token, but a log entry may have
//! revoked the token, or changed a user's rights, since then.

use quorate_protocol::types::{Entry, Index, LeaseId, Payload, Position, SessionId, TokenId};
use quorate_protocol::wire::client::rights::{Need, Rights};
use quorate_protocol::wire::client::{AccessOp, ErrorCode, Failure, Grant, Mode, Role};

use crate::kv::access::Access;
use crate::kv::command::Command;
use crate::kv::command::write::{Step, WriteOp};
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
        if is_checked_when_applied(op) || !self.access.is_token(token) {
            rights.check(&format!("#{token}"), || op.needs())?;
        }
        if rights.is_for_all_keys() { Ok(()) } else { self.owns_leases(token, rights, op) }
    }

    /// Checks that `rights` cover all keys of the leases that `op` uses. Otherwise a client could
    /// delete another client's keys by revoking their lease, or keep the owner from revoking it by
    /// attaching a key.
    fn owns_leases(&self, token: TokenId, rights: &Rights, op: &WriteOp) -> Result<(), Failure> {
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
                    return self.may_take(token, rights, lease);
                }
                let text = format!("lease {lease} has keys that your token does not cover");
                Err(Failure::new(ErrorCode::PermissionDenied, text))
            }
            WriteOp::Transaction(transaction) => {
                transaction.writes().try_for_each(|op| self.owns_leases(token, rights, op))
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
            | WriteOp::Queue { .. }
            | WriteOp::Expiring { .. }
            | WriteOp::Touch { .. }
            | WriteOp::Compact { .. } => Ok(()),
        }
    }

    /// Checks the right to a lease without keys. It counts as having all keys of the token that
    /// granted it, so a token that replaces that one can go on with it.
    pub(super) fn may_take(
        &self,
        token: TokenId,
        rights: &Rights,
        lease: LeaseId,
    ) -> Result<(), Failure> {
        let owner = self.leases.reserved_for(lease).filter(|owner| *owner != token);
        let Some(owner) = owner else { return Ok(()) };
        let is_allowed = match (rights, self.access.rights(owner)) {
            (_, None) => true,
            (Rights::Grant(own), Some(Rights::Grant(other))) => own.has_keys_of(other),
            (Rights::Grant(_), Some(Rights::Roles(_))) => false,
            // etcd's users share their empty leases, as in etcd.
            (Rights::Roles(_), Some(_)) => !self.access.is_token(owner),
        };
        if is_allowed {
            return Ok(());
        }
        let text = format!("lease {lease} belongs to another token: grant one of your own");
        Err(Failure::new(ErrorCode::PermissionDenied, text))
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
            | Command::Due { .. }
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

/// Whether a token's rights for this write are checked again when it is applied. A new kind of
/// write is.
///
/// Stored data needs this: logs hold writes of the other kinds that were executed without the
/// check, and a replay must not refuse them. So the answer for an existing write must never change.
fn is_checked_when_applied(op: &WriteOp) -> bool {
    match op {
        WriteOp::Put { .. }
        | WriteOp::Append { .. }
        | WriteOp::Delete { .. }
        | WriteOp::Increment { .. }
        | WriteOp::CompareAndSwap { .. }
        | WriteOp::DeleteRange { .. }
        | WriteOp::GrantLease { .. }
        | WriteOp::RevokeLease { .. }
        | WriteOp::Compact { .. } => false,
        WriteOp::Update { .. }
        | WriteOp::Users(_)
        | WriteOp::Copy(_)
        | WriteOp::EndLeaseWhenEmpty { .. }
        | WriteOp::Queue { .. }
        | WriteOp::Expiring { .. }
        | WriteOp::Touch { .. }
        | WriteOp::SetQuota { .. } => true,
        WriteOp::Access(access) => match &**access {
            AccessOp::Create { token, .. } => token.grant.resources().next().is_some(),
            AccessOp::Revoke(_) | AccessOp::Set(_) => false,
            AccessOp::Grant { .. } | AccessOp::Rotate { .. } => true,
        },
        WriteOp::Transaction(transaction) => {
            let mut steps = transaction.success.iter().chain(&transaction.failure);
            transaction.upfront.is_some()
                || steps.any(|step| match step {
                    Step::Write(op) => is_checked_when_applied(op),
                    Step::Get(_) | Step::Scan(_) => false,
                    Step::WholeScan(_) | Step::Abort(_) | Step::Require(_) | Step::LiftLimits => {
                        true
                    }
                })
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

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_protocol::wire::client::rights::ResourceKind;
    use quorate_protocol::wire::client::{Expect, KeyRange, QueueAction, QueueOp, Token};

    use super::*;
    use crate::kv::copy::{CopyOp, CopyStep};
    use crate::kv::users::UserOp;
    use crate::kv::{Scan, Transaction};

    fn token_for(prefix: Bytes) -> WriteOp {
        let grant = Grant { role: Role::Writer, prefixes: vec![prefix] };
        let token = Token { name: "a".to_owned(), grant, ends_at: 0 };
        WriteOp::Access(Box::new(AccessOp::Create { token, hash: [1; 32] }))
    }

    fn transaction(success: Vec<Step>, failure: Vec<Step>) -> WriteOp {
        WriteOp::Transaction(Box::new(Transaction { success, failure, ..Transaction::default() }))
    }

    #[test]
    fn the_kinds_of_write_that_are_checked_when_applied_never_change() {
        let key = || Bytes::from("k");
        let keys = KeyRange::Prefix(key());
        let scan = Scan { keys, limit: 0, reverse: false, keys_only: false, count_only: false };
        let unchecked = vec![
            WriteOp::Put { key: key(), value: key(), lease: 7, return_previous: false },
            WriteOp::Append { key: key(), value: key() },
            WriteOp::Delete { key: key(), return_previous: false },
            WriteOp::Increment { key: key(), by: 1 },
            WriteOp::CompareAndSwap { key: key(), expect: Expect::Absent, value: None },
            WriteOp::DeleteRange { keys: KeyRange::Prefix(key()), return_previous: false },
            WriteOp::GrantLease { lease: 7, ttl_ms: 1 },
            WriteOp::RevokeLease { lease: 7 },
            WriteOp::Compact { revision: 1 },
            token_for(key()),
            WriteOp::Access(Box::new(AccessOp::Revoke("a".to_owned()))),
            WriteOp::Access(Box::new(AccessOp::Set(Mode::Require))),
            transaction(vec![Step::Get(key()), Step::Scan(scan.clone())], vec![]),
        ];
        let upfront = Transaction { upfront: Some(vec![]), ..Transaction::default() };
        let checked = vec![
            WriteOp::Update { key: key(), value: None, lease: None, return_previous: false },
            WriteOp::Users(Box::new(UserOp::Enable)),
            WriteOp::Copy(Box::new(CopyOp::Step(1, CopyStep::Keys(vec![])))),
            WriteOp::EndLeaseWhenEmpty { lease: 7 },
            WriteOp::SetQuota { prefix: key(), bytes: 1 },
            WriteOp::Touch { key: key(), ttl_ms: None },
            WriteOp::Expiring { op: Box::new(WriteOp::Increment { key: key(), by: 1 }), ttl_ms: 1 },
            WriteOp::Queue {
                op: Box::new(QueueOp {
                    queue: "a".into(),
                    action: QueueAction::Remove { number: 1, force: false },
                }),
                unix_ms: 0,
            },
            token_for(ResourceKind::Lock.only("a").unwrap()),
            WriteOp::Transaction(Box::new(upfront)),
            transaction(vec![Step::WholeScan(scan)], vec![]),
            transaction(vec![Step::Abort(1)], vec![]),
            transaction(vec![Step::Require(1)], vec![]),
            transaction(vec![Step::LiftLimits], vec![]),
        ];
        for (writes, is_checked) in [(unchecked, false), (checked, true)] {
            for op in writes {
                let on_failure = transaction(vec![], vec![Step::Write(op.clone())]);
                let nested = transaction(vec![Step::Write(on_failure)], vec![]);
                assert_eq!(is_checked_when_applied(&op), is_checked, "{op:?}");
                assert_eq!(is_checked_when_applied(&nested), is_checked, "{nested:?}");
            }
        }
    }
}

//! The rights that each operation needs. All of a node's client interfaces use this one definition.

use std::borrow::Cow;

use bytes::Bytes;

use super::{
    AccessOp, ErrorCode, Failure, Grant, KeyRange, Lease, LeaseOp, Op, Role, WatchOp, Watched,
};
use crate::kv::copy::CopyOp;
use crate::kv::{ReadOp, Step, Transaction, WriteOp};

mod held;
mod ranges;

pub use held::Rights;
pub(crate) use ranges::KeySet;
pub use ranges::RoleKeys;

/// How many bytes of a key appear in error messages and logs.
const SHOWN_BYTES: usize = 64;

/// A right that an operation needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// The right to read these keys.
    Read(KeyRange),
    /// The right to write these keys.
    Write(KeyRange),
    /// The right to read this key.
    ReadKey(Bytes),
    /// The right to write this key.
    WriteKey(Bytes),
    /// At least this role, regardless of keys.
    Role(Role),
}

/// Lists the rights that an operation and its nested operations need.
#[must_use]
pub fn needs(op: &Op) -> Vec<Need> {
    match op {
        Op::Hello(_)
        | Op::Ping
        | Op::Bye
        | Op::Status
        | Op::Members
        | Op::Watch(WatchOp::End(_)) => vec![],
        Op::Put(_)
        | Op::Append(_)
        | Op::Delete(_)
        | Op::CompareAndSwap(_)
        | Op::Increment(_)
        | Op::DeleteRange(_)
        | Op::Transaction(_)
        | Op::Lease(LeaseOp::Grant { .. } | LeaseOp::Revoke(_) | LeaseOp::EndWhenEmpty(_))
        | Op::Compact { .. }
        | Op::Access(_) => {
            WriteOp::from_op(op).map_or_else(|| vec![Need::Role(Role::Admin)], |op| op.needs())
        }
        Op::Get(get) => vec![Need::ReadKey(get.key.clone())],
        Op::Range(range) => vec![Need::Read(range.keys.clone())],
        Op::Watch(WatchOp::Begin(begin)) => vec![of_watch(&begin.watch.keys)],
        Op::Lease(LeaseOp::Info(lease)) => ReadOp::Lease(*lease, true).needs(),
        Op::Lease(LeaseOp::List(after)) => ReadOp::Leases(*after).needs(),
        Op::Tokens => ReadOp::Tokens.needs(),
        // Whether the lease or the write is the caller's own is checked later, against the state.
        Op::Lease(LeaseOp::KeepAlive(_)) | Op::Resolve { .. } => vec![Need::Role(Role::Writer)],
        Op::Admin(_) => vec![Need::Role(Role::Operator)],
    }
}

impl ReadOp {
    /// Lists the rights that this read needs.
    #[must_use]
    pub fn needs(&self) -> Vec<Need> {
        let need = match self {
            Self::Get(get) => Need::ReadKey(get.key.clone()),
            Self::Range(range, _) => Need::Read(range.keys.clone()),
            Self::Select(selection) => Need::Read(selection.range.keys.clone()),
            // The reply must also pass `Grant::restrict`.
            Self::Lease(..) => Need::Role(Role::Reader),
            Self::Leases(_) => Need::Read(KeyRange::all()),
            Self::Tokens => Need::Role(Role::Admin),
        };
        vec![need]
    }
}

impl WriteOp {
    /// Lists the rights that this write needs, for both branches of each transaction within it.
    #[must_use]
    pub fn needs(&self) -> Vec<Need> {
        let mut all = Vec::with_capacity(2);
        add_write(self, &mut all);
        all
    }
}

fn add_write(op: &WriteOp, all: &mut Vec<Need>) {
    let mut writes = |key: &Bytes, also_reads: bool| {
        all.push(Need::WriteKey(key.clone()));
        all.extend(also_reads.then(|| Need::ReadKey(key.clone())));
    };
    match op {
        WriteOp::Put { key, return_previous, .. }
        | WriteOp::Update { key, return_previous, .. }
        | WriteOp::Delete { key, return_previous } => writes(key, *return_previous),
        WriteOp::Append { key, .. } => writes(key, false),
        WriteOp::CompareAndSwap { key, .. } | WriteOp::Increment { key, .. } => {
            writes(key, true);
        }
        WriteOp::DeleteRange { keys, return_previous } => {
            all.push(Need::Write(keys.clone()));
            all.extend(return_previous.then(|| Need::Read(keys.clone())));
        }
        WriteOp::Transaction(transaction) => add_transaction(transaction, all),
        // The token must also cover the lease's keys. That is checked later, against the state.
        WriteOp::GrantLease { .. }
        | WriteOp::RevokeLease { .. }
        | WriteOp::EndLeaseWhenEmpty { .. } => {
            all.push(Need::Role(Role::Writer));
        }
        WriteOp::Compact { .. } => all.push(Need::Role(Role::Operator)),
        // Which tokens this admin may manage is checked when the command is applied.
        WriteOp::Access(_) => all.push(Need::Role(Role::Admin)),
        WriteOp::Users(op) if op.is_rehash() => {}
        // As with a compaction, the history of all keys ends.
        WriteOp::Copy(op) if matches!(**op, CopyOp::Raise(_)) => {
            all.extend([Need::Role(Role::Operator), Need::Write(KeyRange::all())]);
        }
        // A user can be given any key, and a copy brings users.
        WriteOp::Users(_) | WriteOp::Copy(_) => {
            all.extend([Need::Role(Role::Admin), Need::Write(KeyRange::all())]);
        }
    }
}

fn add_transaction(transaction: &Transaction, all: &mut Vec<Need>) {
    let Transaction { compare, success, failure, upfront } = transaction;
    all.extend(compare.iter().map(|compare| Need::ReadKey(compare.key.clone())));
    all.extend(upfront.iter().flatten().map(|compare| Need::Read(compare.keys.clone())));
    for step in success.iter().chain(failure) {
        match step {
            Step::Write(op) => add_write(op, all),
            Step::Get(key) => all.push(Need::ReadKey(key.clone())),
            Step::Scan(scan) | Step::WholeScan(scan) => all.push(Need::Read(scan.keys.clone())),
            Step::Abort(_) | Step::Require(_) | Step::LiftLimits => {}
        }
    }
}

fn of_watch(keys: &Watched) -> Need {
    match keys {
        Watched::Key(key) => Need::ReadKey(key.clone()),
        Watched::Prefix(prefix) => Need::Read(KeyRange::Prefix(prefix.clone())),
        Watched::Range { start, end } => Need::Read(KeyRange::between(start.clone(), end.clone())),
    }
}

fn denied(caller: &str, need: &Need) -> Failure {
    let what = match need {
        Need::ReadKey(key) => format!("read {}", shown(key)),
        Need::WriteKey(key) => format!("write {}", shown(key)),
        Need::Read(keys) => format!("read {}", shown_range(keys)),
        Need::Write(keys) => format!("write {}", shown_range(keys)),
        Need::Role(role) => format!("do what is reserved for {}s", role.as_str()),
    };
    Failure::new(ErrorCode::PermissionDenied, format!("{caller} may not {what}"))
}

impl Grant {
    /// Whether this grant satisfies `need`.
    #[must_use]
    pub fn meets(&self, need: &Need) -> bool {
        match need {
            Need::ReadKey(key) => self.has_key(key),
            Need::WriteKey(key) => self.role >= Role::Writer && self.has_key(key),
            Need::Read(keys) => self.has(keys),
            Need::Write(keys) => self.role >= Role::Writer && self.has(keys),
            Need::Role(role) => self.role >= *role,
        }
    }

    /// Checks that this grant allows `op`. `name` is the token's name, for the error message.
    ///
    /// # Errors
    /// `permission_denied`, naming the missing right.
    pub fn permits(&self, name: &str, op: &Op) -> Result<(), Failure> {
        self.check(name, || needs(op))
    }

    fn check(&self, name: &str, needs: impl FnOnce() -> Vec<Need>) -> Result<(), Failure> {
        if *self == Self::all() {
            return Ok(());
        }
        match needs().into_iter().find(|need| !self.meets(need)) {
            None => Ok(()),
            Some(need) => Err(denied(&self.named(name), &need)),
        }
    }

    /// Removes the keys that this grant does not cover from a lease reply. Returns true if it
    /// covers all of them, which is required to renew the lease.
    pub fn restrict(&self, lease: &mut Lease) -> bool {
        let Some(keys) = &mut lease.keys else { return true };
        let all = keys.len();
        keys.retain(|key| self.has_key(key));
        keys.len() == all
    }

    /// Describes a token for messages, for example `token "app" (writer of "app/")`.
    #[must_use]
    pub fn named(&self, name: &str) -> String {
        let prefixes: Vec<String> = self.prefixes.iter().map(|prefix| shown(prefix)).collect();
        let of = if prefixes.is_empty() { "all keys".to_owned() } else { prefixes.join(", ") };
        format!("token {name:?} ({} of {of})", self.role.as_str())
    }
}

/// Summarizes a token operation for the audit log, without the token's hash.
#[must_use]
pub fn told(op: &AccessOp) -> String {
    match op {
        AccessOp::Create { token, .. } => {
            format!("token_create {}", token.grant.named(&token.name))
        }
        AccessOp::Revoke(name) => format!("token_revoke {name:?}"),
        AccessOp::Set(mode) => format!("access {}", mode.as_str()),
    }
}

/// Formats a key range for messages.
#[must_use]
pub fn shown_range(keys: &KeyRange) -> String {
    match keys {
        KeyRange::Prefix(key) if key.is_empty() => "all keys".to_owned(),
        KeyRange::Prefix(key) => shown(key),
        KeyRange::Between { start, end } if end.is_empty() => {
            format!("all keys from {} on", shown(start))
        }
        KeyRange::Between { start, end } => format!("{} to {}", shown(start), shown(end)),
    }
}

/// Formats a key for messages and logs: quoted, escaped and truncated.
#[must_use]
pub fn shown(key: &[u8]) -> String {
    let head = key.get(..SHOWN_BYTES).unwrap_or(key);
    let text: Cow<'_, str> = String::from_utf8_lossy(head);
    let rest = if head.len() < key.len() { ".." } else { "" };
    format!("\"{}{rest}\"", text.escape_debug())
}

#[cfg(test)]
mod tests;

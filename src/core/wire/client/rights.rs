//! The rights that each operation needs. All of a node's client interfaces use this one definition.

use std::borrow::Cow;

use super::{
    AccessOp, ErrorCode, Failure, Grant, KeyRange, Lease, LeaseOp, Op, Role, Transaction, WatchOp,
    Watched,
};

/// How many bytes of a key appear in error messages and logs.
const SHOWN_BYTES: usize = 64;

/// A right that an operation needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// The right to read these keys.
    Read(KeyRange),
    /// The right to write these keys.
    Write(KeyRange),
    /// At least this role, regardless of keys.
    Role(Role),
}

/// Lists the rights that an operation and its nested operations need. A single key is represented
/// as a prefix, because a grant that covers a key also covers all keys that start with it.
#[must_use]
pub fn needs(op: &Op) -> Vec<Need> {
    let mut all = Vec::with_capacity(2);
    add(op, &mut all);
    all
}

fn add(op: &Op, all: &mut Vec<Need>) {
    let key = |key: &bytes::Bytes| KeyRange::Prefix(key.clone());
    let mut writes = |keys: KeyRange, also_reads: bool| {
        all.push(Need::Write(keys.clone()));
        if also_reads {
            all.push(Need::Read(keys));
        }
    };
    match op {
        Op::Hello(_) | Op::Ping | Op::Bye | Op::Status | Op::Members => {}
        Op::Watch(WatchOp::End(_)) => {}
        Op::Put(put) => writes(key(&put.key), put.return_previous),
        Op::Append(append) => writes(key(&append.key), false),
        Op::Delete(delete) => writes(key(&delete.key), delete.return_previous),
        Op::CompareAndSwap(swap) => writes(key(&swap.key), true),
        Op::Increment(increment) => writes(key(&increment.key), true),
        Op::DeleteRange(delete) => writes(delete.keys.clone(), delete.return_previous),
        Op::Get(get) => all.push(Need::Read(key(&get.key))),
        Op::Range(range) => all.push(Need::Read(range.keys.clone())),
        Op::Watch(WatchOp::Begin(begin)) => all.push(Need::Read(watched(&begin.watch.keys))),
        Op::Transaction(Transaction { compare, success, failure }) => {
            all.extend(compare.iter().map(|compare| Need::Read(key(&compare.key))));
            success.iter().chain(failure).for_each(|op| add(op, all));
        }
        // The token must also cover the lease's keys. That is checked later, against the state.
        Op::Lease(LeaseOp::Grant { .. } | LeaseOp::KeepAlive(_) | LeaseOp::Revoke(_)) => {
            all.push(Need::Role(Role::Writer));
        }
        Op::Lease(LeaseOp::Info(_)) => all.push(Need::Role(Role::Reader)),
        Op::Lease(LeaseOp::List(_)) => all.push(Need::Read(KeyRange::all())),
        // Whether the write is the caller's own is checked when the command is applied.
        Op::Resolve { .. } => all.push(Need::Role(Role::Writer)),
        Op::Compact { .. } | Op::Admin(_) => all.push(Need::Role(Role::Operator)),
        // Which tokens this admin may manage is checked when the command is applied.
        Op::Tokens | Op::Access(_) => all.push(Need::Role(Role::Admin)),
    }
}

fn watched(keys: &Watched) -> KeyRange {
    match keys {
        Watched::Key(key) => KeyRange::Prefix(key.clone()),
        Watched::Prefix(prefix) => KeyRange::Prefix(prefix.clone()),
        Watched::Range { start, end } => KeyRange::between(start.clone(), end.clone()),
    }
}

impl Grant {
    /// Whether this grant satisfies `need`.
    #[must_use]
    pub fn meets(&self, need: &Need) -> bool {
        match need {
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
        if *self == Self::all() {
            return Ok(());
        }
        match needs(op).into_iter().find(|need| !self.meets(need)) {
            None => Ok(()),
            Some(need) => Err(self.refusal(name, &need)),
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

    fn refusal(&self, name: &str, need: &Need) -> Failure {
        let what = match need {
            Need::Read(keys) => format!("read {}", shown_range(keys)),
            Need::Write(keys) => format!("write {}", shown_range(keys)),
            Need::Role(role) => format!("do what is reserved for {}s", role.as_str()),
        };
        Failure::new(ErrorCode::PermissionDenied, format!("{} may not {what}", self.named(name)))
    }

    /// Describes a token for messages, for example `token "app" (writer of "app/")`.
    #[must_use]
    pub fn named(&self, name: &str) -> String {
        let prefixes: Vec<String> = self.prefixes.iter().map(|prefix| shown(prefix)).collect();
        let of = if prefixes.is_empty() { "all keys".to_owned() } else { prefixes.join(", ") };
        format!("token \"{name}\" ({} of {of})", self.role.as_str())
    }
}

/// Summarizes a token operation for the audit log, without the token's hash.
#[must_use]
pub fn told(op: &AccessOp) -> String {
    match op {
        AccessOp::Create { token, .. } => {
            format!("token_create {}", token.grant.named(&token.name))
        }
        AccessOp::Revoke(name) => format!("token_revoke \"{name}\""),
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

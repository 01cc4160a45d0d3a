//! The rights that each operation needs. A node checks a write in its log form
//! (`src/state/kv/rights.rs`). A test there shows that the log form and the wire form need the same
//! rights.
//!
//! Whatever affects or shows all keys needs the right to all keys, whatever the role.

use std::borrow::Cow;

use bytes::Bytes;

use super::{
    AccessOp, Append, CompareAndSwap, Delete, DeleteRange, Failure, Grant, Increment, KeyRange,
    Lease, LeaseOp, Op, Put, Role, WatchOp, Watched,
};

mod held;
mod ranges;
mod refusal;
mod resource;

pub use held::Rights;
pub use ranges::{KeySet, RoleKeys};
pub use resource::{Listing, Resource, ResourceKind};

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

impl Need {
    /// The rights for an action that affects the whole cluster, and so the owners of all keys.
    #[must_use]
    pub fn for_cluster(role: Role) -> Vec<Self> {
        vec![Self::Role(role), Self::Write(KeyRange::all())]
    }

    /// The rights for a backup, which has all keys and the hashes of all secrets.
    #[must_use]
    pub fn for_backup() -> Vec<Self> {
        vec![Self::Role(Role::Backup), Self::Read(KeyRange::all())]
    }

    /// The lowest role that can meet this need.
    fn role(&self) -> Role {
        match self {
            Self::Read(_) | Self::ReadKey(_) => Role::Reader,
            Self::Write(_) | Self::WriteKey(_) => Role::Writer,
            Self::Role(role) => *role,
        }
    }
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
        Op::Put(Put { key, return_previous, .. }) | Op::Delete(Delete { key, return_previous }) => {
            of_key(key, *return_previous)
        }
        Op::Append(Append { key, .. }) => of_key(key, false),
        Op::CompareAndSwap(CompareAndSwap { key, .. }) | Op::Increment(Increment { key, .. }) => {
            of_key(key, true)
        }
        Op::DeleteRange(DeleteRange { keys, return_previous }) => {
            let read = return_previous.then(|| Need::Read(keys.clone()));
            [Need::Write(keys.clone())].into_iter().chain(read).collect()
        }
        Op::Transaction(it) => {
            let compared = it.compare.iter().map(|compare| Need::ReadKey(compare.key.clone()));
            compared.chain(it.success.iter().chain(&it.failure).flat_map(needs)).collect()
        }
        Op::Get(get) => vec![Need::ReadKey(get.key.clone())],
        Op::Range(range) => vec![Need::Read(range.keys.clone())],
        Op::Watch(WatchOp::Begin(begin)) => vec![of_watch(&begin.watch.keys)],
        Op::Lease(LeaseOp::Info(_)) => vec![Need::Role(Role::Reader)],
        Op::Lease(LeaseOp::List(_)) => vec![Need::Read(KeyRange::all())],
        // Whether the lease or the write is the caller's own is checked later, against the state.
        Op::Lease(
            LeaseOp::Grant { .. }
            | LeaseOp::Revoke(_)
            | LeaseOp::EndWhenEmpty(_)
            | LeaseOp::KeepAlive(_),
        )
        | Op::Resolve { .. } => vec![Need::Role(Role::Writer)],
        Op::Compact { .. } | Op::Admin(_) => Need::for_cluster(Role::Operator),
        // The reply must also pass `Grant::includes`.
        Op::Tokens => vec![Need::Role(Role::Admin)],
        Op::Access(op) => op.needs(),
    }
}

impl AccessOp {
    /// Lists the rights that this change needs. Whether a token is within the admin's own grant is
    /// checked when the change is applied.
    #[must_use]
    pub fn needs(&self) -> Vec<Need> {
        match self {
            Self::Create { .. } | Self::Revoke(_) | Self::Grant { .. } | Self::Rotate { .. } => {
                vec![Need::Role(Role::Admin)]
            }
            Self::Set(_) => Need::for_cluster(Role::Admin),
        }
    }
}

fn of_key(key: &Bytes, also_reads: bool) -> Vec<Need> {
    let read = also_reads.then(|| Need::ReadKey(key.clone()));
    [Need::WriteKey(key.clone())].into_iter().chain(read).collect()
}

fn of_watch(keys: &Watched) -> Need {
    match keys {
        Watched::Key(key) => Need::ReadKey(key.clone()),
        Watched::Prefix(prefix) => Need::Read(KeyRange::Prefix(prefix.clone())),
        Watched::Range { start, end } => Need::Read(KeyRange::between(start.clone(), end.clone())),
    }
}

impl Grant {
    /// Whether this grant satisfies `need`.
    #[must_use]
    pub fn meets(&self, need: &Need) -> bool {
        self.role.includes(need.role())
            && match need {
                Need::ReadKey(key) | Need::WriteKey(key) => self.has_key(key),
                Need::Read(keys) => {
                    self.has(keys) || self.resources().any(|it| it.is_listed_by(keys))
                }
                Need::Write(keys) => self.has(keys),
                Need::Role(_) => true,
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
            Some(need) => Err(refusal::of_token(self, name, &need)),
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
        let role = self.role.as_str();
        match self.prefixes.as_slice() {
            [] if !self.is_for_all_keys() => format!("token {name:?} ({role})"),
            [] => format!("token {name:?} ({role} of all keys)"),
            prefixes => format!("token {name:?} ({role} of {})", shown_prefixes(prefixes)),
        }
    }
}

fn shown_prefixes(prefixes: &[Bytes]) -> String {
    let in_words = |prefix: &Bytes| match Resource::parse(prefix) {
        Some(resource) => format!("{} {}", resource.kind().as_str(), shown(resource.name())),
        None => shown(prefix),
    };
    prefixes.iter().map(in_words).collect::<Vec<_>>().join(", ")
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
        AccessOp::Grant { name, role, prefixes } => {
            let role = role.map(|role| format!("role {}", role.as_str()));
            let keys = (!prefixes.is_empty()).then(|| shown_prefixes(prefixes));
            let added: Vec<String> = role.into_iter().chain(keys).collect();
            format!("token_grant {name:?} ({})", added.join(", "))
        }
        AccessOp::Rotate { name, .. } => format!("token_rotate {name:?}"),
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

//! The rights that callers hold, and whether they meet a [`Need`]. What each operation needs is in
//! `src/state/kv/rights.rs`.
//!
//! Whatever affects or shows all keys needs the right to all keys, whatever the role.

use std::borrow::Cow;

use bytes::Bytes;

use super::{AccessOp, Failure, Grant, KeyRange, Lease, QueueKey, Role};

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
    /// This role for all items of the queue with this name. Its counter is a key of its own.
    Queue(Role, String),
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
            Self::Queue(role, _) | Self::Role(role) => *role,
        }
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
                Need::Queue(_, name) => {
                    self.has(&KeyRange::Prefix(QueueKey::folder(name)))
                        || self.resources().any(|it| it.has_queue(name))
                }
                Need::Role(_) => true,
            }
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
pub fn audit_summary(op: &AccessOp) -> String {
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

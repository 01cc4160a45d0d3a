//! The replicated users and roles of etcd's API. They are part of [`Access`](super::Access).
//!
//! A user has a number, as a token has, so commands and sessions treat both alike.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use quorate_protocol::types::TokenId;
use quorate_protocol::wire::client::rights::{KeySet, Rights, RoleKeys};
use quorate_protocol::wire::client::{Grant, TokenHash};
use serde::{Deserialize, Serialize};

mod change;
mod op;
mod refusal;

pub use op::{Keys, Password, Permission, RoleChange, UserChange, UserOp};
pub use refusal::Refusal;

/// The name of the role that may do everything, and of the user that must have it.
pub const ROOT: &str = "root";

/// A role's permissions.
pub type Permissions = BTreeMap<Keys, Permission>;

/// All users and roles.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Users {
    /// Whether users can log in, and anonymous clients are refused.
    pub is_enabled: bool,
    /// How many times the users or roles have changed.
    pub changes: u64,
    /// The users, by name.
    pub users: BTreeMap<String, User>,
    /// The roles, by name.
    pub roles: BTreeMap<String, Permissions>,
}

/// One user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The index of the log entry that added the user or last set its password.
    pub number: u64,
    /// `None` if the user can authenticate only with a certificate.
    pub password: Option<Password>,
    /// The names of the user's roles.
    pub roles: BTreeSet<String>,
}

impl User {
    /// The id under which the user acts. A user that was read from etcd's file has none until it is
    /// [renumbered](super::Access::renumbered).
    #[must_use]
    pub fn id(&self) -> Option<TokenId> {
        TokenId::new(self.number)
    }
}

impl Users {
    /// The number of the first user that is copied from another store. No log index gets this high.
    pub const FIRST_COPIED: u64 = 1 << 48;

    pub(super) fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// Each user's rights, by its number.
    pub(super) fn rights(&self) -> impl Iterator<Item = (TokenId, Rights)> {
        let roles: BTreeMap<_, _> =
            self.roles.iter().map(|(name, role)| (name, Arc::new(keys_of(role)))).collect();
        self.users.values().filter_map(move |user| {
            if user.roles.contains(ROOT) {
                return Some((user.id()?, Rights::Grant(Grant::all())));
            }
            let keys = user.roles.iter().filter_map(|name| roles.get(name).cloned());
            Some((user.id()?, Rights::Roles(keys.collect())))
        })
    }

    /// The users' names, by the hashes of their login tokens.
    pub(super) fn logins(&self) -> BTreeMap<TokenHash, String> {
        let login = |(name, user): (&String, &User)| {
            let password = user.password.as_ref().filter(|it| !it.has_only_bcrypt())?;
            Some((password.token_hash, name.clone()))
        };
        self.users.iter().filter_map(login).collect()
    }
}

fn keys_of(role: &Permissions) -> RoleKeys {
    let with = |wanted: Permission| {
        let found = role.iter().filter(|(_, has)| [wanted, Permission::ReadWrite].contains(has));
        KeySet::new(found.map(|(keys, _)| keys.range()))
    };
    RoleKeys { readable: with(Permission::Read), writable: with(Permission::Write) }
}

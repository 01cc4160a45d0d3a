//! The commands that change users and roles. All types here are part of the log format.

use std::fmt;

use bytes::Bytes;
use quorate_protocol::wire::client::{KeyRange, TokenHash};
use serde::{Deserialize, Serialize};

/// A change to the users or roles.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserOp {
    /// Lets users log in, and refuses anonymous clients.
    #[serde(rename = "e")]
    Enable,
    /// Undoes `Enable`. The tokens' own mode stays as it is.
    #[serde(rename = "d")]
    Disable,
    /// Changes the user with this name.
    #[serde(rename = "u")]
    User(String, UserChange),
    /// Changes the role with this name.
    #[serde(rename = "r")]
    Role(String, RoleChange),
}

/// A change to one user.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserChange {
    /// Creates the user. A user without a password can authenticate only with a certificate.
    #[serde(rename = "a")]
    Add(Option<Password>),
    /// Removes the user.
    #[serde(rename = "d")]
    Delete,
    /// Replaces the password. The old login token becomes invalid.
    #[serde(rename = "p")]
    SetPassword(Password),
    /// Gives the user a role.
    #[serde(rename = "g")]
    Grant(String),
    /// Takes a role from the user.
    #[serde(rename = "r")]
    Revoke(String),
    /// Replaces the stored password if it has a bcrypt hash and the same salt as the new one. A
    /// node sends this in the user's name, once it has verified the password.
    #[serde(rename = "h")]
    Rehash(Password),
}

/// A change to one role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RoleChange {
    /// Creates the role.
    #[serde(rename = "a")]
    Add,
    /// Removes the role, and takes it from all users.
    #[serde(rename = "d")]
    Delete,
    /// Sets the permission for exactly these keys.
    #[serde(rename = "g")]
    Grant(Keys, Permission),
    /// Removes the permission for exactly these keys.
    #[serde(rename = "r")]
    Revoke(Keys),
}

/// What a role may do with some keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Permission {
    /// Read and watch them.
    #[serde(rename = "r")]
    Read,
    /// Write and delete them.
    #[serde(rename = "w")]
    Write,
    /// Both.
    #[serde(rename = "b")]
    ReadWrite,
}

/// Keys in etcd's notation. The notation is kept because clients read it back, and use it to
/// revoke.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Keys {
    /// The first key.
    pub key: Bytes,
    /// The exclusive end. Empty means only `key`, and one zero byte means no upper bound.
    pub range_end: Bytes,
}

impl Keys {
    pub(super) fn range(&self) -> KeyRange {
        // No key is empty, so a range from the zero byte starts at the very beginning.
        let start = if self.key[..] == [0] { Bytes::new() } else { self.key.clone() };
        match self.range_end[..] {
            [] => KeyRange::between(start, [&self.key[..], &[0]].concat()),
            [0] => KeyRange::between(start, Bytes::new()),
            _ => KeyRange::between(start, self.range_end.clone()),
        }
    }
}

/// What the cluster stores of a password. The password's Argon2id hash is the user's login token,
/// and only a hash of that token is stored. So a copy of the state does not let anybody log in.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Password {
    /// Argon2's memory cost.
    pub memory_kib: u32,
    /// Argon2's time cost.
    pub passes: u32,
    /// Random bytes, drawn for each new password.
    pub salt: [u8; 16],
    /// The hash of the login token.
    pub token_hash: TokenHash,
    /// The password's hash as etcd checks it. Stored data needs this to be optional: a stored
    /// password may have only the other hash.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bcrypt: Option<String>,
}

impl Password {
    /// Whether the user was copied from etcd and has not logged in yet, and so has no login token.
    #[must_use]
    pub fn has_only_bcrypt(&self) -> bool {
        self.bcrypt.is_some() && self.passes == 0
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("..")
    }
}

impl UserOp {
    /// Whether this is a [`UserChange::Rehash`], which needs no right.
    #[must_use]
    pub fn is_rehash(&self) -> bool {
        matches!(self, Self::User(_, UserChange::Rehash(_)))
    }

    /// Whether the operation adds a user, a role or a right.
    #[must_use]
    pub fn adds(&self) -> bool {
        matches!(
            self,
            Self::User(_, UserChange::Add(_) | UserChange::Grant(_))
                | Self::Role(_, RoleChange::Add | RoleChange::Grant(..))
        )
    }
}

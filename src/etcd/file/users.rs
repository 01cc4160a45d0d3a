//! Users and roles as etcd stores them (`etcd:api/authpb/auth.proto`).

use bytes::Bytes;
use prost::Message;
use quorate_state::kv::Access;
use quorate_state::kv::users::{Keys, Password, Permission, Permissions, ROOT, User, Users};
use sha2::{Digest, Sha256};

use super::bolt::{Bolt, ReadAt, Row};
use super::schema::Own;
use crate::messages::{self, PermissionType, UserAddOptions};

const PERMISSIONS: [(Permission, PermissionType); 3] = [
    (Permission::Read, PermissionType::Read),
    (Permission::Write, PermissionType::Write),
    (Permission::ReadWrite, PermissionType::ReadWrite),
];

/// The hash that is stored for a password that etcd cannot check. No password matches it, but a new
/// password can be set.
const NO_MATCH: &str = "!";

#[derive(Clone, PartialEq, Message)]
struct StoredUser {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    password: String,
    #[prost(string, repeated, tag = "3")]
    roles: Vec<String>,
    #[prost(message, optional, tag = "4")]
    options: Option<UserAddOptions>,
}

#[derive(Clone, PartialEq, Message)]
struct StoredRole {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(message, repeated, tag = "2")]
    permissions: Vec<messages::Permission>,
}

/// The users have no numbers yet; see [`Access::renumbered`].
pub(super) fn read(bolt: &Bolt<impl ReadAt>) -> Result<Users, String> {
    let revision = bolt.get("auth", "authRevision")?.and_then(|bytes| bytes[..].try_into().ok());
    let mut users = Users {
        is_enabled: bolt.get("auth", "authEnabled")?.is_some_and(|value| value[..] == [1]),
        changes: revision
            .map_or(0, |bytes| u64::from_be_bytes(bytes).saturating_sub(1) % (1 << 62)),
        ..Users::default()
    };
    for row in bolt.rows("authUsers") {
        let StoredUser { name, password, roles, options } = decode(&row?)?;
        let has_password = !options.is_some_and(|options| options.no_password);
        let password = has_password.then(|| of_bcrypt(&name, password));
        users.users.insert(name, User { number: 0, password, roles: roles.into_iter().collect() });
    }
    for row in bolt.rows("authRoles") {
        let StoredRole { name, permissions } = decode(&row?)?;
        let permissions = permissions_of(permissions);
        let unknown = || format!("the role {name:?} has a permission of an unknown kind");
        let permissions = permissions.ok_or_else(unknown)?;
        users.roles.insert(name, permissions);
    }
    Ok(users)
}

fn decode<T: Message + Default>(row: &Row) -> Result<T, String> {
    T::decode(&row.value[..]).map_err(|_| {
        format!(
            "the user or role \"{}\" is damaged, or its name is not UTF-8",
            row.key.escape_ascii()
        )
    })
}

/// Converts a bcrypt hash to a password. All nodes must get the same salt, so it is derived from
/// the hash. That is as good as a random salt, because bcrypt's own salt is random.
fn of_bcrypt(name: &str, hash: String) -> Password {
    let digest: [u8; 32] = Sha256::new().chain_update(&hash).chain_update(name).finalize().into();
    let salt = digest.first_chunk().copied().unwrap_or_default();
    Password { memory_kib: 0, passes: 0, salt, token_hash: [0; 32], bcrypt: Some(hash) }
}

/// Converts a role's permissions, unless one is of an unknown kind.
#[must_use]
pub fn permissions_of(all: Vec<messages::Permission>) -> Option<Permissions> {
    all.into_iter().map(permission).collect()
}

fn permission(stored: messages::Permission) -> Option<(Keys, Permission)> {
    let (kind, _) = PERMISSIONS.into_iter().find(|(_, kind)| *kind as i32 == stored.perm_type)?;
    Some((Keys { key: stored.key, range_end: stored.range_end }, kind))
}

/// Whether anonymous clients are refused. etcd must then refuse them too, even if that leaves
/// nobody who can log in.
pub(super) fn is_closed(access: &Access) -> bool {
    access.of_anybody().is_none()
}

/// Whether etcd will ask for logins, although `root` cannot log in there.
#[must_use]
pub fn locks_out_root(access: &Access) -> bool {
    is_closed(access) && !has_root_for_etcd(access.users())
}

fn has_root_for_etcd(users: &Users) -> bool {
    users
        .users
        .get(ROOT)
        .is_some_and(|root| root.roles.contains(ROOT) && hash_of(root) != Some(NO_MATCH))
}

/// The hash that etcd has for a user.
fn hash_of(user: &User) -> Option<&str> {
    user.password.as_ref().map(|it| it.bcrypt.as_deref().unwrap_or(NO_MATCH))
}

/// Who has access after etcd has restored, and perhaps served, a node's snapshot. `found` is what
/// etcd has now. Each change that was made in etcd counts, and the rest is as the node wrote it.
pub(super) fn after_etcd(own: &Own, mut found: Users) -> Access {
    let written = own.access.users();
    for (name, user) in &mut found.users {
        if let Some(same) = written.users.get(name).filter(|it| hash_of(it) == hash_of(user)) {
            user.password.clone_from(&same.password);
        }
    }
    // Stored data needs this: a file that does not say has etcd's logins off if root could not use them.
    let was_on = own.asked_for_login.unwrap_or(written.is_enabled && has_root_for_etcd(written));
    // If nobody has used or changed the setting, it only stands in for the node's own.
    let is_in_use = found.is_enabled && found.changes != written.changes;
    if found.is_enabled == was_on && !is_in_use {
        found.is_enabled = written.is_enabled;
    }
    own.access.with_users(found)
}

pub(super) fn settings(access: &Access) -> Vec<(Bytes, Bytes)> {
    let users = access.users();
    vec![
        ("authEnabled".into(), vec![u8::from(is_closed(access))].into()),
        ("authRevision".into(), (users.changes + 1).to_be_bytes().to_vec().into()),
    ]
}

pub(super) fn user_rows(users: &Users) -> Vec<(Bytes, Bytes)> {
    let row = |(name, user): (&String, &User)| {
        let hash = hash_of(user);
        let stored = StoredUser {
            name: name.clone(),
            password: hash.unwrap_or_default().to_owned(),
            roles: user.roles.iter().cloned().collect(),
            options: Some(UserAddOptions { no_password: hash.is_none() }),
        };
        (name.clone().into(), stored.encode_to_vec().into())
    };
    users.users.iter().map(row).collect()
}

pub(super) fn role_rows(users: &Users) -> Vec<(Bytes, Bytes)> {
    let permission = |(keys, kind): (&Keys, &Permission)| {
        let (_, kind) = PERMISSIONS.into_iter().find(|(own, _)| own == kind)?;
        let Keys { key, range_end } = keys.clone();
        Some(messages::Permission { perm_type: kind as i32, key, range_end })
    };
    let row = |(name, role): (&String, &Permissions)| {
        let permissions = role.iter().filter_map(permission).collect();
        (name.clone().into(), StoredRole { name: name.clone(), permissions }.encode_to_vec().into())
    };
    users.roles.iter().map(row).collect()
}

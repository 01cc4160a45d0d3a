//! Reads users and roles. Each of Quorate's own tokens appears as a user with a role of the same
//! name, unless a real user or role has that name.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_etcd::Error;
use quorate_etcd::messages::{
    self, AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleListRequest, AuthRoleListResponse,
    AuthStatusRequest, AuthStatusResponse, AuthUserGetRequest, AuthUserGetResponse,
    AuthUserListRequest, AuthUserListResponse, PermissionType,
};
use quorate_protocol::wire::client::{Grant, KeyRange, Mode, Op, Role, Token};
use quorate_state::kv::Access;
use quorate_state::kv::users::{Keys, Permission};

use super::{Call, newest};

/// As the start or the end of a range, this key means that the range has no bound on that side.
const UNBOUNDED: Bytes = Bytes::from_static(b"\0");

pub(in crate::etcd) async fn status(
    call: &Call,
    _: AuthStatusRequest,
) -> Result<AuthStatusResponse, Error> {
    let (access, revision) = newest(call).await?;
    Ok(AuthStatusResponse {
        header: Some(call.header(revision)),
        enabled: access.mode() == Mode::Require,
        auth_revision: access.users().changes + 1,
    })
}

pub(in crate::etcd) async fn users(
    call: &Call,
    _: AuthUserListRequest,
) -> Result<AuthUserListResponse, Error> {
    let (access, revision) = newest(call).await?;
    call.client.may(&Op::Tokens).await?;
    let users = with_tokens(&access, access.users().users.keys());
    Ok(AuthUserListResponse { header: Some(call.header(revision)), users })
}

pub(in crate::etcd) async fn roles(
    call: &Call,
    _: AuthRoleListRequest,
) -> Result<AuthRoleListResponse, Error> {
    let (access, revision) = newest(call).await?;
    call.client.may(&Op::Tokens).await?;
    let roles = with_tokens(&access, access.users().roles.keys());
    Ok(AuthRoleListResponse { header: Some(call.header(revision)), roles })
}

/// A user may look itself up.
pub(in crate::etcd) async fn user(
    call: &Call,
    request: AuthUserGetRequest,
) -> Result<AuthUserGetResponse, Error> {
    let (access, revision) = newest(call).await?;
    let caller = call.client.caller()?;
    let user = access.users().users.get(&request.name);
    if user.is_none_or(|user| user.number != caller.token()) {
        caller.may(&Op::Tokens)?;
    }
    let roles = match user {
        Some(user) => user.roles.iter().cloned().collect(),
        None => vec![token(&access, &request.name).ok_or(Error::USER_NOT_FOUND)?.name.clone()],
    };
    Ok(AuthUserGetResponse { header: Some(call.header(revision)), roles })
}

/// A user may look up its own roles.
pub(in crate::etcd) async fn role(
    call: &Call,
    request: AuthRoleGetRequest,
) -> Result<AuthRoleGetResponse, Error> {
    let (access, revision) = newest(call).await?;
    let caller = call.client.caller()?;
    let user = access.users().users.get(caller.name()).filter(|user| user.number == caller.token());
    if user.is_none_or(|user| !user.roles.contains(&request.role)) {
        caller.may(&Op::Tokens)?;
    }
    let perm = match access.users().roles.get(&request.role) {
        Some(role) => role.iter().map(|(keys, has)| message(keys.clone(), *has)).collect(),
        None => permissions(&token(&access, &request.role).ok_or(Error::ROLE_NOT_FOUND)?.grant),
    };
    Ok(AuthRoleGetResponse { header: Some(call.header(revision)), perm })
}

fn with_tokens<'a>(access: &'a Access, names: impl Iterator<Item = &'a String>) -> Vec<String> {
    let tokens = access.tokens().map(|(_, known)| &known.token.name);
    names.chain(tokens).collect::<BTreeSet<_>>().into_iter().cloned().collect()
}

pub(super) fn token<'a>(access: &'a Access, name: &str) -> Option<&'a Token> {
    access.tokens().map(|(_, known)| &known.token).find(|token| token.name == name)
}

fn permissions(grant: &Grant) -> Vec<messages::Permission> {
    let has = if grant.role >= Role::Writer { Permission::ReadWrite } else { Permission::Read };
    if grant.is_for_all_keys() {
        return vec![message(Keys { key: UNBOUNDED, range_end: UNBOUNDED }, has)];
    }
    let keys = |prefix: &Bytes| Keys {
        key: prefix.clone(),
        range_end: KeyRange::Prefix(prefix.clone()).end().unwrap_or(UNBOUNDED),
    };
    grant.prefixes.iter().map(|prefix| message(keys(prefix), has)).collect()
}

fn message(Keys { key, range_end }: Keys, permission: Permission) -> messages::Permission {
    let kind = match permission {
        Permission::Read => PermissionType::Read,
        Permission::Write => PermissionType::Write,
        Permission::ReadWrite => PermissionType::ReadWrite,
    };
    messages::Permission { perm_type: kind as i32, key, range_end }
}

//! Reads users and roles. Each of Quorate's own tokens appears as a user with a role of the same
//! name, unless a real user or role has that name. An admin of some keys sees only the tokens
//! within its own grant.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_actors::gateway::auth::caller::Caller;
use quorate_etcd::Error;
use quorate_etcd::messages::{
    self, AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleListRequest, AuthRoleListResponse,
    AuthStatusRequest, AuthStatusResponse, AuthUserGetRequest, AuthUserGetResponse,
    AuthUserListRequest, AuthUserListResponse, PermissionType,
};
use quorate_protocol::wire::client::{ErrorCode, Failure, Grant, KeyRange, Mode, Op, Role, Token};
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
    let users = visible_names(call, &access, access.users().users.keys()).await?;
    Ok(AuthUserListResponse { header: Some(call.header(revision)), users })
}

pub(in crate::etcd) async fn roles(
    call: &Call,
    _: AuthRoleListRequest,
) -> Result<AuthRoleListResponse, Error> {
    let (access, revision) = newest(call).await?;
    call.client.may(&Op::Tokens).await?;
    let roles = visible_names(call, &access, access.users().roles.keys()).await?;
    Ok(AuthRoleListResponse { header: Some(call.header(revision)), roles })
}

/// A user may look itself up.
pub(in crate::etcd) async fn user(
    call: &Call,
    request: AuthUserGetRequest,
) -> Result<AuthUserGetResponse, Error> {
    let (access, revision) = newest(call).await?;
    let user = access.users().users.get(&request.name);
    take_room_for(call, user.iter().flat_map(|user| &user.roles)).await?;
    let caller = call.client.caller()?;
    if user.is_none_or(|user| user.id() != caller.token()) {
        may_see(&caller, token(&access, &request.name).filter(|_| user.is_none()))?;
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
    let user = access.users().users.get(caller.name()).filter(|user| user.id() == caller.token());
    let role = access.users().roles.get(&request.role);
    if user.is_none_or(|user| !user.roles.contains(&request.role)) {
        may_see(&caller, token(&access, &request.role).filter(|_| role.is_none()))?;
    }
    let perm = match role {
        Some(role) => role.iter().map(|(keys, has)| message(keys.clone(), *has)).collect(),
        None => permissions(&token(&access, &request.role).ok_or(Error::ROLE_NOT_FOUND)?.grant),
    };
    Ok(AuthRoleGetResponse { header: Some(call.header(revision)), perm })
}

/// Checks the right to see a token. `None` stands for a user or a role, which can have any keys.
fn may_see(caller: &Caller, token: Option<&Token>) -> Result<(), Failure> {
    caller.may(&Op::Tokens)?;
    let all = Grant::all();
    if caller.grant().is_some_and(|own| own.includes(token.map_or(&all, |token| &token.grant))) {
        return Ok(());
    }
    Err(Failure::new(
        ErrorCode::PermissionDenied,
        "an admin of some keys sees only the tokens for those keys",
    ))
}

/// The names of those tokens, and of those users or roles in `names`, that the caller may see.
async fn visible_names<'a>(
    call: &Call,
    access: &'a Access,
    names: impl Iterator<Item = &'a String> + Clone,
) -> Result<Vec<String>, Error> {
    let tokens = || access.tokens().map(|(_, known)| &known.token);
    take_room_for(call, names.clone().chain(tokens().map(|token| &token.name))).await?;
    let caller = call.client.caller()?;
    let tokens = tokens().filter(|token| may_see(&caller, Some(token)).is_ok());
    let names = names.filter(|_| may_see(&caller, None).is_ok());
    let all: BTreeSet<_> = names.chain(tokens.map(|token| &token.name)).collect();
    Ok(all.into_iter().cloned().collect())
}

/// Waits until the connection has room for a response with these names, before they are copied.
async fn take_room_for(call: &Call, names: impl Iterator<Item = &String>) -> Result<(), Failure> {
    call.client.take_room(names.map(|name| size_of::<String>() + name.len()).sum()).await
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

//! Shows the tokens as etcd's users and roles. Each token is a user with one role of the same name,
//! and is its own password.

use bytes::Bytes;
use quorate_core::kv::ReadOp;
use quorate_core::wire::client::{
    ErrorCode, Failure, Grant, KeyRange, Mode, Op, Role, Success, Token,
};
use quorate_etcd::messages::{
    AuthRoleGetRequest, AuthRoleGetResponse, AuthRoleListRequest, AuthRoleListResponse,
    AuthStatusRequest, AuthStatusResponse, AuthUserGetRequest, AuthUserGetResponse,
    AuthUserListRequest, AuthUserListResponse, AuthenticateRequest, AuthenticateResponse,
    Permission, PermissionType,
};
use quorate_etcd::{Code, Error};

use super::Call;
use super::reads::unexpected;
use crate::shared::caller::Caller;

/// The commands that do here what etcd's calls for managing users do.
pub(super) const ENABLE: &str = "quorate auth init";
pub(super) const DISABLE: &str = "quorate auth mode off";
pub(super) const CREATE: &str = "quorate token create";
pub(super) const REVOKE: &str = "quorate token revoke";

/// As the start or the end of a range, this key means that there is none.
const UNBOUNDED: Bytes = Bytes::from_static(b"\0");

pub(super) async fn authenticate(
    call: &Call,
    request: AuthenticateRequest,
) -> Result<AuthenticateResponse, Error> {
    let view = &call.shared().view;
    let strangers = &call.shared().strangers;
    let mut user = Caller::with_token(Some(&request.password));
    let mut is_valid =
        || user.authenticate(view).is_ok() && user.token() != 0 && user.name() == request.name;
    if !is_valid() {
        strangers.admit(call.address(), view.clock.now())?;
    }
    let revision = call.api.confirm().await?;
    if mode(call) == Some(Mode::Off) {
        return Err(Error::AUTH_NOT_ENABLED);
    }
    if !is_valid() {
        strangers.failed(call.address(), view.clock.now());
        return Err(Error::AUTH_FAILED);
    }
    Ok(AuthenticateResponse { header: Some(call.header(revision)), token: request.password })
}

pub(super) async fn status(call: &Call, _: AuthStatusRequest) -> Result<AuthStatusResponse, Error> {
    let header = Some(call.header(call.api.confirm().await?));
    call.may(&Op::Status)?;
    // Tokens do not go out of date when others change, so they are all of the first revision.
    Ok(AuthStatusResponse { header, enabled: mode(call) == Some(Mode::Require), auth_revision: 1 })
}

pub(super) async fn users(
    call: &Call,
    _: AuthUserListRequest,
) -> Result<AuthUserListResponse, Error> {
    let users = names(call).await?;
    Ok(AuthUserListResponse { header: Some(call.header(call.revision().await?)), users })
}

pub(super) async fn roles(
    call: &Call,
    _: AuthRoleListRequest,
) -> Result<AuthRoleListResponse, Error> {
    let roles = names(call).await?;
    Ok(AuthRoleListResponse { header: Some(call.header(call.revision().await?)), roles })
}

pub(super) async fn user(
    call: &Call,
    request: AuthUserGetRequest,
) -> Result<AuthUserGetResponse, Error> {
    let token = find(call, &request.name).await?.ok_or(Error::USER_NOT_FOUND)?;
    let header = Some(call.header(call.revision().await?));
    Ok(AuthUserGetResponse { header, roles: vec![token.name] })
}

pub(super) async fn role(
    call: &Call,
    request: AuthRoleGetRequest,
) -> Result<AuthRoleGetResponse, Error> {
    let token = find(call, &request.role).await?.ok_or(Error::ROLE_NOT_FOUND)?;
    let header = Some(call.header(call.revision().await?));
    Ok(AuthRoleGetResponse { header, perm: permissions(&token.grant) })
}

/// The error for a call that would change users or roles. It names the command to use instead.
pub(super) fn refusal(call: &Call, path: &str, command: &str) -> Error {
    if let Err(failure) = call.may(&Op::Tokens) {
        call.audit(path, Err(&failure));
        return failure.into();
    }
    let text = format!("quorate: tokens take the place of users and roles: use `{command}`");
    call.audit(path, Err(&Failure::new(ErrorCode::Unsupported, &text)));
    Error::new(Code::Unimplemented, text)
}

fn mode(call: &Call) -> Option<Mode> {
    call.shared().view.access.get().map(|(access, _)| access.mode())
}

async fn tokens(call: &Call) -> Result<Vec<Token>, Failure> {
    match call.read(ReadOp::Tokens).await? {
        Success::Tokens(all) => Ok(all.tokens),
        _ => Err(unexpected()),
    }
}

async fn names(call: &Call) -> Result<Vec<String>, Failure> {
    let mut names: Vec<String> = tokens(call).await?.into_iter().map(|token| token.name).collect();
    names.sort_unstable();
    Ok(names)
}

async fn find(call: &Call, name: &str) -> Result<Option<Token>, Failure> {
    Ok(tokens(call).await?.into_iter().find(|token| token.name == name))
}

fn permissions(grant: &Grant) -> Vec<Permission> {
    let writes = grant.role >= Role::Writer;
    let perm_type = if writes { PermissionType::ReadWrite } else { PermissionType::Read } as i32;
    if grant.is_for_all_keys() {
        return vec![Permission { perm_type, key: UNBOUNDED, range_end: UNBOUNDED }];
    }
    let permission = |prefix: &Bytes| Permission {
        perm_type,
        key: prefix.clone(),
        range_end: KeyRange::Prefix(prefix.clone()).end().unwrap_or(UNBOUNDED),
    };
    grant.prefixes.iter().map(permission).collect()
}

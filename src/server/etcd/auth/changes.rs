//! Turns the requests that change users and roles into commands.

use quorate_etcd::messages::{
    self, AuthDisableRequest, AuthDisableResponse, AuthEnableRequest, AuthEnableResponse,
    AuthRoleAddRequest, AuthRoleAddResponse, AuthRoleDeleteRequest, AuthRoleDeleteResponse,
    AuthRoleGrantPermissionRequest, AuthRoleGrantPermissionResponse,
    AuthRoleRevokePermissionRequest, AuthRoleRevokePermissionResponse, AuthUserAddRequest,
    AuthUserAddResponse, AuthUserChangePasswordRequest, AuthUserChangePasswordResponse,
    AuthUserDeleteRequest, AuthUserDeleteResponse, AuthUserGrantRoleRequest,
    AuthUserGrantRoleResponse, AuthUserRevokeRoleRequest, AuthUserRevokeRoleResponse,
    PermissionType,
};
use quorate_etcd::{Code, Error};
use quorate_state::kv::WriteOp;
use quorate_state::kv::users::{Keys, Password, Permission, RoleChange, UserChange, UserOp};

use super::execute::execute;
use super::{Call, passwords};

pub(in crate::etcd) async fn enable(
    call: &Call,
    _: AuthEnableRequest,
) -> Result<AuthEnableResponse, Error> {
    execute(call, UserOp::Enable).await
}

pub(in crate::etcd) async fn disable(
    call: &Call,
    _: AuthDisableRequest,
) -> Result<AuthDisableResponse, Error> {
    execute(call, UserOp::Disable).await
}

pub(in crate::etcd) async fn add_user(
    call: &Call,
    request: AuthUserAddRequest,
) -> Result<AuthUserAddResponse, Error> {
    permit(call, "user add").await?;
    if request.name.is_empty() {
        return Err(Error::USER_EMPTY);
    }
    let password = match request.options.is_some_and(|options| options.no_password) {
        true => None,
        false => Some(hashed(call, request.password, &request.hashed_password).await?),
    };
    execute(call, UserOp::User(request.name, UserChange::Add(password))).await
}

pub(in crate::etcd) async fn delete_user(
    call: &Call,
    request: AuthUserDeleteRequest,
) -> Result<AuthUserDeleteResponse, Error> {
    execute(call, UserOp::User(request.name, UserChange::Delete)).await
}

pub(in crate::etcd) async fn change_password(
    call: &Call,
    request: AuthUserChangePasswordRequest,
) -> Result<AuthUserChangePasswordResponse, Error> {
    permit(call, "user passwd").await?;
    let password = hashed(call, request.password, &request.hashed_password).await?;
    execute(call, UserOp::User(request.name, UserChange::SetPassword(password))).await
}

pub(in crate::etcd) async fn grant_role(
    call: &Call,
    request: AuthUserGrantRoleRequest,
) -> Result<AuthUserGrantRoleResponse, Error> {
    execute(call, UserOp::User(request.user, UserChange::Grant(request.role))).await
}

pub(in crate::etcd) async fn revoke_role(
    call: &Call,
    request: AuthUserRevokeRoleRequest,
) -> Result<AuthUserRevokeRoleResponse, Error> {
    execute(call, UserOp::User(request.name, UserChange::Revoke(request.role))).await
}

pub(in crate::etcd) async fn add_role(
    call: &Call,
    request: AuthRoleAddRequest,
) -> Result<AuthRoleAddResponse, Error> {
    permit(call, "role add").await?;
    if request.name.is_empty() {
        return Err(invalid("etcdserver: role name is empty"));
    }
    execute(call, UserOp::Role(request.name, RoleChange::Add)).await
}

pub(in crate::etcd) async fn delete_role(
    call: &Call,
    request: AuthRoleDeleteRequest,
) -> Result<AuthRoleDeleteResponse, Error> {
    execute(call, UserOp::Role(request.role, RoleChange::Delete)).await
}

pub(in crate::etcd) async fn grant_permission(
    call: &Call,
    request: AuthRoleGrantPermissionRequest,
) -> Result<AuthRoleGrantPermissionResponse, Error> {
    permit(call, "role grant-permission").await?;
    let Some(messages::Permission { perm_type, key, range_end }) = request.perm else {
        return Err(invalid("etcdserver: permission not given"));
    };
    let permission = match PermissionType::try_from(perm_type) {
        Ok(PermissionType::Read) => Permission::Read,
        Ok(PermissionType::Write) => Permission::Write,
        Ok(PermissionType::ReadWrite) => Permission::ReadWrite,
        Err(_) => return Err(invalid("quorate: permType must be READ, WRITE or READWRITE")),
    };
    let is_empty = match range_end[..] {
        [] => key.is_empty(),
        [0] => false,
        _ => range_end <= key,
    };
    if is_empty {
        return Err(invalid("quorate: the permission's range from key to range_end is empty"));
    }
    execute(
        call,
        UserOp::Role(request.name, RoleChange::Grant(Keys { key, range_end }, permission)),
    )
    .await
}

pub(in crate::etcd) async fn revoke_permission(
    call: &Call,
    request: AuthRoleRevokePermissionRequest,
) -> Result<AuthRoleRevokePermissionResponse, Error> {
    let keys = Keys { key: request.key, range_end: request.range_end };
    execute(call, UserOp::Role(request.role, RoleChange::Revoke(keys))).await
}

/// Refuses a caller that may not change users or roles, before its request is examined or its
/// password is hashed. All such changes need the same right.
async fn permit(call: &Call, what: &str) -> Result<(), Error> {
    let any_change = WriteOp::Users(Box::new(UserOp::Enable));
    let allowed = call.client.permit(|caller| caller.may_write(&any_change)).await;
    Ok(allowed.inspect_err(|failure| call.client.audit(what, Err(failure)))?)
}

async fn hashed(call: &Call, password: String, clients_hash: &str) -> Result<Password, Error> {
    if password.is_empty() && !clients_hash.is_empty() {
        return Err(invalid("quorate: hashedPassword is not supported: send the password"));
    }
    if password.len() > passwords::MAX_BYTES {
        let text = format!("quorate: a password may have at most {} bytes", passwords::MAX_BYTES);
        return Err(Error::new(Code::InvalidArgument, text));
    }
    let key = call.idempotency;
    let stored =
        call.api.shared.passwords.run(call, move || passwords::stored_form(&password, key));
    stored.await?.ok_or_else(|| Error::new(Code::Internal, "quorate: cannot draw a random salt"))
}

fn invalid(message: &'static str) -> Error {
    Error::new(Code::InvalidArgument, message)
}

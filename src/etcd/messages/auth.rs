//! Authentication, users and roles.

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Serialize};

use super::enums::PermissionType;
use super::header::{ResponseHeader, responses};
use crate::json::fields::{is_default, list, password, scalar};

/// Prints only the message's name, so that no password or token reaches a log.
macro_rules! debug_without_secrets {
    ($message:ident) => {
        impl std::fmt::Debug for $message {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($message)).finish_non_exhaustive()
            }
        }
    };
}

/// Exchanges a name and a password for a token.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[prost(skip_debug)]
#[serde(default)]
pub struct AuthenticateRequest {
    #[prost(string, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: String,
    #[prost(string, tag = "2")]
    #[serde(deserialize_with = "password", skip_serializing_if = "is_default")]
    pub password: String,
}

debug_without_secrets!(AuthenticateRequest);

/// The response to [`AuthenticateRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[prost(skip_debug)]
#[serde(default)]
pub struct AuthenticateResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(string, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub token: String,
}

debug_without_secrets!(AuthenticateResponse);

/// Turns authentication on.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthEnableRequest {}

/// The response to [`AuthEnableRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthEnableResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// Turns authentication off.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthDisableRequest {}

/// The response to [`AuthDisableRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthDisableResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// Asks whether authentication is on.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthStatusRequest {}

/// The response to [`AuthStatusRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthStatusResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(bool, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub enabled: bool,
    #[prost(uint64, tag = "3")]
    #[serde(rename = "authRevision", with = "scalar", skip_serializing_if = "is_default")]
    pub auth_revision: u64,
}

/// Creates a user.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[prost(skip_debug)]
#[serde(default)]
pub struct AuthUserAddRequest {
    #[prost(string, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: String,
    #[prost(string, tag = "2")]
    #[serde(deserialize_with = "password", skip_serializing_if = "is_default")]
    pub password: String,
    #[prost(message, optional, tag = "3")]
    #[serde(skip_serializing_if = "is_default")]
    pub options: Option<UserAddOptions>,
    #[prost(string, tag = "4")]
    #[serde(rename = "hashedPassword", with = "scalar", skip_serializing_if = "is_default")]
    pub hashed_password: String,
}

debug_without_secrets!(AuthUserAddRequest);

/// The response to [`AuthUserAddRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthUserAddResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// The options of a new user.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct UserAddOptions {
    #[prost(bool, tag = "1")]
    #[serde(alias = "noPassword", with = "scalar", skip_serializing_if = "is_default")]
    pub no_password: bool,
}

/// Reads a user's roles.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthUserGetRequest {
    #[prost(string, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: String,
}

/// The response to [`AuthUserGetRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthUserGetResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(string, repeated, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub roles: Vec<String>,
}

/// Lists the users.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthUserListRequest {}

/// The response to [`AuthUserListRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthUserListResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(string, repeated, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub users: Vec<String>,
}

/// Deletes a user.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthUserDeleteRequest {
    #[prost(string, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: String,
}

/// The response to [`AuthUserDeleteRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthUserDeleteResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// Changes a user's password.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[prost(skip_debug)]
#[serde(default)]
pub struct AuthUserChangePasswordRequest {
    #[prost(string, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: String,
    #[prost(string, tag = "2")]
    #[serde(deserialize_with = "password", skip_serializing_if = "is_default")]
    pub password: String,
    #[prost(string, tag = "3")]
    #[serde(rename = "hashedPassword", with = "scalar", skip_serializing_if = "is_default")]
    pub hashed_password: String,
}

debug_without_secrets!(AuthUserChangePasswordRequest);

/// The response to [`AuthUserChangePasswordRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthUserChangePasswordResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// Gives a user a role.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthUserGrantRoleRequest {
    #[prost(string, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub user: String,
    #[prost(string, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub role: String,
}

/// The response to [`AuthUserGrantRoleRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthUserGrantRoleResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// Takes a role from a user.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthUserRevokeRoleRequest {
    #[prost(string, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: String,
    #[prost(string, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub role: String,
}

/// The response to [`AuthUserRevokeRoleRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthUserRevokeRoleResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// Creates a role.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthRoleAddRequest {
    #[prost(string, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: String,
}

/// The response to [`AuthRoleAddRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthRoleAddResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// Reads a role's permissions.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthRoleGetRequest {
    #[prost(string, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub role: String,
}

/// The response to [`AuthRoleGetRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthRoleGetResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(message, repeated, tag = "2")]
    #[serde(deserialize_with = "list", skip_serializing_if = "is_default")]
    pub perm: Vec<Permission>,
}

/// Lists the roles.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthRoleListRequest {}

/// The response to [`AuthRoleListRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthRoleListResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
    #[prost(string, repeated, tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub roles: Vec<String>,
}

/// Deletes a role.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthRoleDeleteRequest {
    #[prost(string, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub role: String,
}

/// The response to [`AuthRoleDeleteRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthRoleDeleteResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// Gives a role a permission.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthRoleGrantPermissionRequest {
    #[prost(string, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub name: String,
    #[prost(message, optional, tag = "2")]
    #[serde(skip_serializing_if = "is_default")]
    pub perm: Option<Permission>,
}

/// The response to [`AuthRoleGrantPermissionRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthRoleGrantPermissionResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// Takes a permission from a role.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthRoleRevokePermissionRequest {
    #[prost(string, tag = "1")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub role: String,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    #[serde(alias = "rangeEnd", with = "scalar", skip_serializing_if = "is_default")]
    pub range_end: Bytes,
}

/// The response to [`AuthRoleRevokePermissionRequest`].
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct AuthRoleRevokePermissionResponse {
    #[prost(message, optional, tag = "1")]
    #[serde(skip_serializing_if = "is_default")]
    pub header: Option<ResponseHeader>,
}

/// The right to read or write a key or a range.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
#[serde(default)]
pub struct Permission {
    #[prost(enumeration = "PermissionType", tag = "1")]
    #[serde(rename = "permType", with = "PermissionType", skip_serializing_if = "is_default")]
    pub perm_type: i32,
    #[prost(bytes = "bytes", tag = "2")]
    #[serde(with = "scalar", skip_serializing_if = "is_default")]
    pub key: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    #[serde(alias = "rangeEnd", with = "scalar", skip_serializing_if = "is_default")]
    pub range_end: Bytes,
}

responses!(
    AuthenticateResponse,
    AuthEnableResponse,
    AuthDisableResponse,
    AuthStatusResponse,
    AuthUserAddResponse,
    AuthUserGetResponse,
    AuthUserListResponse,
    AuthUserDeleteResponse,
    AuthUserChangePasswordResponse,
    AuthUserGrantRoleResponse,
    AuthUserRevokeRoleResponse,
    AuthRoleAddResponse,
    AuthRoleGetResponse,
    AuthRoleListResponse,
    AuthRoleDeleteResponse,
    AuthRoleGrantPermissionResponse,
    AuthRoleRevokePermissionResponse
);

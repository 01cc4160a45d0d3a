//! Executes a change to users or roles, writes it to the audit log, and translates its refusal.

use quorate_actors::gateway::unexpected;
use quorate_etcd::messages::Response;
use quorate_etcd::{Code, Error};
use quorate_protocol::wire::client::rights::shown;
use quorate_state::kv::WriteOp;
use quorate_state::kv::users::{Keys, Refusal, RoleChange, UserChange, UserOp};

use super::{Call, lookups};

/// The longest name of a user or role, in bytes.
const NAME_BYTES: usize = 256;

pub(super) async fn execute<T: Response + Default>(call: &Call, op: UserOp) -> Result<T, Error> {
    check(call, &op)?;
    let result = call.execute(WriteOp::Users(Box::new(op.clone()))).await;
    call.client.audit(&describe(&op), result.as_ref().map(drop));
    let success = result.map_err(|failure| match Refusal::of(&failure) {
        Some(refusal) => about_token(call, &op, refusal).unwrap_or_else(|| error(refusal)),
        None => failure.into(),
    })?;
    let (revision, _) = success.place().ok_or_else(unexpected)?;
    let mut response = T::default();
    *response.header_mut() = call.header(revision);
    Ok(response)
}

fn check(call: &Call, op: &UserOp) -> Result<(), Error> {
    match op {
        UserOp::Enable | UserOp::Disable => Ok(()),
        UserOp::User(name, UserChange::Grant(role) | UserChange::Revoke(role)) => {
            check_name(name).and(check_name(role))
        }
        UserOp::Role(name, RoleChange::Grant(keys, _) | RoleChange::Revoke(keys)) => {
            let size = keys.key.len().max(keys.range_end.len()) as u64;
            let limit = call.gateway().limits.key_bytes;
            if size > limit {
                let text =
                    format!("quorate: a key may have at most {limit} bytes (limits.key_bytes)");
                return Err(Error::new(Code::InvalidArgument, text));
            }
            check_name(name)
        }
        UserOp::User(name, _) | UserOp::Role(name, _) => check_name(name),
    }
}

/// Names appear in the audit log, where a control character could forge a line.
fn check_name(name: &str) -> Result<(), Error> {
    if name.len() <= NAME_BYTES && !name.contains(char::is_control) {
        return Ok(());
    }
    let text =
        format!("quorate: a name may have at most {NAME_BYTES} bytes, and no control character");
    Err(Error::new(Code::InvalidArgument, text))
}

fn error(refusal: Refusal) -> Error {
    let (code, source) = match refusal {
        Refusal::UserExists
        | Refusal::NoUser
        | Refusal::RoleExists
        | Refusal::NoRole
        | Refusal::RoleNotGranted
        | Refusal::PermissionNotGranted
        | Refusal::NoRootUser
        | Refusal::NoRootRole => (Code::FailedPrecondition, "etcdserver"),
        Refusal::LocksOutRoot => (Code::InvalidArgument, "etcdserver"),
        Refusal::NoPassword
        | Refusal::Full
        | Refusal::TokensRequired
        | Refusal::TokensUnprotected => (Code::FailedPrecondition, "quorate"),
    };
    Error::new(code, format!("{source}: {}", refusal.message()))
}

/// The error for a change that names a token instead of a user or role. Tokens are listed as users
/// and roles, so "not found" would suggest that the token is gone.
fn about_token(call: &Call, op: &UserOp, refusal: Refusal) -> Option<Error> {
    let ((UserOp::User(name, _), Refusal::NoUser) | (UserOp::Role(name, _), Refusal::NoRole)) =
        (op, refusal)
    else {
        return None;
    };
    lookups::token(&call.gateway().state.access.get()?.0, name)?;
    let text = format!("quorate: {name:?} is a token: manage it with `quorate token`");
    Some(Error::new(Code::FailedPrecondition, text))
}

/// Describes a change in the words of etcdctl.
pub(super) fn describe(op: &UserOp) -> String {
    let range = |keys: &Keys| format!("{} {}", shown(&keys.key), shown(&keys.range_end));
    match op {
        UserOp::Enable => "auth enable".to_owned(),
        UserOp::Disable => "auth disable".to_owned(),
        UserOp::User(name, change) => match change {
            UserChange::Add(_) => format!("user add {name:?}"),
            UserChange::Delete => format!("user delete {name:?}"),
            UserChange::SetPassword(_) => format!("user passwd {name:?}"),
            UserChange::Rehash(_) => format!("user rehash {name:?}"),
            UserChange::Grant(role) => format!("user grant-role {name:?} {role:?}"),
            UserChange::Revoke(role) => format!("user revoke-role {name:?} {role:?}"),
        },
        UserOp::Role(name, change) => match change {
            RoleChange::Add => format!("role add {name:?}"),
            RoleChange::Delete => format!("role delete {name:?}"),
            RoleChange::Grant(keys, permission) => {
                format!("role grant-permission {name:?} {permission:?} {}", range(keys))
            }
            RoleChange::Revoke(keys) => format!("role revoke-permission {name:?} {}", range(keys)),
        },
    }
}

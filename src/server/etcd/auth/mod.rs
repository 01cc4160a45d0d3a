//! The calls of etcd's Auth service. The state is in [`quorate_state::kv::users`].

use std::sync::Arc;

use quorate_etcd::Error;
use quorate_state::kv::Access;

use super::Call;

mod changes;
mod execute;
mod hash_workers;
mod login;
mod lookups;
mod passwords;
mod rehash;
mod root;

pub(super) use changes::{
    add_role, add_user, change_password, delete_role, delete_user, disable, enable,
    grant_permission, grant_role, revoke_permission, revoke_role,
};
pub(super) use hash_workers::Hashing;
pub(super) use login::authenticate;
pub(super) use lookups::{role, roles, status, user, users};
pub(crate) use root::require_logins;

/// The users and tokens with every change that the cluster has committed, and the revision.
async fn newest(call: &Call) -> Result<(Arc<Access>, u64), Error> {
    let revision = call.gateway().catch_up().await?;
    let (access, _) = call.gateway().state.access.get().ok_or(Error::NO_LEADER)?;
    Ok((access, revision))
}

//! Enables logins for a node that was started with a password for `root`.

use std::sync::Arc;

use quorate_actors::gateway::Gateway;
use quorate_actors::gateway::auth::enable_logins::{change, until_required};
use quorate_actors::runtime::tasks;
use quorate_actors::settings::RootPassword;
use quorate_state::kv::users::{ROOT, UserChange, UserOp};
use quorate_state::kv::{Access, WriteOp};

use super::passwords;

/// Returns when the cluster refuses anonymous clients.
pub(crate) async fn require_logins(gateway: Arc<Gateway>) {
    let Some(RootPassword(password)) = &gateway.settings.web.root_password else { return };
    until_required(&gateway, async |access| step(&gateway, access, password).await).await;
}

async fn step(gateway: &Gateway, access: &Access, password: &str) -> Result<(), String> {
    if password.is_empty() {
        return Err("set ETCD_ROOT_PASSWORD, or ALLOW_NONE_AUTHENTICATION=yes".to_owned());
    }
    if password.len() > passwords::MAX_BYTES {
        return Err(format!("ETCD_ROOT_PASSWORD has over {} bytes", passwords::MAX_BYTES));
    }
    let of_root = |change| UserOp::User(ROOT.to_owned(), change);
    let op = match access.users().users.get(ROOT) {
        Some(root) if root.roles.contains(ROOT) => UserOp::Enable,
        Some(_) => of_root(UserChange::Grant(ROOT.to_owned())),
        None => {
            let password = password.to_owned();
            let hash = move || passwords::stored_form(&password, None);
            let stored = tasks::spawn_blocking(hash).await.ok().flatten();
            of_root(UserChange::Add(Some(stored.ok_or("the password cannot be hashed")?)))
        }
    };
    let what = super::execute::describe(&op);
    change(gateway, access, WriteOp::Users(Box::new(op))).await?;
    log::info!("node: ran {what} for ETCD_ROOT_PASSWORD");
    Ok(())
}

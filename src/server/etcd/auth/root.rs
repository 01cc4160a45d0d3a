//! Enables logins for a node that was started with a password for `root`. Each step is derived from
//! the state, so several nodes may do this at once, and a node may be killed anywhere.

use std::sync::Arc;
use std::time::Duration;

use quorate_actors::gateway::Gateway;
use quorate_actors::gateway::auth::enable_logins;
use quorate_actors::runtime::tasks;
use quorate_actors::shared::settings::RootPassword;
use quorate_protocol::wire::client::Mode;
use quorate_state::kv::users::{ROOT, UserChange, UserOp};
use tokio::time::sleep;

use super::passwords;

const PAUSE: Duration = Duration::from_millis(200);

/// Returns when the cluster refuses anonymous clients.
pub(crate) async fn require_logins(gateway: Arc<Gateway>) {
    let Some(RootPassword(password)) = &gateway.settings.web.root_password else { return };
    let mut logged = String::new();
    while gateway.node_status.awaits_logins() {
        if let Err(why) = step(&gateway, password).await {
            if why != logged {
                log::warn!("node: serves no client until logins are enabled: {why}");
                logged = why;
            }
            sleep(PAUSE).await;
        }
    }
}

async fn step(gateway: &Gateway, password: &str) -> Result<(), String> {
    gateway.catch_up().await.map_err(|failure| failure.message)?;
    let (access, _) = gateway.state.access.get().ok_or("the users are not loaded yet")?;
    if access.mode() == Mode::Require {
        gateway.node_status.stop_awaiting_logins();
        return Ok(());
    }
    if password.is_empty() {
        return Err("set ETCD_ROOT_PASSWORD, or ALLOW_NONE_AUTHENTICATION=yes".to_owned());
    }
    if password.len() > passwords::MAX_BYTES {
        return Err(format!("ETCD_ROOT_PASSWORD has over {} bytes", passwords::MAX_BYTES));
    }
    let change = |change| UserOp::User(ROOT.to_owned(), change);
    let op = match access.users().users.get(ROOT) {
        Some(root) if root.roles.contains(ROOT) => UserOp::Enable,
        Some(_) => change(UserChange::Grant(ROOT.to_owned())),
        None => {
            let password = password.to_owned();
            let hash = move || passwords::stored_form(&password, None);
            let stored = tasks::spawn_blocking(hash).await.ok().flatten();
            change(UserChange::Add(Some(stored.ok_or("the password cannot be hashed")?)))
        }
    };
    let what = super::execute::describe(&op);
    enable_logins::prepare(gateway, op).await.map_err(|failure| failure.message)?;
    log::info!("node: ran {what} for ETCD_ROOT_PASSWORD");
    Ok(())
}

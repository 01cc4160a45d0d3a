//! Lets a node turn on the tokens or logins that it was started with. Each step is derived from the
//! state, so several nodes may do this at once, and a node may be killed anywhere.

use std::time::Duration;

use quorate_protocol::wire::client::Mode;
use quorate_state::kv::{Access, WriteOp};
use tokio::time::sleep;

use crate::gateway::Gateway;
use crate::gateway::forward::Call;

const PAUSE: Duration = Duration::from_millis(200);

/// Repeats `step` until the cluster refuses anonymous clients.
pub async fn until_required(gateway: &Gateway, step: impl AsyncFn(&Access) -> Result<(), String>) {
    let mut last_failure = String::new();
    let mut logged = String::new();
    while gateway.node_status.awaits_logins() {
        let Some(access) = current_access(gateway).await else {
            sleep(PAUSE).await;
            continue;
        };
        if access.mode() == Mode::Require {
            gateway.node_status.stop_awaiting_logins();
        } else if let Err(why) = step(&access).await {
            // A step fails once if another node has just taken it.
            if why == last_failure && why != logged {
                log::warn!("node: serves no client until logins are enabled: {why}");
                logged.clone_from(&why);
            }
            last_failure = why;
            sleep(PAUSE).await;
        }
    }
}

/// The cluster's tokens and users; `None` while there is no leader.
pub(super) async fn current_access(gateway: &Gateway) -> Option<std::sync::Arc<Access>> {
    gateway.catch_up().await.ok()?;
    Some(gateway.state.access.get()?.0)
}

/// Makes one of the changes, in the name of any admin.
pub async fn change(gateway: &Gateway, access: &Access, op: WriteOp) -> Result<(), String> {
    let call = Call::Write { token: access.admin_except(None), op };
    gateway.forward(call).await.result.map(drop).map_err(|failure| failure.message)
}

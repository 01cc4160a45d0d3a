//! Creates an admin token for somebody who has lost theirs.
//!
//! The node acts in the name of an admin that the cluster still has on record, so the log gets only
//! entries that a client could have caused too. A cluster that requires tokens always has such an
//! admin.

use std::time::Duration;

use quorate_protocol::store::TokenRequest;
use quorate_protocol::wire::client::rights::audit_summary;
use quorate_protocol::wire::client::{AccessOp, Grant, Token};
use quorate_state::kv::WriteOp;

use super::node_files::NodeFiles;
use crate::gateway::Gateway;
use crate::gateway::forward::Call;
use crate::monitoring::audit::AuditedAction;
use crate::node_status::NodeStatus;

/// The timeout of a recovery, which is longer than its three calls can take.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Answers the request that waits in the data directory, if there is one.
pub(super) fn answer_request(files: &dyn NodeFiles, gateway: &Gateway, node_status: &NodeStatus) {
    if let Some((request, user)) = files.take_request() {
        files.answer(&request, execute(gateway, node_status, &request, user));
    }
}

/// Executes a request of the system's user `user`, and blocks until its outcome is known.
fn execute(
    gateway: &Gateway,
    node_status: &NodeStatus,
    request: &TokenRequest,
    user: u32,
) -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build();
    runtime.map_err(|error| error.to_string())?.block_on(async {
        let done =
            tokio::time::timeout(TIMEOUT, replace(gateway, node_status, request, user)).await;
        done.map_err(|_| "the cluster did not answer in time".to_owned())?
    })
}

async fn replace(
    gateway: &Gateway,
    node_status: &NodeStatus,
    request: &TokenRequest,
    user: u32,
) -> Result<(), String> {
    let TokenRequest { name, hash, revoke } = request;
    if !Token::is_name(name) {
        return Err(format!("a token's name has 1 to {} bytes and no spaces", Token::NAME_BYTES));
    }
    gateway.catch_up().await.map_err(|failure| failure.message)?;
    let tokens = gateway.state.access.get().map(|(access, _)| access.listing().tokens);
    if let Some(lost) =
        revoke.as_ref().filter(|it| !tokens.iter().flatten().any(|token| token.name == **it))
    {
        let names: Vec<_> = tokens.into_iter().flatten().map(|token| token.name).collect();
        return Err(format!("there is no token {lost:?}, only: {}", names.join(", ")));
    }
    let token = Token { name: name.clone(), grant: Grant::all(), ends_at: 0 };
    change(gateway, node_status, AccessOp::Create { token, hash: *hash }, None, user).await?;
    let Some(lost) = revoke else { return Ok(()) };
    let revoked =
        change(gateway, node_status, AccessOp::Revoke(lost.clone()), Some(lost), user).await;
    revoked.map_err(|why| format!("{lost:?} was not revoked: {why}"))
}

/// Makes a change in the name of any admin but `except`.
async fn change(
    gateway: &Gateway,
    node_status: &NodeStatus,
    op: AccessOp,
    except: Option<&String>,
    user: u32,
) -> Result<(), String> {
    let access = gateway.state.access.get();
    let token = access.and_then(|(access, _)| access.admin_except(except));
    let act = AuditedAction::local(node_status, &audit_summary(&op), user);
    let outcome = gateway.forward(Call::Write { token, op: WriteOp::Access(Box::new(op)) }).await;
    act.ended(outcome.index, outcome.result.as_ref().map(drop));
    outcome.result.map(drop).map_err(|failure| failure.message)
}

//! Lets a node that was started with a password for `root` enable logins.

use quorate_protocol::wire::client::OpResult;
use quorate_state::kv::WriteOp;
use quorate_state::kv::users::UserOp;

use crate::gateway::Gateway;
use crate::gateway::forward::Call;

/// Makes one of the changes that enable the awaited logins, in the name of any admin.
///
/// # Errors
/// If the cluster refuses the change, or cannot commit it.
pub async fn prepare(gateway: &Gateway, op: UserOp) -> OpResult {
    let admin = gateway.state.access.get().and_then(|(access, _)| access.admin_except(None));
    let op = WriteOp::Users(Box::new(op));
    gateway.forward(Call::Write { token: admin, op }).await.result
}

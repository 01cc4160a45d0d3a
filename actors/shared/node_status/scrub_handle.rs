//! Checks a copy of the state before the end of a snapshot or a backup leaves the node.

use std::sync::Arc;

use quorate_protocol::wire::client::{ErrorCode, Failure};
use quorate_state::kv::StateMachine;

use super::NodeStatus;
use crate::runtime::tasks;

impl NodeStatus {
    /// Call it once all of the copy is encoded, and before the last piece is sent. Damage takes the
    /// node's state out of service.
    ///
    /// # Errors
    /// If the copy is damaged or lacks a value. The last piece must then be left out.
    pub async fn verify(self: &Arc<Self>, copy: StateMachine) -> Result<(), Failure> {
        let node_status = Arc::clone(self);
        let verified = tasks::spawn_blocking(move || {
            copy.verify().inspect_err(|cause| node_status.note_damage(cause))?;
            if copy.has_lost_value() { Err("a value cannot be read from its file") } else { Ok(()) }
        });
        verified.await.unwrap_or(Err("it is stopping")).map_err(|cause| {
            let text =
                format!("node {} cannot give a whole copy of its state: {cause}", self.node());
            Failure::new(ErrorCode::NoLeader, text)
        })
    }
}

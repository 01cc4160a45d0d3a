//! All that the gateway and the protocols can read of a node. An actor gets only the parts that it
//! needs, so its fields show whether it can wait for the state's lock.

use std::ops::Deref;
use std::sync::Arc;

use super::auth::logins::Logins;
use crate::shared::applied_state::SharedState;
use crate::shared::node_status::NodeStatus;

/// A node's status, together with its applied state and its logins.
#[derive(Debug)]
pub struct View {
    /// What the parts of the node publish.
    pub node_status: Arc<NodeStatus>,
    /// The keys and tokens, as applied here.
    pub state: Arc<SharedState>,
    pub(super) logins: Logins,
}

impl Deref for View {
    type Target = NodeStatus;

    fn deref(&self) -> &NodeStatus {
        &self.node_status
    }
}

//! All that the gateway and the protocols can read of a node. An actor gets only the parts that it
//! needs, so its fields show whether it can wait for the state's lock.

use std::ops::Deref;
use std::sync::Arc;

use super::logins::Logins;
use crate::shared::applied_state::SharedState;
use crate::shared::jwt::Verifier;
use crate::shared::node_status::NodeStatus;

/// A node's status, together with its applied state and its logins.
#[derive(Debug)]
pub struct View {
    /// What the parts of the node publish.
    pub node_status: Arc<NodeStatus>,
    /// The keys and tokens, as applied here.
    pub state: Arc<SharedState>,
    pub(crate) logins: Logins,
    pub(crate) jwt: Option<Arc<Verifier>>,
}

impl View {
    /// A number that rises whenever the tokens, the users or the keys for JWTs change.
    #[must_use]
    pub fn access_changes(&self) -> u64 {
        self.state.access.changes() + self.key_changes()
    }

    pub(crate) fn key_changes(&self) -> u64 {
        self.jwt.as_ref().map_or(0, |verifier| verifier.changes())
    }
}

impl Deref for View {
    type Target = NodeStatus;

    fn deref(&self) -> &NodeStatus {
        &self.node_status
    }
}

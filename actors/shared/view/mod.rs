//! What the threads that serve clients can read: the [`NodeStatus`], the state and its tokens. Reading the
//! state can wait for a lock, so RaftActor and the PeerActors get no view.

use std::ops::Deref;
use std::sync::Arc;

use quorate_state::shares::Shares;
use quorate_sync::Published;

use crate::gateway::auth::logins::Logins;
use crate::shared::node_status::NodeStatus;

#[cfg(test)]
pub(crate) mod fixture;
mod readiness;
pub(crate) mod state;
mod status;
pub mod tokens;
mod verifying;

pub use readiness::{Check, STATE_HANGS};
use state::SharedState;
pub use status::ClusterTime;
use tokens::AppliedAccess;

/// A node's board, together with its applied state.
#[derive(Debug)]
pub struct View {
    node_status: Arc<NodeStatus>,
    pub(crate) state: SharedState,
    /// The tokens and their rights, as applied here.
    pub access: AppliedAccess,
    /// This node's rules for logins.
    pub logins: Logins,
    /// How many watches each token has.
    pub(crate) watches: Published<Shares>,
}

impl View {
    /// The view of a node that has no state yet.
    pub(crate) fn of(node_status: Arc<NodeStatus>, logins: Logins) -> Self {
        Self {
            node_status,
            logins,
            state: SharedState::default(),
            access: AppliedAccess::default(),
            watches: Published::default(),
        }
    }
}

impl Deref for View {
    type Target = NodeStatus;

    fn deref(&self) -> &NodeStatus {
        &self.node_status
    }
}

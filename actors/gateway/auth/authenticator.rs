//! What a caller's token is checked against: the applied tokens, the logins and the keys for JWTs.

use std::sync::Arc;

use super::logins::Logins;
use crate::applied_state::SharedState;
use crate::gateway::forward::local::Local;
use crate::jwt::Verifier;
use crate::node_status::NodeStatus;
use crate::settings::Settings;

/// All gateways of a node share one.
#[derive(Debug)]
pub struct Authenticator {
    pub(super) node_status: Arc<NodeStatus>,
    pub(super) state: Arc<SharedState>,
    pub(super) logins: Logins,
    pub(crate) jwt: Option<Arc<Verifier>>,
}

impl Authenticator {
    pub(crate) fn new(local: &Local, settings: &Settings) -> Self {
        Self {
            node_status: Arc::clone(&local.node_status),
            state: Arc::clone(&local.state),
            logins: Logins::new(&settings.web),
            jwt: settings.jwt.clone(),
        }
    }

    /// A number that rises whenever the tokens, the users or the keys for JWTs change.
    #[must_use]
    pub fn access_changes(&self) -> u64 {
        self.state.access.changes() + self.key_changes()
    }

    pub(super) fn key_changes(&self) -> u64 {
        self.jwt.as_ref().map_or(0, |verifier| verifier.changes())
    }
}

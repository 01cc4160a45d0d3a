//! What the gateway does on a node [without a store](quorate_core::store_presence). Such a node
//! cannot check a token. It describes itself to all but strangers without a token, and refuses all else.

use quorate_core::store_presence::StorePresence;
use quorate_protocol::wire::client::{Failure, Status};

use super::{Client, Gateway};

impl Gateway {
    /// The node's status if it has no store. That status needs no token.
    pub fn status_without_store(&self) -> Option<Status> {
        if self.node_status.shared.has_store() {
            return None;
        }
        // The store may have arrived meanwhile.
        Some(self.figures()).filter(Status::lacks_store)
    }
}

impl Client {
    /// Refuses the client if the node has no store. At a cluster's first start the store comes with
    /// the first leader, so the client waits for it as it would for a read.
    pub async fn await_store(&self) -> Result<(), Failure> {
        let shared = &self.gateway.node_status.shared;
        if shared.store_presence() == StorePresence::Bootstrapping {
            self.catch_up().await?;
        }
        shared.require_store()
    }
}

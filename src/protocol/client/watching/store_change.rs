//! Keeps a watch within the store in which it began. In a store that was recreated or restored at
//! the same addresses, revisions mean something else, so resuming could miss events. The watch ends
//! with an error instead.
//!
//! Nodes report their store id. Once the client knows an id, it leaves nodes that have
//! none: they have no state yet, or their store is about to get its number.

use super::{Watcher, WatcherAction};
use crate::types::StoreId;
use crate::wire::client::{ErrorCode, Failure};

/// The first revision that can have events.
const FIRST: u64 = 2;

impl Watcher {
    /// Handles a node's store number, if it has one. Returns whether to stay on the node.
    pub(super) fn meet(&mut self, number: StoreId) -> bool {
        if self.store.is_known() && !number.is_known() {
            self.depart();
            return false;
        }
        if self.store.is_known() && self.store != number {
            self.leave_store();
        }
        self.store = number;
        true
    }

    /// Records a store number that arrived with a watch's events.
    pub(super) fn learn_number(&mut self, number: StoreId) {
        if number.is_known() {
            self.store = number;
        }
    }

    /// Ends the watches that began in the previous store.
    fn leave_store(&mut self) {
        let begun = self.watches.iter().filter(|(_, followed)| followed.began);
        for token in begun.map(|(token, _)| *token).collect::<Vec<_>>() {
            self.unwatch(token);
            self.watches.remove(&token);
            self.actions.push_back(WatcherAction::Ended { token, failure: other_store() });
        }
    }
}

fn other_store() -> Failure {
    let message = "the nodes have another store than the one that this watch began in: it was \
                   recreated or restored. Read the keys, and watch again";
    Failure { revision: Some(FIRST), ..Failure::new(ErrorCode::Compacted, message) }
}

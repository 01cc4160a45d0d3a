//! Checks that the nodes at learned addresses have the client's store. Such an address may lead to
//! another cluster of the same name, for example if the client uses a port forward. So the client
//! accepts a new store only from a node at a listed address, even after a restore.
//!
//! The driver applies this to each reply that [`ClusterCheck::judge`] has accepted: it asks the
//! [other nodes](ClusterCheck::nodes_to_ask), passes their answers to [`ClusterCheck::hear`] until
//! [`ClusterCheck::has_own_store`], and follows [`ClusterCheck::judge_store`].

use std::collections::BTreeMap;

use super::{ClusterCheck, HelloDecision};
use crate::wire::client::Introduction;

/// The reason for not using an advertised address at which another store answers.
pub const OTHER_STORE: &str = "the node has another store than the nodes at the given addresses, \
                               so this advertised address leads to another cluster from here";
const UNCONFIRMED: &str =
    "no node at the given addresses confirms that this advertised address leads to its store";

/// The stores that nodes have reported. 0 stands for a node that knows none.
#[derive(Clone, Debug, Default)]
pub(super) struct KnownStores {
    /// The store that a listed node reported last.
    own: Option<u64>,
    /// The store that was last reported at each learned address.
    learned: BTreeMap<String, u64>,
}

impl KnownStores {
    pub(super) fn hear_listed(&mut self, store: u64) {
        // A node that is still catching up reports store 0, which must not replace a known store.
        if store != 0 || self.own.is_none() {
            self.own = Some(store);
        }
    }

    pub(super) fn hear_learned(&mut self, address: &str, store: u64) {
        self.learned.insert(address.to_owned(), store);
    }
}

impl ClusterCheck {
    /// The addresses that must get a sessionless `hello` before the store of `reply` is judged.
    #[must_use]
    pub fn nodes_to_ask(&self, address: &str, reply: &Introduction) -> Vec<String> {
        if self.has_own_store(address, reply) {
            return Vec::new();
        }
        self.listed.iter().cloned().collect()
    }

    /// Whether the node is known to have the client's store, or is listed and so trusted with any.
    #[must_use]
    pub fn has_own_store(&self, address: &str, reply: &Introduction) -> bool {
        self.is_listed(address) || self.stores.own == Some(reply.store)
    }

    /// Whether the node that answered last at a learned address certainly has another store.
    #[must_use]
    pub fn has_other_store(&self, address: &str) -> bool {
        let both = self.stores.own.zip(self.stores.learned.get(address).copied());
        both.is_some_and(|(own, theirs)| own != 0 && theirs != 0 && own != theirs)
    }

    /// Accepts or ignores a reply. Call this after the other nodes have been asked.
    pub fn judge_store(&mut self, address: &str, reply: &Introduction) -> HelloDecision {
        match (self.stores.own.unwrap_or(0), reply.store) {
            // Both ids may be 0: a store gets its id from the cluster's first leader.
            (own, theirs) if own == theirs || self.is_listed(address) => HelloDecision::Accept,
            (0, _) | (_, 0) => HelloDecision::PassOver(UNCONFIRMED.to_owned()),
            _ => self.pass_over(address, OTHER_STORE.to_owned()),
        }
    }

    /// Whether the program gave this address.
    pub(super) fn is_listed(&self, address: &str) -> bool {
        self.listed.contains(address)
    }
}

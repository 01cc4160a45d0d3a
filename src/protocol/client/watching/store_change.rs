//! Keeps a watch within the store in which it began. In a store that was recreated or restored at
//! the same addresses, revisions mean something else, so resuming could miss events. The watch ends
//! with an error instead.
//!
//! Nodes report their store's number. Once the client knows a number, it leaves nodes that have
//! none: they have no state yet, or their store is about to get its number. In a cluster of version
//! 0.1.0 no node has a number. There a lower revision means either a different store or a lagging
//! node, and a linearizable read decides which.

use bytes::Bytes;

use super::{Asked, Watcher, WatcherAction};
use crate::types::StoreId;
use crate::wire::client::{ErrorCode, Failure, Get, Op, Success, decode_success};

/// What the client knows about the store.
#[derive(Debug, Default)]
pub(super) struct Store {
    /// The store's number, once a node has reported it.
    number: StoreId,
    /// The highest revision seen so far.
    revision: u64,
    /// Whether the number and the revision came from different connections, and so perhaps from
    /// different stores.
    is_doubtful: bool,
}

/// The first revision that can have events.
const FIRST: u64 = 2;

impl Watcher {
    /// Handles a node's store number, if it has one. Returns whether to stay on the node.
    pub(super) fn meet(&mut self, number: StoreId) -> bool {
        let before = std::mem::replace(&mut self.store.number, number);
        self.store.is_doubtful |= !before.is_known() && self.store.revision > 0;
        if !before.is_known() || before == number {
            return true;
        }
        if !number.is_known() {
            self.store.number = before;
            self.depart();
            return false;
        }
        self.leave_store();
        self.store.number = number;
        true
    }

    /// Checks the store and revision at which a watch began. Returns whether to stay on the node.
    pub(super) fn compare(&mut self, number: StoreId, revision: u64) -> bool {
        let kept = self.meet(number);
        let falls = revision < self.store.revision;
        let is_doubtful = std::mem::take(&mut self.store.is_doubtful);
        if kept && is_doubtful && falls {
            self.ask(Asked::Revision, &any_read());
        }
        self.saw(revision);
        kept
    }

    /// Records a store number that arrived with a watch's events.
    pub(super) fn learn_number(&mut self, number: StoreId) {
        if number.is_known() {
            self.store.number = number;
        }
    }

    /// Records that the store has reached `revision`.
    pub(super) fn saw(&mut self, revision: u64) {
        self.store.revision = self.store.revision.max(revision);
    }

    /// Handles the reply to the linearizable read that checks the store's revision.
    pub(super) fn compared(&mut self, answer: Result<Bytes, Failure>) {
        let answer = answer.map(|ok| decode_success(&any_read(), &ok));
        match answer {
            Ok(Ok(Success::Get { revision, .. })) if revision < self.store.revision => {
                self.leave_store();
                self.saw(revision);
            }
            Ok(Ok(Success::Get { .. })) => {}
            // The node is cut off, so the refusals of other nodes still count.
            Ok(_) | Err(_) => self.give_up(),
        }
    }

    /// Ends the watches that began in the previous store.
    fn leave_store(&mut self) {
        self.store = Store::default();
        let begun = self.watches.iter().filter(|(_, followed)| followed.began);
        for token in begun.map(|(token, _)| *token).collect::<Vec<_>>() {
            self.unwatch(token);
            self.watches.remove(&token);
            self.actions.push_back(WatcherAction::Ended { token, failure: other_store() });
        }
    }
}

/// A linearizable read. Its revision is at least as high as any that the same store has reported.
fn any_read() -> Op {
    Op::Get(Get { key: Bytes::from_static(b"?"), ..Get::default() })
}

fn other_store() -> Failure {
    let message = "the nodes have another store than the one that this watch began in: it was \
                   recreated or restored. Read the keys, and watch again";
    Failure { revision: Some(FIRST), ..Failure::new(ErrorCode::Compacted, message) }
}

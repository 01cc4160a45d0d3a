//! A watch belongs to the store that it began in. Where the nodes have another one, made anew or
//! restored at the same addresses, its revisions mean something else: to go on would be to tell
//! nothing, or to leave something out. So a watch that has begun ends there, with the reason.
//!
//! A node tells its store's number. One that has none is left while another number is known: it has no
//! state yet, or that of a store that is about to get its number. In a cluster of version 0.1.0 no
//! node has one; there a revision that lies below what was told already is the sign, unless the node
//! only lags. A linearizable read tells.

use bytes::Bytes;

use super::{Asked, Watcher, WatcherAction};
use crate::wire::client::{ErrorCode, Failure, Get, Op, Success, decode_success};

/// What is known of the store.
#[derive(Debug, Default)]
pub(super) struct Store {
    /// Its number; 0 before a node has told one.
    number: u64,
    /// The newest revision that was told of it.
    revision: u64,
    /// The number was told by another connection than the revision, and may be another store's.
    is_doubtful: bool,
}

/// The first revision that can have events.
const FIRST: u64 = 2;

impl Watcher {
    /// A node has told its store, or none by 0. Whether it is kept.
    pub(super) fn meet(&mut self, number: u64) -> bool {
        let known = std::mem::replace(&mut self.store.number, number);
        self.store.is_doubtful |= known == 0 && self.store.revision > 0;
        if known == 0 || known == number {
            return true;
        }
        if number == 0 {
            self.store.number = known;
            self.depart();
            return false;
        }
        self.leave_store();
        self.store.number = number;
        true
    }

    /// A watch has begun at a node that has this revision. Whether the node is kept.
    pub(super) fn compare(&mut self, number: u64, revision: u64) -> bool {
        let kept = self.meet(number);
        let falls = revision < self.store.revision;
        let is_doubtful = std::mem::take(&mut self.store.is_doubtful);
        if kept && is_doubtful && falls {
            self.ask(Asked::Revision, &any_read());
        }
        self.saw(revision);
        kept
    }

    /// A watch hears the number of the store that it is in.
    pub(super) fn learn_number(&mut self, number: u64) {
        if number != 0 {
            self.store.number = number;
        }
    }

    /// The store has that revision.
    pub(super) fn saw(&mut self, revision: u64) {
        self.store.revision = self.store.revision.max(revision);
    }

    /// The newest revision of the node's store, or why it cannot tell.
    pub(super) fn compared(&mut self, answer: Result<Bytes, Failure>) {
        let answer = answer.map(|ok| decode_success(&any_read(), &ok));
        match answer {
            Ok(Ok(Success::Get { revision, .. })) if revision < self.store.revision => {
                self.leave_store();
                self.saw(revision);
            }
            Ok(Ok(Success::Get { .. })) => {}
            // It is cut off, so the refusals of other nodes still count.
            Ok(_) | Err(_) => self.give_up(),
        }
    }

    /// Ends what began in the store of before.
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

/// A read, whose answer bears no lower revision than was ever told of the store.
fn any_read() -> Op {
    Op::Get(Get { key: Bytes::from_static(b"?"), ..Get::default() })
}

fn other_store() -> Failure {
    let message = "the nodes have another store than the one that this watch began in: it was made \
                   anew or restored. Read the keys, and watch again";
    Failure { revision: Some(FIRST), ..Failure::new(ErrorCode::Compacted, message) }
}

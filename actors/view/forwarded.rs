//! The forwarded commands that this node answers as soon as it applies them.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use quorate_core::forward;
use quorate_protocol::types::{Entry, Moment};
use quorate_protocol::wire::client::OpResult;

use crate::messages::reply::{Answers, Connection, Outcome, Reply};

type Expected = forward::Forwarded<(Arc<Connection>, u64)>;

/// Shares a [`forward::Forwarded`] between the actors that forward and the state machine.
#[derive(Default)]
pub(crate) struct Forwarded(Mutex<Expected>);

impl Forwarded {
    /// If this node applies the command successfully, `from` may get the result under `tag`. That
    /// can be before or after the leader's answer.
    pub(crate) fn expect(&self, now: Moment, command: &Bytes, from: &Arc<Connection>, tag: u64) {
        self.lock().expect(now, command, (Arc::clone(from), tag));
    }

    /// Whether the entries that are applied now need to be looked up.
    pub(crate) fn are_expected(&self, now: Moment) -> bool {
        let mut expected = self.lock();
        expected.expire(now);
        !expected.is_empty()
    }

    /// Adds the entry's result to the answers, if it is expected.
    pub(crate) fn applied(&self, entry: &Entry, result: OpResult, answers: &mut Answers) {
        if let Some((from, tag)) = self.lock().applied(entry, &result) {
            answers.add(Reply::session(&from, tag), Outcome { index: entry.index, result });
        }
    }

    fn lock(&self) -> MutexGuard<'_, Expected> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for Forwarded {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Forwarded").finish_non_exhaustive()
    }
}

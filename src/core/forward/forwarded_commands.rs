//! Recognizes forwarded commands when they come back in the log, so that a follower can answer with
//! its [own result](super::own_results).

use std::collections::BTreeMap;
use std::sync::Weak;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use super::{Expected, REST};
use quorate_protocol::types::{Entry, Moment, Payload};
use quorate_protocol::wire::client::{OpResult, Resolved, Success};

/// The commands that this node expects in the log. `W` identifies what waits for one.
///
/// It needs no limit of its own: a command is expected only while its request waits.
#[derive(Debug)]
pub struct Forwarded<W> {
    /// By the hash of the command, and a serial number.
    expected: BTreeMap<(u64, u64), (Weak<Bytes>, W)>,
    last_number: u64,
    next_sweep: Moment,
}

impl<W> Default for Forwarded<W> {
    fn default() -> Self {
        Self { expected: BTreeMap::new(), last_number: 0, next_sweep: Moment(0) }
    }
}

impl<W> Forwarded<W> {
    /// Remembers a command that is about to be sent.
    pub fn expect(&mut self, Expected { hash, command }: Expected, waiter: W) {
        self.last_number += 1;
        self.expected.insert((hash, self.last_number), (command, waiter));
    }

    /// Calls `answer` with each waiter that this result answers.
    pub fn applied(&mut self, entry: &Entry, result: &OpResult, answer: impl FnMut(W)) {
        let Payload::Command(command) = &entry.payload else { return };
        if self.expected.is_empty() || !answers_every_attempt(result) {
            return;
        }
        let hash = xxh3_64(command);
        let is_equal =
            |expected: &Weak<Bytes>| expected.upgrade().is_some_and(|it| *it == *command);
        let equal: Vec<(u64, u64)> = (self.expected.range((hash, 0)..=(hash, u64::MAX)))
            .filter_map(|(key, (expected, _))| is_equal(expected).then_some(*key))
            .collect();
        let removed = equal.iter().filter_map(|key| self.expected.remove(key));
        removed.map(|(_, waiter)| waiter).for_each(answer);
    }

    /// Now and then, forgets the commands whose requests have ended otherwise.
    pub fn sweep(&mut self, now: Moment) {
        if now >= self.next_sweep {
            self.next_sweep = now + REST;
            self.expected.retain(|_, (command, _)| command.strong_count() > 0);
        }
    }

    /// Whether no command is expected.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.expected.is_empty()
    }
}

/// A failure may belong to an earlier attempt, while the latest attempt still succeeds. Likewise an
/// equal `resolve` may be another client's, so only the result that it finds is taken.
fn answers_every_attempt(result: &OpResult) -> bool {
    if let Ok(Success::Resolved(resolved)) = result {
        return matches!(**resolved, Resolved::Executed(_));
    }
    result.is_ok()
}

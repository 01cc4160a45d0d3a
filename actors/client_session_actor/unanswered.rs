//! Counts the requests of a connection that have started, and have no answer yet.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::messages::reply::{Connection, Reply};
use crate::shared::budget::LONG_WRITE_BYTES;

/// The most range reads that a connection may have in flight, since each can be large.
const RANGES: usize = 8;

/// The requests whose answers come from another actor or task.
#[derive(Default)]
pub(super) struct Unanswered {
    count: u64,
    /// The ids of the range reads.
    ranges: BTreeSet<u64>,
    /// The long writes by their ids, with the bytes that each is charged.
    long_writes: BTreeMap<u64, usize>,
    /// Their sum.
    charged_bytes: usize,
    /// The return address that the requests share.
    replies_to: Option<Arc<Connection>>,
}

impl Unanswered {
    pub(super) fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Whether no other request may start.
    pub(super) fn is_at_limit(&self, window: u64) -> bool {
        self.count >= window
            || self.ranges.len() >= RANGES
            || self.charged_bytes >= 2 * LONG_WRITE_BYTES
    }

    /// Counts a request, and returns the handle for its answer. `connect` is called only once.
    pub(super) fn reply(&mut self, id: u64, connect: impl FnOnce() -> Connection) -> Reply {
        self.count += 1;
        Reply::session(self.replies_to.get_or_insert_with(|| Arc::new(connect())), id)
    }

    /// Counts a request whose answer comes without a [`Reply`].
    pub(super) fn add(&mut self) {
        self.count += 1;
    }

    /// Call it for each answer that arrives.
    pub(super) fn remove(&mut self) {
        self.count -= 1;
    }

    pub(super) fn note_range(&mut self, id: u64) {
        self.ranges.insert(id);
    }

    /// Notes how much work a write is charged; 0 if it is not a long one.
    pub(super) fn note_write(&mut self, id: u64, bytes: usize) {
        if bytes > 0 {
            *self.long_writes.entry(id).or_default() += bytes;
            self.charged_bytes += bytes;
        }
    }

    /// Forgets the notes about a request, because its answer is on its way to the client.
    pub(super) fn forget(&mut self, id: u64) {
        self.ranges.remove(&id);
        self.charged_bytes -= self.long_writes.remove(&id).unwrap_or(0);
    }
}

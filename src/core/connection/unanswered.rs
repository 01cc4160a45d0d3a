//! Counts the requests of a connection that have started, and have no answer yet.

use std::collections::{BTreeMap, BTreeSet};

/// The most range reads that a connection may have in flight, since each can be large.
const RANGES: usize = 8;
/// No request starts while the unanswered writes are charged this much work.
const WORK_BYTES: usize = 32 << 20;

/// The requests whose answers come from the host.
#[derive(Default)]
pub(super) struct Unanswered {
    count: u64,
    /// The ids of the range reads.
    ranges: BTreeSet<u64>,
    /// The long writes by their ids, with the bytes that each is charged.
    long_writes: BTreeMap<u64, usize>,
    /// Their sum.
    charged_bytes: usize,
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
        self.count >= window || self.ranges.len() >= RANGES || self.charged_bytes >= WORK_BYTES
    }

    /// Call it for each request that starts.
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

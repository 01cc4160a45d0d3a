//! Counts the responses that wait for their clients. A connection has thousands of streams, so
//! the limit on connections does not bound them.

use std::cell::Cell;
use std::rc::Rc;

use crate::etcd::Api;

/// The bytes of one connection's unsent responses.
pub(super) struct Backlog {
    api: Rc<Api>,
    bytes: Cell<usize>,
}

/// Counts one response until it is dropped.
pub(super) struct Queued {
    backlog: Rc<Backlog>,
    bytes: usize,
}

impl Backlog {
    pub(super) fn new(api: &Rc<Api>) -> Rc<Self> {
        Rc::new(Self { api: Rc::clone(api), bytes: Cell::new(0) })
    }

    /// A connection may exceed its own limit for as long as the node has room.
    pub(super) fn is_full(&self) -> bool {
        let queues = &self.api.settings.queues;
        self.bytes.get() > queues.reply_bytes
            && self.api.grpc.backlog.get() as u64 > queues.arriving_bytes
    }

    /// One long range must not block the connection's other calls. `Unsent` limits such ranges.
    pub(super) fn add(self: &Rc<Self>, bytes: usize) -> Queued {
        let bytes = bytes.min(self.api.request_bytes());
        self.bytes.update(|sum| sum + bytes);
        self.api.grpc.backlog.update(|sum| sum + bytes);
        Queued { backlog: Rc::clone(self), bytes }
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.backlog.bytes.update(|sum| sum - self.bytes);
        self.backlog.api.grpc.backlog.update(|sum| sum - self.bytes);
    }
}

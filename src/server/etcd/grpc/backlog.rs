//! Counts the responses that wait for their clients. A connection has thousands of streams, so
//! the limit on connections does not bound them.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::atomic::Ordering;

use tokio::sync::Notify;

use super::progress::Progress;
use crate::etcd::Api;

/// The bytes of one connection's unsent responses.
pub(super) struct Backlog {
    api: Rc<Api>,
    bytes: Cell<usize>,
    /// When the client last read a piece of a long response.
    pub(super) progress: Progress,
    shrunk: Notify,
}

/// Counts one response until it is dropped.
pub(super) struct Queued {
    backlog: Rc<Backlog>,
    bytes: usize,
}

impl Backlog {
    pub(super) fn new(api: &Rc<Api>) -> Rc<Self> {
        Rc::new(Self {
            api: Rc::clone(api),
            bytes: Cell::new(0),
            progress: Progress::new(),
            shrunk: Notify::new(),
        })
    }

    /// Waits until the client has read enough for another call.
    pub(super) async fn room(&self) {
        while self.is_full() {
            Box::pin(self.shrunk.notified()).await;
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.bytes.get() == 0
    }

    /// Counts a message in the metrics.
    pub(super) fn count_sent(&self, bytes: usize) {
        self.api.shared.series.sent_bytes.inc_by(bytes as u64);
    }

    /// A connection may exceed its own limit for as long as the node has room.
    fn is_full(&self) -> bool {
        let queues = &self.api.settings.queues;
        self.bytes.get() > queues.reply_bytes
            && self.api.shared.grpc.backlog.load(Ordering::Relaxed) as u64 > queues.arriving_bytes
    }

    /// Counts a response, but only up to the size limit of a request: one long message must not
    /// block the connection's other calls.
    pub(super) fn add(self: &Rc<Self>, bytes: usize) -> Queued {
        let bytes = bytes.min(self.api.request_bytes());
        self.bytes.update(|sum| sum + bytes);
        self.api.shared.grpc.backlog.fetch_add(bytes, Ordering::Relaxed);
        Queued { backlog: Rc::clone(self), bytes }
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        self.backlog.bytes.update(|sum| sum - self.bytes);
        self.backlog.api.shared.grpc.backlog.fetch_sub(self.bytes, Ordering::Relaxed);
        if !self.backlog.is_full() {
            self.backlog.shrunk.notify_waiters();
        }
    }
}

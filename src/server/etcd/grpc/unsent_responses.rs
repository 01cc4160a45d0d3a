//! Decides when a connection's streams may encode more. The pieces that wait in HTTP/2's queues are one
//! charge on the connection's account, and that charge is the only count of them.
//!
//! Streams begin events and long responses in turn, and only while little waits on their connection.
//! So a client that stops reading costs the same, however many streams it has, and its events stay in
//! the history. A stream that is not read holds up no other.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use quorate_actors::budget::{Account, Charge, Purpose};
use tokio::sync::{Mutex, Notify};

use super::stream_timeouts::StreamTimeouts;
use crate::etcd::Api;

/// No events are encoded while this many bytes wait for the connection.
const EVENT_BYTES: u64 = 128 << 10;
/// The memory of a queued message, beyond its bytes.
const MESSAGE_BYTES: usize = 256;

/// The bytes of one connection's unsent responses.
pub(super) struct UnsentResponses {
    api: Rc<Api>,
    account: Arc<Account>,
    unsent: Charge,
    /// The part of `unsent` that only waits for single streams whose client does not read them. It
    /// must not hold up the connection's other streams.
    stalled_bytes: Cell<u64>,
    /// Whether all that HTTP/2's windows allow has been sent.
    is_flushed: Cell<bool>,
    flushed: Notify,
    /// The streams that wait to encode events. The first one holds the lock.
    pub(super) wait_queue: Mutex<()>,
    /// When the client last read a piece of a long response.
    pub(super) progress: StreamTimeouts,
}

/// Counts one piece until it is dropped.
pub(super) struct Queued {
    backlog: Rc<UnsentResponses>,
    bytes: usize,
}

impl UnsentResponses {
    pub(super) fn new(api: &Rc<Api>, account: &Arc<Account>) -> Rc<Self> {
        Rc::new(Self {
            api: Rc::clone(api),
            account: Arc::clone(account),
            unsent: account.charge(Purpose::Replies, 0),
            stalled_bytes: Cell::new(0),
            is_flushed: Cell::new(true),
            flushed: Notify::new(),
            wait_queue: Mutex::new(()),
            progress: StreamTimeouts::new(),
        })
    }

    /// Waits until the client has read enough for another call.
    pub(super) async fn room(&self) {
        self.account.room().await;
    }

    /// How long a client may read nothing of a response.
    pub(super) fn client_timeout(&self) -> Duration {
        self.api.settings.queues.client_timeout
    }

    pub(super) fn is_empty(&self) -> bool {
        self.unsent.bytes() == 0
    }

    pub(super) fn has_room_for_events(&self) -> bool {
        self.unsent.bytes() < self.stalled_bytes.get() + EVENT_BYTES
    }

    /// Notes that all which waits now belongs to streams that are not read.
    pub(super) fn note_stalled(&self) {
        self.stalled_bytes.set(self.unsent.bytes());
    }

    /// Notes whether the socket has taken all that could be sent.
    pub(super) fn set_flushed(&self, is_flushed: bool) {
        if !self.is_flushed.replace(is_flushed) && is_flushed {
            self.flushed.notify_waiters();
        }
    }

    pub(super) fn is_flushed(&self) -> bool {
        self.is_flushed.get()
    }

    /// Waits until the socket has taken all that can be sent.
    pub(super) async fn flushed(&self) {
        while !self.is_flushed() {
            self.flushed.notified().await;
        }
    }

    /// Whether a stream may be waiting in [`Self::flushed`].
    pub(super) fn awaits_flush(&self) -> bool {
        !self.is_flushed() && self.wait_queue.try_lock().is_err()
    }

    /// Counts a message in the metrics.
    pub(super) fn count_sent(&self, bytes: usize) {
        self.api.shared.series.sent.add(bytes);
    }

    /// Counts a piece.
    pub(super) fn add(self: &Rc<Self>, bytes: usize) -> Queued {
        let bytes = bytes + MESSAGE_BYTES;
        self.unsent.add(bytes);
        Queued { backlog: Rc::clone(self), bytes }
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        let UnsentResponses { unsent, stalled_bytes, .. } = &*self.backlog;
        unsent.remove(self.bytes);
        stalled_bytes.update(|stalled| stalled.min(unsent.bytes()));
    }
}

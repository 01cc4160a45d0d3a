//! Bounds the requests of one connection that have arrived, and are not read yet.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;

use quorate_actors::budget::{Account, Charge, Purpose};
use quorate_etcd::Error;
use tokio::sync::Semaphore;

use super::stream_timeouts::StreamTimeouts;
use crate::etcd::Api;

/// How many requests without a token a connection may be sending at a time.
const OPEN_REQUESTS: usize = 16;
/// The most unread request bytes of a stream, and of a connection's running calls.
pub(super) const STREAM_WINDOW: u32 = 256 << 10;
const CONNECTION_WINDOW: u32 = 2 << 20;
/// The memory of a call that waits, without its request. Shorter requests are not counted.
pub(super) const CALL_BYTES: usize = 4 << 10;

/// What the requests of one connection share.
pub(super) struct Intake {
    pub(super) api: Rc<Api>,
    pub(super) account: Arc<Account>,
    pub(super) progress: StreamTimeouts,
    /// How many requests are [`Unread`].
    unread: Cell<u32>,
    /// Bounds the partly read requests that have no slot.
    pub(super) open_requests: Semaphore,
}

/// A request that must wait before it is read. Its bytes must not use up the flow-control window
/// that the running calls need, so the connection's window is larger meanwhile.
pub(super) struct Unread<'a> {
    intake: &'a Intake,
    _memory: Charge,
}

impl Intake {
    pub(super) fn new(api: &Rc<Api>, account: Arc<Account>) -> Rc<Self> {
        Rc::new(Self {
            account,
            api: Rc::clone(api),
            progress: StreamTimeouts::new(),
            unread: Cell::new(0),
            open_requests: Semaphore::new(OPEN_REQUESTS),
        })
    }

    /// The window that the connection needs now.
    pub(super) fn window(&self) -> u32 {
        let most = u32::MAX / 2;
        self.unread.get().saturating_mul(STREAM_WINDOW).saturating_add(CONNECTION_WINDOW).min(most)
    }

    /// Counts a request of up to `length` bytes as unread. Fails if this connection has too many such
    /// requests, or holds more than the node has room left for.
    pub(super) fn leave_unread(&self, length: usize) -> Result<Unread<'_>, Error> {
        // Each of them widens the connection's window, whatever its length.
        let most = (self.api.settings.queues.arriving_bytes / u64::from(STREAM_WINDOW)).max(512);
        let own = u64::from(self.unread.get());
        if own >= most || own > 0 && !self.account.has_room_for(Purpose::Requests) {
            return Err(self.api.gateway.budgets.requests.refusal().into());
        }
        self.unread.update(|unread| unread + 1);
        let bytes = length.min(STREAM_WINDOW as usize) + CALL_BYTES;
        Ok(Unread { intake: self, _memory: self.account.charge(Purpose::Requests, bytes as u64) })
    }
}

impl Drop for Unread<'_> {
    fn drop(&mut self) {
        self.intake.unread.update(|unread| unread - 1);
    }
}

//! Keeps the requests whose lists find no room, while the connection's other requests go on.
//!
//! Other connections may hold that room for long. If this one were not read meanwhile, its leases and
//! its session would expire. Only what must follow a waiting request waits with it: later writes and
//! `resolve` follow a write, and `bye` follows everything.

use std::collections::VecDeque;

use quorate_protocol::wire::client::{Op, Request};

use super::Host;

/// While a request waits, its connection is read only until its requests take this much memory.
const REQUEST_BYTES: u64 = 2 << 20;

/// The requests of a connection that have been decoded, and not started.
pub(super) struct Waiting<K> {
    /// The writes in the order of their ids, and whatever must follow them.
    ordered: VecDeque<Waiter<K>>,
    reads: VecDeque<Waiter<K>>,
}

/// A request that waits.
pub(super) struct Waiter<K> {
    pub(super) request: Request,
    is_write: bool,
    /// The expected size of its list.
    bytes: usize,
    _kept: K,
}

impl<K> Default for Waiting<K> {
    fn default() -> Self {
        Self { ordered: VecDeque::new(), reads: VecDeque::new() }
    }
}

impl<K> Waiting<K> {
    fn len(&self) -> usize {
        self.ordered.len() + self.reads.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn clear(&mut self) {
        *self = Self::default();
    }

    /// Whether a new request must let one that waits go first.
    pub(super) fn holds_up(&self, id: u64, op: &Op, is_write: bool) -> bool {
        (is_ordered(op, is_write) && self.place(id, is_write) > 0) || self.holds_up_bye(op)
    }

    fn holds_up_bye(&self, op: &Op) -> bool {
        matches!(op, Op::Bye) && !self.reads.is_empty()
    }

    /// A write that is resent goes before those with higher ids, which must not take effect first.
    fn place(&self, id: u64, is_write: bool) -> usize {
        let is_later = |other: &Waiter<K>| is_write && other.is_write && other.request.id > id;
        self.ordered.iter().position(is_later).unwrap_or(self.ordered.len())
    }

    /// Keeps a request until those before it have started, and a list of `bytes` fits.
    pub(super) fn add(
        &mut self,
        host: &mut impl Host<Kept = K>,
        request: Request,
        is_write: bool,
        bytes: usize,
    ) {
        let kept = host.keep(size_of::<Waiter<K>>() + steps_bytes(&request.op));
        let waiter = Waiter { request, is_write, bytes, _kept: kept };
        if is_ordered(&waiter.request.op, is_write) {
            let place = self.place(waiter.request.id, is_write);
            self.ordered.insert(place, waiter);
        } else {
            self.reads.push_back(waiter);
        }
    }

    /// Returns a request to the front of its queue, because its list has grown to `bytes`.
    pub(super) fn put_back(&mut self, waiter: Waiter<K>, bytes: usize) {
        if is_ordered(&waiter.request.op, waiter.is_write) {
            self.ordered.push_front(Waiter { bytes, ..waiter });
        } else {
            self.reads.push_front(Waiter { bytes, ..waiter });
        }
    }

    /// Whether the waiting requests are at their limit. The socket is not read then.
    pub(super) fn is_at_limit(&self, host: &impl Host, unanswered: u64) -> bool {
        !self.is_empty()
            && (unanswered + self.len() as u64 >= host.window()
                || host.request_bytes() >= REQUEST_BYTES)
    }

    /// Removes a request that may start now, if there is one.
    pub(super) fn pop(&mut self, host: &impl Host) -> Option<Waiter<K>> {
        let is_ready = |it: &Waiter<K>| fits(host, it.bytes) && !self.holds_up_bye(&it.request.op);
        if self.ordered.front().is_some_and(is_ready) {
            self.ordered.pop_front()
        } else if self.reads.front().is_some_and(is_ready) {
            self.reads.pop_front()
        } else {
            None
        }
    }
}

/// Whether a list of this size may be built now.
pub(super) fn fits(host: &impl Host, bytes: usize) -> bool {
    bytes == 0 || host.has_room_for_list(bytes)
}

fn is_ordered(op: &Op, is_write: bool) -> bool {
    is_write || matches!(op, Op::Resolve { .. } | Op::Bye)
}

/// The memory of a transaction's decoded steps, which can be many times their size in the frame.
fn steps_bytes(op: &Op) -> usize {
    let Op::Transaction(it) = op else { return 0 };
    let steps = it.success.iter().chain(&it.failure);
    size_of_val(&it.compare[..]) + steps.map(|op| size_of::<Op>() + steps_bytes(op)).sum::<usize>()
}

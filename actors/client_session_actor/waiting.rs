//! Keeps the requests whose lists find no room, while the connection's other requests go on.
//!
//! Other connections may hold that room for long. If this one were not read meanwhile, its leases and
//! its session would expire. Only what must follow a waiting request waits with it: later writes and
//! `resolve` follow a write, and `bye` follows everything.

use std::collections::VecDeque;
use std::rc::Rc;

use actix::prelude::*;
use quorate_protocol::types::SessionId;
use quorate_protocol::wire::client::{Op, Request};
use quorate_state::kv::WriteOp;

use super::{ClientSessionActor, Phase};
use crate::gateway::Batch;
use crate::messages::Drain;
use crate::shared::budget::{Account, Charge, Purpose, ROOM_INTERVAL};

/// While a request waits, its connection is read only until its requests take this much memory.
const REQUEST_BYTES: u64 = 2 << 20;

/// The requests of a connection that have been decoded, and not started.
#[derive(Default)]
pub(super) struct Waiting {
    /// The writes in the order of their ids, and whatever must follow them.
    ordered: VecDeque<Waiter>,
    reads: VecDeque<Waiter>,
    has_timer: bool,
}

struct Waiter {
    request: Request,
    is_write: bool,
    /// The expected size of its list.
    bytes: usize,
    /// The frames that its keys and values point into, and its own memory.
    _charges: (Rc<Charge>, Charge),
}

impl Waiting {
    fn len(&self) -> usize {
        self.ordered.len() + self.reads.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub(super) fn clear(&mut self) {
        self.ordered = VecDeque::new();
        self.reads = VecDeque::new();
    }

    /// Whether a new request must let one that waits go first.
    fn holds_up(&self, id: u64, op: &Op, is_write: bool) -> bool {
        (is_ordered(op, is_write) && self.place(id, is_write) > 0) || self.holds_up_bye(op)
    }

    fn holds_up_bye(&self, op: &Op) -> bool {
        matches!(op, Op::Bye) && !self.reads.is_empty()
    }

    /// A write that is resent goes before those with higher ids, which must not take effect first.
    fn place(&self, id: u64, is_write: bool) -> usize {
        let is_later = |other: &Waiter| is_write && other.is_write && other.request.id > id;
        self.ordered.iter().position(is_later).unwrap_or(self.ordered.len())
    }

    /// Removes a request that may start now, if there is one.
    fn pop(&mut self, fits: impl Fn(usize) -> bool) -> Option<Waiter> {
        let is_ready = |it: &Waiter| fits(it.bytes) && !self.holds_up_bye(&it.request.op);
        if self.ordered.front().is_some_and(is_ready) {
            self.ordered.pop_front()
        } else if self.reads.front().is_some_and(is_ready) {
            self.reads.pop_front()
        } else {
            None
        }
    }
}

impl ClientSessionActor {
    /// Starts a request of an open session, or lets it wait.
    pub(super) fn take(
        &mut self,
        session: Option<SessionId>,
        request: Request,
        batch: &mut Batch<'_>,
        ctx: &mut Context<Self>,
    ) {
        let Request { id, ref op, .. } = request;
        if self.is_answered_at_once(id, op, ctx) {
            return;
        }
        let write = WriteOp::from_op(op);
        let bytes = self.expected_of(op, write.as_ref());
        if self.waiting.holds_up(id, op, write.is_some()) || !fits(&self.account, bytes) {
            return self.set_aside(request, write.is_some(), bytes);
        }
        self.expect(id, bytes);
        self.start(session, request, write, batch, ctx);
    }

    /// Answers a request here if the node has no store, or if the token is invalid by now.
    fn is_answered_at_once(&mut self, id: u64, op: &Op, ctx: &mut Context<Self>) -> bool {
        if !self.gateway.node_status.shared.has_store()
            && let Some(result) = self.without_store(id, op)
        {
            self.answer(id, result, ctx);
            return true;
        }
        // Tokens may have changed since the previous request.
        let Some(failure) = self.token_refusal() else { return false };
        self.answer(id, Err(failure), ctx);
        true
    }

    /// Keeps a request until those before it have started, and a list of `bytes` fits.
    fn set_aside(&mut self, request: Request, is_write: bool, bytes: usize) {
        let own = size_of::<Waiter>() + steps_bytes(&request.op);
        let own = self.account.charge(Purpose::Requests, own as u64);
        let waiter =
            Waiter { request, is_write, bytes, _charges: (Rc::clone(&self.undecoded), own) };
        if is_ordered(&waiter.request.op, is_write) {
            let place = self.waiting.place(waiter.request.id, is_write);
            self.waiting.ordered.insert(place, waiter);
        } else {
            self.waiting.reads.push_back(waiter);
        }
    }

    /// Whether the waiting requests are at their limit. The socket is not read then.
    pub(super) fn has_too_many_waiting(&self) -> bool {
        !self.waiting.is_empty()
            && (self.unanswered + self.waiting.len() as u64 >= self.gateway.limits.window
                || self.account.bytes(Purpose::Requests) >= REQUEST_BYTES)
    }

    /// Ends the charge for the decoded frames, or leaves it to the requests that wait.
    pub(super) fn release_frames(&mut self) {
        if Rc::strong_count(&self.undecoded) == 1 {
            self.undecoded.set(0);
        } else {
            self.undecoded = Rc::new(self.account.charge(Purpose::Requests, 0));
        }
    }

    /// Starts the waiting requests that fit now.
    pub(super) fn resume(&mut self, batch: &mut Batch<'_>, ctx: &mut Context<Self>) {
        while !self.waiting.is_empty()
            && !self.is_busy()
            && let Phase::Open(session) = self.phase
            && let Some(waiter) = self.waiting.pop(|bytes| fits(&self.account, bytes))
        {
            let Request { id, ref op, .. } = waiter.request;
            if self.is_answered_at_once(id, op, ctx) {
                continue;
            }
            // The list may have grown during the wait.
            let write = WriteOp::from_op(op);
            let bytes = self.expected_of(op, write.as_ref());
            if fits(&self.account, bytes) {
                self.expect(id, bytes);
                self.start(session, waiter.request, write, batch, ctx);
                batch.timed = None;
            } else if is_ordered(op, waiter.is_write) {
                self.waiting.ordered.push_front(Waiter { bytes, ..waiter });
            } else {
                self.waiting.reads.push_front(Waiter { bytes, ..waiter });
            }
        }
        if self.waiting.is_empty() {
            // An idle connection keeps no memory for the queues.
            self.waiting.clear();
        }
    }

    /// Looks again soon if a request waits, because the room may come from other connections.
    pub(super) fn await_room(&mut self, ctx: &mut Context<Self>) {
        if !self.waiting.is_empty() && !std::mem::replace(&mut self.waiting.has_timer, true) {
            ctx.run_later(ROOM_INTERVAL, |session, ctx| {
                session.waiting.has_timer = false;
                ctx.notify(Drain);
            });
        }
    }
}

fn fits(account: &Account, bytes: usize) -> bool {
    bytes == 0 || account.has_room_for_list(bytes as u64)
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

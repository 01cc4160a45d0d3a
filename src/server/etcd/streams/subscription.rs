//! A stream's connection to the node's watches.

use std::rc::Rc;

use quorate_actors::gateway::Watches;
use quorate_actors::messages::{Attention, Noticed};
use quorate_core::watch::{Notice, StreamNotice, StreamOp};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::etcd::{Api, Call};

/// The websocket sessions have the connection numbers below this one.
const FIRST_CONNECTION: u64 = 1_000_000_000_000;

/// Its watches end when it is dropped.
pub(crate) struct Subscription {
    api: Rc<Api>,
    pub(super) watches: Watches,
    sender: UnboundedSender<Noticed>,
    receiver: UnboundedReceiver<Noticed>,
    /// The number and size of the events that `next` has returned last.
    events: usize,
    bytes: usize,
}

impl Subscription {
    pub(crate) fn new(call: &Call) -> Self {
        let api = &call.api;
        let count = &api.streams.subscriptions;
        let connection = FIRST_CONNECTION + count.replace(count.get() + 1);
        let (sender, receiver) = unbounded_channel();
        Self {
            api: Rc::clone(api),
            watches: call.client.watches(connection),
            sender,
            receiver,
            events: 0,
            bytes: 0,
        }
    }

    /// Sends a request. The caller has checked the rights.
    pub(crate) fn ask(&self, op: StreamOp) {
        let seen = self.api.newest_revision.get();
        self.watches.ask(Attention::Streamed { op, seen, to: self.sender.clone() });
    }

    /// Waits for notices. This call declares the earlier ones as sent, so the node pauses the
    /// watches of a stream that does not make it.
    pub(crate) async fn next(&mut self) -> Vec<(u64, Notice)> {
        self.watches.sent(std::mem::take(&mut self.events), std::mem::take(&mut self.bytes));
        let Noticed(notices) = self.receiver.recv().await.expect("this holds a sender");
        for bytes in notices.iter().filter_map(|(_, notice)| queued_bytes(notice)) {
            self.events += 1;
            self.bytes += bytes;
        }
        notices
    }
}

/// The size of a notice that counts as a queued event.
fn queued_bytes(notice: &Notice) -> Option<usize> {
    match notice {
        Notice::Stream(StreamNotice::Live(events) | StreamNotice::Replayed(events)) => {
            Some(events.bytes)
        }
        Notice::Stream(StreamNotice::Progress(_)) => Some(0),
        _ => None,
    }
}

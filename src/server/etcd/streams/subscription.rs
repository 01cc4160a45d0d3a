//! A stream's connection to the node's watches.

use quorate_actors::gateway::Watches;
use quorate_actors::messages::{Noticed, WatchEnd};
use quorate_state::watch::{Notice, StreamNotice, StreamOp};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::etcd::Call;

/// Its watches end when it is dropped.
pub(crate) struct Subscription {
    pub(super) watches: Watches,
    receiver: UnboundedReceiver<Noticed>,
    /// The number and size of the events that `next` has returned last.
    events: usize,
    bytes: usize,
    /// Whether the notices that `next` returned last included a request for a report.
    is_asked: bool,
}

impl Subscription {
    pub(crate) fn new(call: &Call) -> Self {
        let (watches, receiver) = call.client.stream();
        Self { watches, receiver, events: 0, bytes: 0, is_asked: false }
    }

    /// Sends a request. The caller has checked the rights.
    pub(crate) fn ask(&self, op: StreamOp) {
        self.watches.ask_for_stream(op, WatchEnd::Cancelled);
    }

    /// Waits for notices. Each call reports the earlier notices as sent, so the node pauses the
    /// watches of a stream that stops calling this.
    pub(crate) async fn next(&mut self) -> Vec<(u64, Notice)> {
        self.watches.sent(std::mem::take(&mut self.events), std::mem::take(&mut self.bytes));
        if std::mem::take(&mut self.is_asked) {
            self.watches.report();
        }
        let Noticed(notices) = self.receiver.recv().await.expect("the watches hold a sender");
        self.watches.recount();
        self.is_asked = notices.iter().any(|(_, notice)| matches!(notice, Notice::Report));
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

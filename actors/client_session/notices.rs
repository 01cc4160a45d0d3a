//! Sends the events of a connection's watches to its socket.
//!
//! Events are sent only while little else waits for the socket, so a slow client still gets its
//! replies. [`quorate_core::watch`] counts the unsent events, and skips a connection that has too
//! many.

use std::collections::VecDeque;

use actix::prelude::*;
use bytes::BytesMut;
use quorate_core::watch::{Bounds, Notice};
use quorate_core::wire::client::{WatchOp, encode_answer, encode_reply, encode_watch_answer};

use super::socket::Outgoing;
use super::{ClientSessionActor, MESSAGE_BYTES};
use crate::messages::{Attention, Noticed, Watching};

/// Events are sent while fewer than this many bytes wait for the socket.
const UNSENT_BYTES: usize = 4 * MESSAGE_BYTES;

/// The queue of notices, and counts of the sent events not yet reported to the watches.
#[derive(Default)]
pub(super) struct Notices {
    queue: VecDeque<(u64, Notice)>,
    events: usize,
    bytes: usize,
    /// Whether this connection has ever asked for a watch.
    pub(super) used: bool,
    /// Whether the connection is closing because its watches may exceed its rights.
    pub(super) drops_events: bool,
}

impl Notices {
    /// Reports the sent events once they reach a quarter of the limit. A report for every event
    /// would cost as much as the event.
    fn taken(&mut self, bounds: &Bounds) -> Option<Attention> {
        let is_due = self.events >= bounds.lag_events / 4 || self.bytes >= bounds.lag_bytes / 4;
        let events = self.events;
        let bytes = self.bytes;
        (is_due && events > 0).then(|| {
            self.events = 0;
            self.bytes = 0;
            Attention::Taken { events, bytes }
        })
    }
}

impl ClientSessionActor {
    /// Forwards a watch request. Its answer arrives in order with the watch events.
    pub(crate) fn watch(&mut self, id: u64, op: WatchOp, ctx: &mut Context<Self>) {
        self.unanswered += 1;
        self.notices.used = true;
        self.attend(Attention::Asked { id, op, to: ctx.address().recipient() });
    }

    pub(super) fn attend(&self, what: Attention) {
        self.shared.state_machine.do_send(Watching { connection: self.connection, what });
    }

    /// Packs notices into messages until too many bytes wait for the socket.
    pub(super) fn flush_notices(&mut self) {
        while self.unsent < UNSENT_BYTES && !self.notices.queue.is_empty() {
            let mut message = BytesMut::with_capacity(self.usual);
            while message.len() < MESSAGE_BYTES
                && let Some((id, notice)) = self.notices.queue.pop_front()
            {
                match notice {
                    Notice::Event(event) => {
                        encode_reply(&mut message, id, &event);
                        self.notices.events += 1;
                        self.notices.bytes += event.len();
                    }
                    Notice::Answer(result) => {
                        self.unanswered -= 1;
                        self.timers.advance(self.shared.view.clock.now());
                        self.timers.finish(id, result.as_ref().err().map(|failure| failure.code));
                        if let Err(failure) = &result {
                            self.shared.metrics.failed(failure.code.as_str());
                        }
                        let store = self.shared.view.store();
                        encode_watch_answer(&mut message, id, &result, store);
                    }
                    Notice::End(failure) => encode_answer(&mut message, id, &Err(failure)),
                    Notice::Stream(_) => {}
                }
            }
            self.unsent += message.len();
            self.usual = message.len();
            drop(self.outgoing.send(Outgoing::Replies(message.freeze())));
        }
        if let Some(taken) = self.notices.taken(&self.shared.watches) {
            self.attend(taken);
        }
    }
}

impl Handler<Noticed> for ClientSessionActor {
    type Result = ();
    fn handle(&mut self, Noticed(notices): Noticed, ctx: &mut Self::Context) {
        if self.token_refusal().is_some() {
            self.notices.queue.clear();
            return self.take_requests(ctx);
        }
        self.notices.queue.extend(notices);
        if self.notices.drops_events {
            self.notices.queue.retain(|(_, notice)| !matches!(notice, Notice::Event(_)));
            self.take_requests(ctx);
        }
        self.drain_soon(ctx);
    }
}

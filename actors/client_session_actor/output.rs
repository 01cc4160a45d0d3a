//! Packs a connection's answers and watch events into messages for its socket.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quorate_core::tunnel::Keepalives;
use quorate_protocol::wire::client::{
    OpResult, encode_answer, encode_notice, encode_reply, encode_watch_answer,
};
use quorate_state::watch::Notice;
use tokio::sync::mpsc::UnboundedSender;

use super::socket::Outgoing;
use crate::budget::{Account, Charge, Purpose};
use crate::gateway::answer::{ChargedAnswer, native};
use crate::gateway::{Client, Gateway, Watches};

/// Replies are handed to the socket in messages of about this size. A longer reply is a message of
/// its own, which is encoded as the socket takes it.
const MESSAGE_BYTES: usize = 64 << 10;
/// No message is made while this many bytes wait for the socket.
pub(super) const AHEAD_BYTES: usize = 2 * MESSAGE_BYTES;

/// An answer that is not in a message yet.
enum Waiting {
    /// A result, and its memory.
    Short(OpResult, usize),
    Long(Box<ChargedAnswer>),
}

/// What waits to be sent. Add to its queues, call both `flush` methods, and report what the socket
/// has taken to [`Self::written`].
pub(super) struct Output {
    answers: VecDeque<(u64, Waiting)>,
    /// The memory of the short answers. It is charged once for each flush, which follows each batch.
    short_bytes: usize,
    short: Charge,
    notices: VecDeque<(u64, Notice)>,
    keepalives: Keepalives,
    socket: UnboundedSender<Outgoing>,
    account: Arc<Account>,
    /// Bytes handed to the socket's task and not yet written.
    unsent: usize,
    /// The length of the last message, used to size the next buffer.
    usual: usize,
}

impl Output {
    pub(super) fn new(socket: UnboundedSender<Outgoing>, account: &Arc<Account>) -> Self {
        Self {
            answers: VecDeque::new(),
            short_bytes: 0,
            short: account.charge(Purpose::Replies, 0),
            notices: VecDeque::new(),
            keepalives: Keepalives::default(),
            socket,
            account: Arc::clone(account),
            unsent: 0,
            usual: 0,
        }
    }

    /// `held` is dropped when the answer has been encoded.
    pub(super) fn add_answer(
        &mut self,
        client: &Client,
        id: u64,
        result: OpResult,
        held: Option<Box<dyn Send>>,
    ) {
        let waiting = match native::short_bytes(&result) {
            Some(bytes) => {
                self.short_bytes += bytes;
                Waiting::Short(result, bytes)
            }
            None => {
                Waiting::Long(Box::new(client.answer(native::answer(id, result)).holding(held)))
            }
        };
        self.answers.push_back((id, waiting));
    }

    /// How many answers are not in a message yet.
    pub(super) fn answers(&self) -> usize {
        self.answers.len()
    }

    pub(super) fn add_notices(&mut self, notices: Vec<(u64, Notice)>) {
        self.notices.extend(notices);
    }

    /// Answers stay, because the connection closes only when all its requests are answered.
    pub(super) fn drop_events(&mut self) {
        self.notices.retain(|(_, notice)| !matches!(notice, Notice::Event(_) | Notice::Wait(_)));
    }

    /// A part of a long request has arrived, so the connection is not stalled.
    pub(super) fn part_arrived(&mut self) {
        self.keepalives.arrived();
    }

    /// Counts one check of a client that waits, and returns whether it needs a keepalive now.
    pub(super) fn check_keepalives(
        &mut self,
        tunnel_bytes: Option<usize>,
        write_delay: Duration,
    ) -> bool {
        self.keepalives.is_due(tunnel_bytes, write_delay) && self.unsent == 0
    }

    /// Whether the client has waited so long for a hanging state that it should go elsewhere.
    pub(super) fn should_disconnect(&self, state_hangs: bool) -> bool {
        self.keepalives.should_disconnect(state_hangs)
    }

    pub(super) fn written(&mut self, bytes: usize) {
        self.unsent -= bytes;
    }

    /// Sends answers until `most` bytes wait for the socket. `sent` gets the id of each, and whether
    /// it is a success.
    pub(super) fn flush_answers(
        &mut self,
        most: usize,
        has_session: bool,
        gateway: &Gateway,
        mut sent: impl FnMut(u64, bool),
    ) {
        while !self.answers.is_empty() && self.unsent < most {
            let mut message = BytesMut::with_capacity(self.usual.min(512 * self.answers.len()));
            let mut long = None;
            while message.len() < MESSAGE_BYTES
                && long.is_none()
                && let Some((id, waiting)) = self.answers.pop_front()
            {
                sent(id, !matches!(waiting, Waiting::Short(Err(_), _)));
                match waiting {
                    Waiting::Short(result, bytes) => {
                        self.short_bytes -= bytes;
                        let result = result
                            .map_err(|it| if has_session { it } else { it.without_session() });
                        encode_short(&mut message, id, &result, gateway);
                    }
                    Waiting::Long(answer) => long = join(&mut message, *answer),
                }
            }
            self.keepalives.answered();
            self.send_replies(message, long);
        }
        self.short.set(self.short_bytes as u64);
    }

    /// Sends notices while little else waits, and calls `answered` for each answer among them.
    pub(super) fn flush_notices(
        &mut self,
        client: &Client,
        watches: &mut Watches,
        mut answered: impl FnMut(u64, &OpResult),
    ) {
        let gateway = &client.gateway;
        while !self.notices.is_empty() && self.unsent < AHEAD_BYTES {
            let mut message = BytesMut::with_capacity(self.usual);
            let mut long = None;
            while message.len() < MESSAGE_BYTES
                && long.is_none()
                && let Some((id, notice)) = self.notices.pop_front()
            {
                match notice {
                    Notice::Event(event) => {
                        watches.sent(1, event.len());
                        if event.len() > MESSAGE_BYTES {
                            long = Some(client.answer(native::event(id, &event)));
                        } else {
                            encode_reply(&mut message, id, &event);
                        }
                    }
                    Notice::Answer(result) => {
                        answered(id, &result);
                        encode_watch_answer(&mut message, id, &result, gateway.store());
                    }
                    Notice::Wait(state) => encode_notice(&mut message, id, state),
                    Notice::End(failure) => {
                        encode_short(&mut message, id, &Err(failure), gateway);
                    }
                    Notice::Report => watches.report(),
                    Notice::Stream(_) => {}
                }
            }
            self.send_replies(message, long);
        }
    }

    /// Sends a message unless it is empty, and then a long reply.
    fn send_replies(&mut self, message: BytesMut, long: Option<ChargedAnswer>) {
        if !message.is_empty() {
            self.usual = message.len();
            self.send_message(ChargedAnswer::encoded(&self.account, message.freeze()));
        }
        if let Some(long) = long {
            self.send_message(long);
        }
    }

    fn send_message(&mut self, message: ChargedAnswer) {
        self.unsent += message.length();
        self.send(Outgoing::Replies(message));
    }

    /// Sends a keepalive, which is an empty message.
    pub(super) fn send_sign(&self) {
        self.send(Outgoing::Replies(ChargedAnswer::encoded(&self.account, Bytes::new())));
    }

    pub(super) fn close(&self, code: Option<u16>, reason: &str) {
        // A close frame's reason has at most 123 bytes (RFC 6455 §5.5).
        let reason = reason[..reason.floor_char_boundary(123)].to_owned();
        self.send(Outgoing::Close(code, reason));
    }

    pub(super) fn send(&self, outgoing: Outgoing) {
        drop(self.socket.send(outgoing));
    }
}

/// Adds an answer to a message, or returns it if it is too long for that.
fn join(message: &mut BytesMut, answer: ChargedAnswer) -> Option<ChargedAnswer> {
    if answer.length() > MESSAGE_BYTES {
        return Some(answer);
    }
    answer.write_to(message);
    None
}

#[expect(clippy::disallowed_methods, reason = "the result is short")]
fn encode_short(message: &mut BytesMut, id: u64, result: &OpResult, gateway: &Gateway) {
    match id {
        0 => gateway.encode_hello_answer(message, result),
        _ => encode_answer(message, id, result),
    }
}

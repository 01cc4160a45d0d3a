//! Packs a connection's answers and watch events into messages for its socket.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_core::tunnel::SignsOfLife;
use quorate_protocol::wire::client::{
    OpResult, Success, encode_answer, encode_hello_answer, encode_reply, encode_watch_answer,
};
use quorate_state::watch::Notice;
use tokio::sync::mpsc::UnboundedSender;

use super::socket::Outgoing;
use crate::gateway::{Gateway, Watches};
use crate::shared::budget::{Account, Charge, Purpose};
use crate::shared::node_status::NodeStatus;

/// Replies are handed to the socket in messages of about this size.
const MESSAGE_BYTES: usize = 64 << 10;
/// Events are sent while fewer than this many bytes wait for the socket, so a slow client still gets
/// its answers.
const EVENT_BYTES: usize = 4 * MESSAGE_BYTES;

/// How many short answers may wait while the node has many unsent replies.
const FEW_ANSWERS: usize = 8;

/// What waits to be sent. Add to its queues, call both `flush` methods, and report what the socket
/// has taken to [`Self::written`].
pub(super) struct Output {
    pub(super) answers: VecDeque<(u64, OpResult)>,
    /// The memory of the ranges among them, which have copies of their keys.
    pages: Charge,
    pub(super) notices: VecDeque<(u64, Notice)>,
    pub(super) signs: SignsOfLife,
    socket: UnboundedSender<Outgoing>,
    gateway: Arc<Gateway>,
    /// Bytes handed to the socket's task and not yet written.
    unsent: Charge,
    /// The length of the last message, used to size the next buffer.
    usual: usize,
}

impl Output {
    pub(super) fn new(
        socket: UnboundedSender<Outgoing>,
        gateway: Arc<Gateway>,
        account: &Arc<Account>,
    ) -> Self {
        let answers = VecDeque::new();
        let notices = VecDeque::new();
        let signs = SignsOfLife::default();
        Self {
            answers,
            notices,
            signs,
            socket,
            gateway,
            pages: account.charge(Purpose::Lists, 0),
            unsent: account.charge(Purpose::Replies, 0),
            usual: 0,
        }
    }

    pub(super) fn add_answer(&mut self, id: u64, result: OpResult) {
        self.pages.add(page_bytes(&result));
        self.answers.push_back((id, result));
    }

    pub(super) fn unsent(&self) -> usize {
        usize::try_from(self.unsent.bytes()).unwrap_or(usize::MAX)
    }

    pub(super) fn written(&mut self, bytes: usize) {
        self.unsent.remove(bytes);
    }

    /// Whether fewer than `most` bytes wait. While many wait on the whole node, each socket gets one
    /// message at a time.
    fn has_room(&self, most: usize) -> bool {
        self.unsent() == 0 || (self.unsent() < most && !self.gateway.has_many_unsent_replies())
    }

    /// Whether enough answers wait because of the replies of all sockets together.
    pub(super) fn is_held_back(&self) -> bool {
        let has_enough = self.answers.len() >= FEW_ANSWERS || self.pages.bytes() > 0;
        has_enough && !self.has_room(usize::MAX)
    }

    /// Sends answers until `most` bytes wait for the socket, and calls `sent` for each.
    pub(super) fn flush_answers(
        &mut self,
        most: usize,
        has_session: bool,
        node_status: &NodeStatus,
        mut sent: impl FnMut(u64, &OpResult),
    ) {
        while !self.answers.is_empty() && self.has_room(most) {
            let mut message = BytesMut::with_capacity(self.usual.min(512 * self.answers.len()));
            while message.len() < MESSAGE_BYTES
                && let Some((id, result)) = self.answers.pop_front()
            {
                self.pages.remove(page_bytes(&result));
                let result =
                    result.map_err(|it| if has_session { it } else { it.without_session() });
                if id == 0 {
                    let members: Vec<_> =
                        node_status.members().into_iter().map(|it| it.client).collect();
                    encode_hello_answer(
                        &mut message,
                        &result,
                        node_status.cluster(),
                        node_status.store(),
                        &members,
                    );
                } else {
                    encode_answer(&mut message, id, &result);
                }
                sent(id, &result);
            }
            self.signs.answered();
            self.send_replies(message);
        }
    }

    /// Sends notices while little else waits, and calls `answered` for each answer among them.
    pub(super) fn flush_notices(
        &mut self,
        node_status: &NodeStatus,
        watches: &mut Watches,
        mut answered: impl FnMut(u64, &OpResult),
    ) {
        while !self.notices.is_empty() && self.has_room(EVENT_BYTES) {
            let mut message = BytesMut::with_capacity(self.usual);
            while message.len() < MESSAGE_BYTES
                && let Some((id, notice)) = self.notices.pop_front()
            {
                match notice {
                    Notice::Event(event) => {
                        encode_reply(&mut message, id, &event);
                        watches.sent(1, event.len());
                    }
                    Notice::Answer(result) => {
                        answered(id, &result);
                        encode_watch_answer(&mut message, id, &result, node_status.store());
                    }
                    Notice::End(failure) => encode_answer(&mut message, id, &Err(failure)),
                    Notice::Report => watches.report(),
                    Notice::Stream(_) => {}
                }
            }
            if !message.is_empty() {
                self.send_replies(message);
            }
        }
    }

    fn send_replies(&mut self, message: BytesMut) {
        self.unsent.add(message.len());
        self.usual = message.len().min(2 * MESSAGE_BYTES);
        self.send(Outgoing::Replies(message.freeze()));
    }

    /// Sends a sign of life, which is an empty message.
    pub(super) fn send_sign(&self) {
        self.send(Outgoing::Replies(Bytes::new()));
    }

    pub(super) fn close(&self, code: Option<u16>, reason: &str) {
        // A close frame's reason has at most 123 bytes (RFC 6455 §5.5).
        let end = (0..=reason.len().min(123)).rev().find(|end| reason.is_char_boundary(*end));
        let reason = reason.get(..end.unwrap_or(0)).unwrap_or_default().to_owned();
        self.send(Outgoing::Close(code, reason));
    }

    pub(super) fn send(&self, outgoing: Outgoing) {
        drop(self.socket.send(outgoing));
    }
}

fn page_bytes(result: &OpResult) -> usize {
    let Ok(Success::Range { entries, .. }) = result else { return 0 };
    entries.iter().map(|entry| size_of_val(entry) + entry.key.len()).sum()
}

//! Packs a connection's answers and watch events into messages for its socket.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_core::tunnel::SignsOfLife;
use quorate_protocol::wire::client::{
    KeyValue, OpResult, Success, encode_answer, encode_hello_answer, encode_reply,
    encode_watch_answer,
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

/// A message is in memory this often while its buffer grows.
const COPIES: u64 = 2;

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
    /// Whether a long message waits until the node has memory for it.
    pub(super) waits_for_memory: bool,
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
            waits_for_memory: false,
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

    /// Whether a message of this length may be encoded now. Long ones for many sockets could fill the
    /// memory faster than the node would notice.
    fn has_memory_for(&mut self, bytes: usize) -> bool {
        let has_memory = bytes <= MESSAGE_BYTES
            || self.gateway.view.pool().take_any_headroom(COPIES * bytes as u64);
        self.waits_for_memory |= !has_memory;
        has_memory
    }

    fn next_answer(&mut self) -> Option<(u64, OpResult)> {
        let bytes = entry_bytes(&self.answers.front()?.1);
        self.has_memory_for(bytes).then(|| self.answers.pop_front())?
    }

    fn next_notice(&mut self) -> Option<(u64, Notice)> {
        let (_, notice) = self.notices.front()?;
        let bytes = if let Notice::Event(event) = notice { event.len() } else { 0 };
        self.has_memory_for(bytes).then(|| self.notices.pop_front())?
    }

    /// Whether enough answers wait because of the replies of all sockets together.
    pub(super) fn is_held_back(&self) -> bool {
        let has_enough = self.answers.len() >= FEW_ANSWERS || self.pages.bytes() > 0;
        has_enough && (self.waits_for_memory || !self.has_room(usize::MAX))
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
                && let Some((id, result)) = self.next_answer()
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
            if message.is_empty() {
                return;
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
                && let Some((id, notice)) = self.next_notice()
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
            if message.is_empty() {
                return;
            }
            self.send_replies(message);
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

/// The length of the keys and values in an answer.
fn entry_bytes(result: &OpResult) -> usize {
    result.as_ref().map_or(0, |it| sum(it, |entry| entry.key.len() + entry.value.len()))
}

/// The memory of a range, without the values that it shares with the store.
fn page_bytes(result: &OpResult) -> usize {
    let Ok(list @ Success::Range { .. }) = result else { return 0 };
    sum(list, |entry| size_of_val(entry) + entry.key.len())
}

fn sum(success: &Success, bytes: fn(&KeyValue) -> usize) -> usize {
    match success {
        Success::Get { entry, .. } | Success::CompareAndSwap { entry, .. } => {
            entry.iter().map(bytes).sum()
        }
        Success::Put { previous, .. } | Success::Delete { previous, .. } => {
            previous.iter().flatten().map(bytes).sum()
        }
        Success::Range { entries, .. } => entries.iter().map(bytes).sum(),
        Success::DeleteRange { previous, .. } => previous.iter().flatten().map(bytes).sum(),
        Success::Transaction { results, .. } => results.iter().map(|it| sum(it, bytes)).sum(),
        _ => 0,
    }
}

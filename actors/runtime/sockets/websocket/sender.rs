//! Writes frames straight to the socket. There is no queue to count: a message stays charged to its
//! connection until it is encoded here, and the caller waits until the socket has taken it.

#![expect(clippy::missing_errors_doc, reason = "each fails if the connection has ended")]

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::timeout;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Control, Data, OpCode};

use super::Wire;
use super::arriving::CONTROL_BYTES;

/// Frames are collected for one system call until they have this many bytes.
const BATCH_BYTES: usize = 64 << 10;
/// A larger buffer is freed when it is empty, so that idle connections stay small.
const KEPT_BYTES: usize = 16 << 10;
/// How long the socket may take to accept a close frame.
const CLOSE_TIME: Duration = Duration::from_secs(10);

/// The writing side of a websocket. Clones share it. If a write is cancelled, the next one
/// completes its frame.
#[derive(Clone)]
pub struct Sender(Rc<RefCell<Buffered>>);

struct Buffered {
    wire: Rc<RefCell<dyn Wire>>,
    frames: Vec<u8>,
    /// How many bytes of those the socket has taken.
    written: usize,
}

impl Sender {
    pub(super) fn new(wire: Rc<RefCell<dyn Wire>>) -> Self {
        Self(Rc::new(RefCell::new(Buffered { wire, frames: Vec::new(), written: 0 })))
    }

    /// Sends a binary message.
    pub async fn binary(&self, payload: &[u8]) -> io::Result<()> {
        self.send(OpCode::Data(Data::Binary), payload).await
    }

    /// Sends a text message.
    pub async fn text(&self, text: &str) -> io::Result<()> {
        self.send(OpCode::Data(Data::Text), text.as_bytes()).await
    }

    /// Sends an empty ping.
    pub async fn ping(&self) -> io::Result<()> {
        self.send(OpCode::Control(Control::Ping), b"").await
    }

    /// Answers a ping.
    pub async fn pong(&self, payload: &[u8]) -> io::Result<()> {
        let payload = &payload[..payload.len().min(CONTROL_BYTES)];
        self.send(OpCode::Control(Control::Pong), payload).await
    }

    /// Sends the last frame, if the socket still takes it. Without a code, the reason is not sent.
    pub async fn close(&self, code: Option<u16>, reason: &str) {
        let reason = &reason[..reason.floor_char_boundary(CONTROL_BYTES - size_of::<u16>())];
        let payload = code.map(|code| [&code.to_be_bytes(), reason.as_bytes()].concat());
        let payload = payload.unwrap_or_default();
        drop(timeout(CLOSE_TIME, self.send(OpCode::Control(Control::Close), &payload)).await);
    }

    async fn send(&self, opcode: OpCode, payload: &[u8]) -> io::Result<()> {
        self.header(opcode, true, payload.len());
        self.0.borrow_mut().frames.extend_from_slice(payload);
        self.flush().await
    }

    /// Begins a frame. Its `length` bytes must follow through [`Self::feed`], before any other frame.
    pub fn begin(&self, kind: Data, is_final: bool, length: usize) {
        self.header(OpCode::Data(kind), is_final, length);
    }

    fn header(&self, opcode: OpCode, is_final: bool, length: usize) {
        let header = FrameHeader { is_final, opcode, ..FrameHeader::default() };
        let written = header.format(length as u64, &mut self.0.borrow_mut().frames);
        written.expect("writing to memory cannot fail");
    }

    /// Adds bytes to the frame that has begun. Few may wait for the next [`Self::flush`].
    pub async fn feed(&self, piece: &[u8]) -> io::Result<()> {
        self.0.borrow_mut().frames.extend_from_slice(piece);
        let is_full = self.0.borrow().frames.len() >= BATCH_BYTES;
        if is_full { self.flush().await } else { Ok(()) }
    }

    /// Waits until the socket has taken everything.
    pub async fn flush(&self) -> io::Result<()> {
        poll_fn(|context| self.0.borrow_mut().poll_flush(context)).await
    }
}

impl Buffered {
    fn poll_flush(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut wire = self.wire.borrow_mut();
        while self.written < self.frames.len() {
            match ready!(Pin::new(&mut *wire).poll_write(context, &self.frames[self.written..]))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        self.written = 0;
        self.frames.clear();
        if self.frames.capacity() > KEPT_BYTES {
            self.frames = Vec::new();
        }
        Pin::new(&mut *wire).poll_flush(context)
    }
}

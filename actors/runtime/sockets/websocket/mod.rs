//! The accepting side of every websocket: of clients, peers, etcd's JSON calls and the web UI.
//!
//! tungstenite decodes and checks the input. `arriving` bounds the memory and the time of a message
//! that is not complete yet, and `sender` writes. One task must drive all that belongs to a socket,
//! because a socket wakes only the last task that has waited for it.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io::{self, Read, Write};
use std::pin::pin;
use std::rc::Rc;

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig, WebSocketContext};
use tokio_tungstenite::tungstenite::{Error, Message};

mod arriving;
mod sender;
#[cfg(test)]
mod tests;

use arriving::Arrival;
pub use arriving::{Arriving, SILENCE};
pub use sender::Sender;

/// The size of a read.
const READ_BYTES: usize = 16 << 10;
/// The size of a read after a full one. The thread's other tasks get a turn after this many bytes.
const BURST_BYTES: usize = 64 << 10;
/// The codec clears this much of its buffer whenever it asks for input, so it is small.
const CODEC_BYTES: usize = 4 << 10;

/// A connection whose HTTP handshake is over.
pub trait Wire: AsyncRead + AsyncWrite + Unpin {}

impl<T: AsyncRead + AsyncWrite + Unpin> Wire for T {}

/// What the other side has sent.
#[derive(Debug, PartialEq, Eq)]
pub enum Incoming {
    /// A binary message.
    Binary(Bytes),
    /// A text message.
    Text(Bytes),
    /// A ping, which the caller must answer.
    Ping(Bytes),
    /// The answer to a ping.
    Pong,
    /// A part of a message. It shows that the peer is alive.
    Part,
}

/// Why nothing more is read from a websocket.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Ended {
    /// The connection was lost.
    #[error("its process has ended, or is out of reach")]
    Gone,
    /// A close frame has arrived. The reply must have this code (RFC 6455 §5.5.1).
    #[error("closed")]
    Closed(Option<u16>),
    /// The node must close the connection with this code and reason.
    #[error("{1}")]
    Refused(u16, String),
}

impl From<io::Error> for Ended {
    fn from(_: io::Error) -> Self {
        Self::Gone
    }
}

/// An accepted websocket.
pub struct WebSocket {
    /// Writes to the same socket.
    pub sender: Sender,
    wire: Rc<RefCell<dyn Wire>>,
    codec: WebSocketContext,
    arrival: Arrival,
    /// What the last read returned.
    input: Vec<u8>,
    /// How much of that the codec has taken. `None` once it needs the next read.
    decoded: Option<usize>,
    /// Input that arrived with the handshake, and counts as the first read.
    early: Option<Vec<u8>>,
    /// The bytes that were read since the other tasks last got a turn.
    burst_bytes: usize,
    /// Whether the codec's buffer may have grown. It never shrinks by itself.
    has_grown: bool,
}

impl WebSocket {
    /// Begins with the `early` input. A message may have `most` bytes, and counts towards `arriving`.
    pub fn new(
        wire: Rc<RefCell<dyn Wire>>,
        early: &[u8],
        most: usize,
        arriving: Option<Arriving>,
    ) -> Self {
        Self {
            sender: Sender::new(Rc::clone(&wire)),
            wire,
            codec: codec(),
            arrival: Arrival::new(most, arriving),
            input: Vec::new(),
            decoded: None,
            early: (!early.is_empty()).then(|| early.to_vec()),
            burst_bytes: 0,
            has_grown: false,
        }
    }

    /// Changes the limit on a message, as after a handshake.
    pub fn set_limit(&mut self, most: usize) {
        self.arrival.most = most;
    }

    /// Waits for what comes next. No input is lost if this is cancelled.
    ///
    /// # Errors
    /// If the input has ended. It must not be read again.
    pub async fn next(&mut self) -> Result<Incoming, Ended> {
        loop {
            if let Some(incoming) = self.decode()? {
                return Ok(incoming);
            }
            self.read().await?;
        }
    }

    /// Waits for the next binary message, and answers pings meanwhile. Safe to cancel.
    ///
    /// # Errors
    /// As [`Self::next`], and for a text message.
    pub async fn next_binary(&mut self) -> Result<Bytes, Ended> {
        loop {
            match self.next().await? {
                Incoming::Binary(bytes) => return Ok(bytes),
                Incoming::Text(_) => return Err(Ended::Refused(1003, "a text frame".to_owned())),
                Incoming::Ping(bytes) => self.sender.pong(&bytes).await?,
                Incoming::Pong | Incoming::Part => {}
            }
        }
    }

    fn decode(&mut self) -> Result<Option<Incoming>, Ended> {
        let Some(decoded) = self.decoded else { return Ok(None) };
        let mut rest = Undecoded(&self.input[decoded..]);
        let message = self.codec.read(&mut rest);
        self.decoded = Some(self.input.len() - rest.0.len());
        match message {
            Ok(Message::Binary(bytes)) => Ok(Some(Incoming::Binary(bytes))),
            Ok(Message::Text(text)) => Ok(Some(Incoming::Text(text.into()))),
            Ok(Message::Ping(bytes)) => Ok(Some(Incoming::Ping(bytes))),
            Ok(Message::Pong(_) | Message::Frame(_)) => Ok(Some(Incoming::Pong)),
            Ok(Message::Close(frame)) => Err(Ended::Closed(frame.map(|it| it.code.into()))),
            Err(Error::Io(_)) => {
                self.decoded = None;
                Ok(self.arrival.is_within_message().then_some(Incoming::Part))
            }
            Err(error) => Err(Ended::Refused(1002, error.to_string())),
        }
    }

    async fn read(&mut self) -> Result<(), Ended> {
        if self.burst_bytes >= BURST_BYTES {
            // Whoever gets the messages can then pause the reading.
            tokio::task::yield_now().await;
            (self.burst_bytes, self.has_grown) = (0, true);
        }
        if !self.arrival.is_within_message() && std::mem::take(&mut self.has_grown) {
            self.codec = codec();
        }
        match self.early.take() {
            Some(early) => self.input = early,
            None => self.read_wire().await?,
        }
        self.burst_bytes += self.input.len();
        self.decoded = Some(0);
        self.arrival.pass(&self.input)
    }

    async fn read_wire(&mut self) -> Result<(), Ended> {
        let Self { wire, input, arrival, .. } = self;
        let was_full = !input.is_empty() && input.len() == input.capacity();
        let size = if was_full { BURST_BYTES } else { READ_BYTES };
        if input.capacity() != size {
            *input = Vec::with_capacity(size);
        }
        input.clear();
        let read = poll_fn(|context| {
            let mut wire = wire.borrow_mut();
            let wire: &mut dyn Wire = &mut *wire;
            pin!(wire.read_buf(&mut *input)).poll(context)
        });
        if arrival.in_time(read).await?? == 0 { Err(Ended::Gone) } else { Ok(()) }
    }
}

/// It has no limits, because [`Arrival`] refuses a message before the codec allocates it.
fn codec() -> WebSocketContext {
    let config = WebSocketConfig::default().max_frame_size(None).max_message_size(None);
    WebSocketContext::new(Role::Server, Some(config.read_buffer_size(CODEC_BYTES)))
}

/// The socket as the codec sees it. Its own replies to pings and close frames are discarded: they
/// could land within a frame that is sent in pieces, or before the last answers.
struct Undecoded<'a>(&'a [u8]);

impl Read for Undecoded<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.0.is_empty() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        Read::read(&mut self.0, buffer)
    }
}

impl Write for Undecoded<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

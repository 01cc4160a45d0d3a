//! Limits the memory that websockets can make this node use.
//!
//! The codec applies its limit only after buffering a whole frame, even if the header announces a
//! terabyte. This stream inspects the headers and ends before the codec sees such a frame.
//! [`Arriving`] also limits the unfinished messages of all connections together.

mod headers;

use std::cell::Cell;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use actix_web::error::PayloadError;
use actix_web::{FromRequest, HttpRequest, dev, web};
use bytes::Bytes;
use futures_util::Stream;
use tokio::time::{Instant, timeout};

use headers::Headers;

/// The limit of one connection, shared with its stream.
#[derive(Clone, Debug)]
pub struct FrameLimit(Rc<Inner>);

#[derive(Debug)]
struct Inner {
    bytes: Cell<usize>,
    exceeded: Cell<Option<u64>>,
    arriving: Option<Arriving>,
    crowded: Cell<bool>,
    partial_chunks: Cell<u64>,
    /// When the latest of those arrived.
    progressed: Cell<Option<Instant>>,
}

/// The limit on partly received messages, shared by all connections.
#[derive(Clone, Debug)]
pub struct Arriving {
    held: Arc<AtomicU64>,
    most: u64,
}

impl Arriving {
    /// Creates a limit of `most` bytes. Short frames are never refused.
    #[must_use]
    pub fn new(most: u64) -> Self {
        Self { held: Arc::default(), most }
    }
}

/// Frames up to this length are always accepted; the connection limit bounds their total.
const SHORT: u64 = 64 << 10;

impl FrameLimit {
    /// A limit on one message's payload, in bytes.
    #[must_use]
    pub fn new(bytes: usize) -> Self {
        Self::of(bytes, None)
    }

    /// Like [`Self::new`], but the connection also counts towards a shared limit.
    #[must_use]
    pub fn among(bytes: usize, arriving: Arriving) -> Self {
        Self::of(bytes, Some(arriving))
    }

    fn of(bytes: usize, arriving: Option<Arriving>) -> Self {
        let bytes = Cell::new(bytes);
        let exceeded = Cell::new(None);
        Self(Rc::new(Inner {
            bytes,
            exceeded,
            arriving,
            crowded: Cell::new(false),
            partial_chunks: Cell::new(0),
            progressed: Cell::new(None),
        }))
    }

    /// Whether the connection ended because the shared limit was reached.
    #[must_use]
    pub fn crowded(&self) -> bool {
        self.0.crowded.get()
    }

    /// How many received chunks have ended in the middle of a message.
    #[must_use]
    pub fn partial_chunks(&self) -> u64 {
        self.0.partial_chunks.get()
    }

    fn count_partial_chunk(&self) {
        self.0.partial_chunks.update(|count| count + 1);
        self.0.progressed.set(Some(Instant::now()));
    }

    /// Waits for a message of this connection. Returns `None` if no part of it arrives for `silence`.
    pub async fn unless_silent<F: Future>(&self, silence: Duration, next: F) -> Option<F::Output> {
        let mut next = pin!(next);
        let mut left = silence;
        loop {
            if let Ok(message) = timeout(left, &mut next).await {
                return Some(message);
            }
            left = silence.checked_sub(self.0.progressed.get()?.elapsed())?;
        }
    }

    /// Changes the limit, as after a handshake.
    pub fn set(&self, bytes: usize) {
        self.0.bytes.set(bytes);
    }

    /// The limit.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.0.bytes.get()
    }

    /// The length that an oversized message had announced so far, if there was one.
    #[must_use]
    pub fn exceeded(&self) -> Option<u64> {
        self.0.exceeded.get()
    }
}

/// Wraps a request's body so that it enforces the limit.
///
/// # Errors
/// If actix cannot extract the payload.
pub async fn guarded(
    request: &HttpRequest,
    body: web::Payload,
    limit: FrameLimit,
) -> Result<web::Payload, actix_web::Error> {
    let held = Reservation { arriving: limit.0.arriving.clone(), bytes: 0 };
    let stream = Guarded { inner: body.into_inner(), limit, headers: Headers::default(), held };
    let boxed: Pin<Box<dyn Stream<Item = Result<Bytes, PayloadError>>>> = Box::pin(stream);
    let mut payload = dev::Payload::Stream { payload: boxed };
    web::Payload::from_request(request, &mut payload).await
}

struct Guarded {
    inner: dev::Payload,
    limit: FrameLimit,
    headers: Headers,
    held: Reservation,
}

/// One connection's share of the [`Arriving`] limit.
#[derive(Debug, Default)]
pub struct Reservation {
    arriving: Option<Arriving>,
    bytes: u64,
}

impl Reservation {
    /// An empty share of `arriving`.
    pub fn among(arriving: &Arriving) -> Self {
        Self { arriving: Some(arriving.clone()), bytes: 0 }
    }

    /// Reserves the next piece of a body. Returns whether the body still fits.
    pub fn grow(&mut self, bytes: u64) -> bool {
        let whole = self.bytes + bytes;
        self.release();
        self.reserve(whole)
    }

    /// Reserves a frame's bytes. Returns whether they fit.
    fn reserve(&mut self, bytes: u64) -> bool {
        let Some(arriving) = &self.arriving else { return true };
        self.bytes += bytes;
        let all = arriving.held.fetch_add(bytes, Ordering::Relaxed) + bytes;
        bytes <= SHORT || all <= arriving.most
    }

    /// Releases the reservation when the message is complete or abandoned.
    fn release(&mut self) {
        if let Some(arriving) = &self.arriving {
            arriving.held.fetch_sub(std::mem::take(&mut self.bytes), Ordering::Relaxed);
        }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.release();
    }
}

/// Why a stream is ended early.
#[derive(Debug, PartialEq, Eq)]
enum Refused {
    /// The frames of a message announced this length, which exceeds the limit.
    TooLong(u64),
    /// The limit shared by all connections was reached.
    Crowded,
    /// A header has a reserved opcode.
    Invalid,
}

impl Stream for Guarded {
    type Item = Result<Bytes, PayloadError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let Self { inner, limit, headers, held } = &mut *self;
        if limit.exceeded().is_some() || limit.crowded() {
            return Poll::Ready(None);
        }
        let polled = Pin::new(&mut *inner).poll_next(context);
        // End the stream normally. On this error, actix-ws would drop the messages that arrived
        // with the end of the stream, and a client's last message is often `bye`.
        let is_client = held.arriving.is_some();
        if is_client && matches!(polled, Poll::Ready(Some(Err(PayloadError::Incomplete(_))))) {
            return Poll::Ready(None);
        }
        if let Poll::Ready(Some(Ok(chunk))) = &polled {
            match headers.pass(chunk, limit.bytes() as u64, held) {
                Ok(()) if headers.is_within_message() => limit.count_partial_chunk(),
                Ok(()) => {}
                Err(Refused::TooLong(announced)) => {
                    limit.0.exceeded.set(Some(announced));
                    return Poll::Ready(None);
                }
                Err(Refused::Crowded) => {
                    limit.0.crowded.set(true);
                    return Poll::Ready(None);
                }
                // The codec gets this last chunk, so that it reports the protocol error.
                Err(Refused::Invalid) => *inner = dev::Payload::None,
            }
        }
        polled
    }
}

#[cfg(test)]
mod tests;

//! Counts the bytes that wait between a session and its socket.
//!
//! The web server reads websocket messages as a response body, from a channel that counts messages
//! but not bytes. Counting bytes lets the writing task pause in time, and detect a client that has
//! stopped reading.
//!
//! That channel copies each message, and the connection's buffer copies it again and never shrinks
//! (`actix-http:src/h1/dispatcher.rs`). So a long message bypasses the channel, and goes in pieces.

use std::cell::{Cell, RefCell};
use std::error::Error;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::body::{BodySize, BoxBody, MessageBody};
use actix_ws::Closed;
use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use crate::gateway::answer::ChargedAnswer;

/// No message is added while the channel holds this many bytes or more.
const WAITING_BYTES: usize = 64 << 10;
const PIECE_BYTES: usize = 64 << 10;
/// A longer message goes in pieces.
pub(super) const LONG_BYTES: usize = 2 * PIECE_BYTES;
/// Begins a binary message of one frame, whose length follows in eight bytes (RFC 6455 §5.2).
const LONG_FRAME: [u8; 2] = [0x82, 127];

/// The byte count of one socket, shared by the writing task and the response body.
#[derive(Clone, Debug, Default)]
pub struct UnsentBytes(Rc<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    bytes: Cell<usize>,
    /// When the oldest waiting message was added.
    since: Cell<Option<Instant>>,
    taken: Notify,
    /// The next piece of a long message. The channel is empty meanwhile.
    piece: RefCell<Option<Bytes>>,
    /// Wakes the web server, which waits for the body.
    reader: RefCell<Option<Waker>>,
    is_closed: Cell<bool>,
}

impl UnsentBytes {
    /// Wraps the response so that reading its body resets the count.
    #[must_use]
    pub fn watch(&self, response: HttpResponse) -> HttpResponse {
        let outbox = self.clone();
        response.map_body(|_, body| BoxBody::new(Watched { body, outbox }))
    }

    /// Waits until there is room for another message.
    pub async fn room(&self) {
        while self.0.bytes.get() >= WAITING_BYTES {
            self.0.taken.notified().await;
        }
    }

    /// Counts a message that was added to the channel.
    pub fn put(&self, bytes: usize) {
        self.0.bytes.set(self.0.bytes.get() + bytes);
        if self.0.since.get().is_none() {
            self.0.since.set(Some(Instant::now()));
        }
    }

    /// Sends a binary message of more than [`LONG_BYTES`], and returns when its last piece is taken.
    /// Fails if the connection has ended, or takes nothing for `max_wait`.
    pub(super) async fn send_long(
        &self,
        message: ChargedAnswer,
        max_wait: Duration,
    ) -> Result<(), Closed> {
        self.emptied(max_wait).await?;
        let header = [&LONG_FRAME[..], &(message.length() as u64).to_be_bytes()].concat();
        let sent = self.send_pieces(message.between(&header, b""), max_wait).await;
        if sent.is_err() {
            // Nothing may follow half a frame.
            self.close();
        }
        sent
    }

    async fn send_pieces(
        &self,
        mut frame: ChargedAnswer,
        max_wait: Duration,
    ) -> Result<(), Closed> {
        while frame.length() > 0 {
            let piece = frame.piece(PIECE_BYTES).await.map_err(|_| Closed)?;
            self.0.piece.replace(Some(piece));
            self.0.reader.take().into_iter().for_each(Waker::wake);
            self.emptied(max_wait).await?;
        }
        Ok(())
    }

    async fn emptied(&self, max_wait: Duration) -> Result<(), Closed> {
        while self.0.bytes.get() > 0 || self.0.piece.borrow().is_some() {
            timeout(max_wait, self.0.taken.notified()).await.map_err(|_| Closed)?;
        }
        if self.0.is_closed.get() { Err(Closed) } else { Ok(()) }
    }

    /// Resets the count. Called when the body is read, which empties the channel, or dropped.
    fn take(&self) {
        self.0.bytes.set(0);
        self.0.since.set(None);
        self.0.taken.notify_one();
    }

    fn close(&self) {
        self.0.is_closed.set(true);
        self.0.piece.take();
        self.0.reader.take().into_iter().for_each(Waker::wake);
        self.take();
    }

    /// Completes when a message has waited for `time`; never completes if the channel is empty.
    /// Call it again after each [`put`](Self::put).
    pub async fn stalled(&self, time: Duration) {
        while let Some(since) = self.0.since.get() {
            if timeout_at(since + time, self.0.taken.notified()).await.is_err() {
                return;
            }
        }
        std::future::pending::<()>().await;
    }
}

struct Watched {
    body: BoxBody,
    outbox: UnsentBytes,
}

impl MessageBody for Watched {
    type Error = Box<dyn Error>;

    fn size(&self) -> BodySize {
        self.body.size()
    }

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Self::Error>>> {
        if self.outbox.0.is_closed.get() {
            return Poll::Ready(None);
        }
        let piece = self.outbox.0.piece.take();
        let polled = match piece {
            Some(piece) => Poll::Ready(Some(Ok(piece))),
            None => Pin::new(&mut self.body).poll_next(context),
        };
        match polled {
            Poll::Ready(Some(Ok(_))) => self.outbox.take(),
            Poll::Ready(_) => {}
            Poll::Pending => drop(self.outbox.0.reader.replace(Some(context.waker().clone()))),
        }
        polled
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.outbox.close();
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;
    use std::future::poll_fn;

    use actix_web::body::BodyStream;
    use futures_util::stream;

    use super::*;
    use crate::shared::budget::Account;

    const PATIENT: Duration = Duration::from_secs(3_600);

    /// A body whose channel holds one short message.
    fn body_of(outbox: &UnsentBytes) -> Watched {
        let short = stream::iter([Ok::<_, Infallible>(Bytes::from("short"))]);
        let body = BodyStream::new(futures_util::StreamExt::chain(short, stream::pending()));
        outbox.put(5);
        Watched { body: BoxBody::new(body), outbox: outbox.clone() }
    }

    fn charged(message: &Bytes) -> ChargedAnswer {
        ChargedAnswer::encoded(&Account::of(&Default::default()), message.clone())
    }

    async fn next(body: &mut Watched) -> Option<Bytes> {
        poll_fn(|context| Pin::new(&mut *body).poll_next(context)).await.map(Result::unwrap)
    }

    #[tokio::test]
    async fn a_long_message_follows_the_earlier_ones_as_one_frame_in_pieces() {
        let outbox = UnsentBytes::default();
        let mut body = body_of(&outbox);
        let message: Bytes = (0..=250).cycle().take(0x3_0001).collect();
        let expected = [b"short\x82\x7f\0\0\0\0\0\x03\0\x01", &message[..]].concat();
        let read = async {
            let mut all = Vec::new();
            while all.len() < expected.len() {
                let piece = next(&mut body).await.unwrap();
                assert!(piece.len() <= PIECE_BYTES);
                all.extend(piece);
            }
            all
        };
        let (sent, all) = tokio::join!(biased; outbox.send_long(charged(&message), PATIENT), read);
        assert!(sent.is_ok() && all == expected);
    }

    #[tokio::test]
    async fn a_long_message_is_given_up_if_its_reader_stalls_or_ends() {
        let message = Bytes::from(vec![0; LONG_BYTES + 1]);
        let outbox = UnsentBytes::default();
        let mut body = body_of(&outbox);
        next(&mut body).await.unwrap();
        assert!(outbox.send_long(charged(&message), Duration::from_millis(5)).await.is_err());
        assert_eq!(next(&mut body).await, None);

        let outbox = UnsentBytes::default();
        let body = body_of(&outbox);
        let end = async { drop(body) };
        let (sent, ()) = tokio::join!(biased; outbox.send_long(charged(&message), PATIENT), end);
        assert!(sent.is_err());
    }

    async fn stalls(outbox: &UnsentBytes) -> bool {
        let stalled = outbox.stalled(Duration::from_millis(5));
        timeout(Duration::from_millis(50), stalled).await.is_ok()
    }

    async fn has_room(outbox: &UnsentBytes) -> bool {
        timeout(Duration::from_millis(5), outbox.room()).await.is_ok()
    }

    #[tokio::test]
    async fn only_what_waits_can_stall() {
        let outbox = UnsentBytes::default();
        assert!(!stalls(&outbox).await);
        outbox.put(1);
        assert!(stalls(&outbox).await);
        outbox.take();
        assert!(!stalls(&outbox).await);
    }

    #[tokio::test]
    async fn a_message_goes_in_once_the_one_before_is_taken() {
        let outbox = UnsentBytes::default();
        assert!(has_room(&outbox).await);
        outbox.put(WAITING_BYTES);
        assert!(!has_room(&outbox).await);
        outbox.take();
        assert!(has_room(&outbox).await);
    }
}

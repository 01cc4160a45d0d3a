//! Counts the bytes that wait between a session and its socket.
//!
//! The web server reads websocket messages as a response body, from a channel that counts messages
//! but not bytes. Counting bytes lets the writing task pause in time, and detect a client that has
//! stopped reading.

use std::cell::Cell;
use std::error::Error;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use actix_web::HttpResponse;
use actix_web::body::{BodySize, BoxBody, MessageBody};
use bytes::Bytes;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// No message is added while the channel holds this many bytes or more.
const WAITING_BYTES: usize = 64 << 10;

/// The byte count of one socket, shared by the writing task and the response body.
#[derive(Clone, Debug, Default)]
pub struct Outbox(Rc<Waiting>);

#[derive(Debug, Default)]
struct Waiting {
    bytes: Cell<usize>,
    /// When the oldest waiting message was added.
    since: Cell<Option<Instant>>,
    taken: Notify,
}

impl Outbox {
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

    /// Resets the count. Called when the body is read, which empties the channel, or dropped.
    fn take(&self) {
        self.0.bytes.set(0);
        self.0.since.set(None);
        self.0.taken.notify_one();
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
    outbox: Outbox,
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
        let polled = Pin::new(&mut self.body).poll_next(context);
        if matches!(polled, Poll::Ready(Some(Ok(_)))) {
            self.outbox.take();
        }
        polled
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.outbox.take();
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    async fn stalls(outbox: &Outbox) -> bool {
        let stalled = outbox.stalled(Duration::from_millis(5));
        timeout(Duration::from_millis(50), stalled).await.is_ok()
    }

    async fn has_room(outbox: &Outbox) -> bool {
        timeout(Duration::from_millis(5), outbox.room()).await.is_ok()
    }

    #[tokio::test]
    async fn only_what_waits_can_stall() {
        let outbox = Outbox::default();
        assert!(!stalls(&outbox).await);
        outbox.put(1);
        assert!(stalls(&outbox).await);
        outbox.take();
        assert!(!stalls(&outbox).await);
    }

    #[tokio::test]
    async fn a_message_goes_in_once_the_one_before_is_taken() {
        let outbox = Outbox::default();
        assert!(has_room(&outbox).await);
        outbox.put(WAITING_BYTES);
        assert!(!has_room(&outbox).await);
        outbox.take();
        assert!(has_room(&outbox).await);
    }
}

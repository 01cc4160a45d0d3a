//! Discards what a handler has left of a request's body, before the response is sent.
//!
//! Many clients read no response until they have sent their whole request, and Java 17 waits for
//! ever if HTTP/2 tells it to stop. The web server would discard a chunked body by itself, but
//! without a limit, and nothing wakes it if its buffer is full when the handler drops the body
//! (`actix-http:src/h1/dispatcher.rs`, 3.25).

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use actix_http::body::{BodySize, BoxBody, MessageBody};
use actix_http::error::PayloadError;
use actix_http::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use actix_http::{Payload, Request, Response, Version};
use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use tokio::time::timeout;

/// The node stops discarding after this many bytes, after this time, or at a pause this long.
const MOST_BYTES: usize = 64 << 20;
const MOST_TIME: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_secs(2);

/// A request's body, which outlives its handler.
#[derive(Clone)]
pub(crate) struct SharedBody(Rc<RefCell<Payload>>);

impl SharedBody {
    /// Returns `None` if the request announces no body. A websocket's frames are not one.
    pub(crate) fn of(request: &mut Request) -> Option<Self> {
        let head = request.head();
        let has_body = head.version == Version::HTTP_2
            || head.headers.contains_key(CONTENT_LENGTH)
            || head.headers.contains_key(TRANSFER_ENCODING);
        has_body.then(|| {
            let body = Self(Rc::new(RefCell::new(request.take_payload())));
            *request.payload() = Payload::Stream { payload: Box::pin(body.clone()) };
            body
        })
    }

    fn has_ended(&self) -> bool {
        matches!(*self.0.borrow(), Payload::None)
    }

    async fn discard(&mut self) {
        let mut bytes = 0;
        while bytes < MOST_BYTES
            && let Ok(Some(Ok(piece))) = timeout(PAUSE, self.next()).await
        {
            bytes += piece.len();
        }
    }
}

impl Stream for SharedBody {
    type Item = Result<Bytes, PayloadError>;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let mut payload = self.0.borrow_mut();
        let piece = ready!(payload.poll_next_unpin(context));
        if !matches!(piece, Some(Ok(_))) {
            *payload = Payload::None;
        }
        Poll::Ready(piece)
    }
}

/// Returns the response once the rest of the request's body is discarded, or a limit is reached.
pub(crate) async fn after_body(
    body: Option<SharedBody>,
    response: Response<BoxBody>,
) -> Response<BoxBody> {
    let Some(mut body) = body else { return response };
    // A watch goes on reading its request while it responds.
    let is_abandoned = Rc::strong_count(&body.0) == 1;
    if is_abandoned && !body.has_ended() {
        // Boxed, so that the timers do not enlarge the future of every request.
        let _ = Box::pin(timeout(MOST_TIME, body.discard())).await;
    }
    if body.has_ended() {
        return response;
    }
    response.map_body(|_, response| BoxBody::new(Holding { response, _request: body }))
}

/// A response's body that keeps the request's alive. If that is incomplete, the web server then
/// announces the close, and closes the connection after the response.
struct Holding {
    response: BoxBody,
    _request: SharedBody,
}

impl MessageBody for Holding {
    type Error = <BoxBody as MessageBody>::Error;

    fn size(&self) -> BodySize {
        self.response.size()
    }

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Self::Error>>> {
        Pin::new(&mut self.response).poll_next(context)
    }
}

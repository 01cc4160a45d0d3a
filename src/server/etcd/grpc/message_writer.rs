//! Sends a call's messages and its status, as fast as the client reads them.

use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, TryFutureExt};
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use http::{HeaderName, HeaderValue, Response, StatusCode};
use pin_project_lite::pin_project;
use quorate_actors::gateway::answer::ChargedAnswer;
use quorate_etcd::{Code, Error};
use quorate_state::kv::Lost;
use tokio::time::timeout;

use super::response_bytes::Piece;
use super::status_headers::{head, status};
use super::unsent_responses::UnsentResponses;

const ACCEPT_ENCODING: HeaderName = HeaderName::from_static("grpc-accept-encoding");
/// How long the first stream of the queue waits for a window. A client may shrink the window of a stream
/// that it does not read, and then the others must go first.
const WINDOW_TIMEOUT: Duration = Duration::from_millis(100);

/// The size of a piece of a call's response.
const PIECE_BYTES: usize = 64 << 10;
/// The same for a stream. Thousands of them may each hold one, so it is small.
const STREAM_PIECE_BYTES: usize = 16 << 10;

/// How long a client may read no piece of any message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Patience {
    /// For the node's time limit for clients.
    Limited,
    /// For ever, except while the message holds values from files, for which other calls wait.
    Endless,
}

pub(super) struct Responses<'a> {
    respond: SendResponse<Piece>,
    /// Present once the headers are sent.
    stream: Option<SendStream<Piece>>,
    backlog: &'a Rc<UnsentResponses>,
    /// Whether a message is sent only in part, so that no status can follow.
    is_mid_message: bool,
}

impl<'a> Responses<'a> {
    pub(super) fn new(respond: SendResponse<Piece>, backlog: &'a Rc<UnsentResponses>) -> Self {
        Self { respond, stream: None, backlog, is_mid_message: false }
    }

    /// Sends the headers, unless they are sent already.
    pub(super) fn start(&mut self) -> Result<&mut SendStream<Piece>, Error> {
        match self.stream.take() {
            Some(stream) => Ok(self.stream.insert(stream)),
            None => self.start_with(head()),
        }
    }

    /// Sends these headers.
    pub(super) fn start_with(
        &mut self,
        head: Response<()>,
    ) -> Result<&mut SendStream<Piece>, Error> {
        let stream = self.respond.send_response(head, false).map_err(|_| Error::CANCELED)?;
        Ok(self.stream.insert(stream))
    }

    /// Sends a message. A long one goes in pieces, and waits in a queue before the first is
    /// encoded.
    pub(super) async fn send(
        &mut self,
        mut message: ChargedAnswer,
        patience: Patience,
    ) -> Result<(), Error> {
        let too_long =
            |_| Error::new(Code::ResourceExhausted, "quorate: the response exceeds 4 GiB");
        let length = u32::try_from(message.length()).map_err(too_long)?;
        self.backlog.count_sent(message.length());
        match message.take_whole(PIECE_BYTES) {
            Some(whole) => self.queue(Some(length), whole),
            // Boxed, so that the future of every call stays small.
            None => Box::pin(self.send_pieces(length, message, patience)).await,
        }
    }

    async fn send_pieces(
        &mut self,
        length: u32,
        mut message: ChargedAnswer,
        patience: Patience,
    ) -> Result<(), Error> {
        let backlog = self.backlog;
        let is_limited = patience == Patience::Limited;
        let max_wait = |message: &ChargedAnswer| {
            (is_limited || message.has_loaded_values()).then(|| backlog.client_timeout())
        };
        let most = if is_limited { PIECE_BYTES } else { STREAM_PIECE_BYTES };
        self.turn(max_wait(&message)).await?;
        let mut length = Some(length);
        loop {
            let piece = message.piece(most).map_err(|Lost| Error::UNREADABLE);
            let piece = self.unless_canceled(piece).await?;
            self.is_mid_message = message.length() > 0;
            self.queue(length.take(), piece)?;
            if !self.is_mid_message {
                return Ok(());
            }
            match max_wait(&message) {
                Some(max_wait) => {
                    let room = backlog.progress.within(max_wait, self.room()).await;
                    room.ok_or(Error::DEADLINE_EXCEEDED)??;
                }
                None => self.room().await?,
            }
            backlog.progress.made();
            // The thread looks at its other sockets after each piece, so no small call waits long.
            tokio::task::yield_now().await;
        }
    }

    /// Waits until the stream may begin a long message, or events. With `max_wait`, it fails if the
    /// client reads no piece of any message for that long.
    pub(super) async fn turn(&mut self, max_wait: Option<Duration>) -> Result<(), Error> {
        let backlog = self.backlog;
        if backlog.has_room_for_events() && backlog.wait_queue.try_lock().is_ok() {
            return Ok(());
        }
        let turn = Box::pin(async {
            while !self.wait_in_queue().await? {
                self.room().await?;
            }
            backlog.progress.made();
            Ok(())
        });
        let Some(max_wait) = max_wait else { return turn.await };
        backlog.progress.within(max_wait, turn).await.ok_or(Error::DEADLINE_EXCEEDED)?
    }

    /// Returns whether it is the stream's turn. If not, it has left the queue for lack of a window.
    async fn wait_in_queue(&mut self) -> Result<bool, Error> {
        let backlog = self.backlog;
        let _first = self.unless_canceled(backlog.wait_queue.lock().map(Ok)).await?;
        while !backlog.has_room_for_events() {
            if !backlog.is_flushed() {
                self.unless_canceled(backlog.flushed().map(Ok)).await?;
            } else if self.room().now_or_never().transpose()?.is_some() {
                // The connection's window is open, so what is left waits for its own streams.
                backlog.note_stalled();
            } else if timeout(WINDOW_TIMEOUT, self.room()).await.ok().transpose()?.is_none() {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Charges a piece until `h2` has sent it. The first of a message comes with its `length`.
    fn queue(&mut self, length: Option<u32>, bytes: Bytes) -> Result<(), Error> {
        let queued = self.backlog.add(bytes.len());
        let piece = Piece::new(length, bytes, Some(queued));
        self.backlog.set_flushed(false);
        self.start()?.send_data(piece, false).map_err(|_| Error::CANCELED)
    }

    /// Waits until the client's window and the stream's buffer have room for more.
    pub(super) async fn room(&mut self) -> Result<(), Error> {
        let stream = self.start()?;
        stream.reserve_capacity(1);
        while stream.capacity() == 0 {
            let capacity = poll_fn(|context| stream.poll_capacity(context)).await;
            capacity.and_then(Result::ok).ok_or(Error::CANCELED)?;
        }
        // Idle streams must not hold a part of the connection's window.
        stream.reserve_capacity(0);
        Ok(())
    }

    /// Runs `work` until the client cancels the call or the connection ends.
    pub(super) fn unless_canceled<T, F: Future<Output = Result<T, Error>>>(
        &mut self,
        work: F,
    ) -> UnlessCanceled<'_, 'a, F> {
        UnlessCanceled { responses: self, work }
    }

    /// Tells the client that the call was not processed, unless its response has begun.
    pub(super) fn refuse_stream(&mut self) {
        if self.stream.is_none() {
            self.respond.send_reset(Reason::REFUSED_STREAM);
        }
    }

    /// Ends the call with its status. Sending fails only if the client is gone.
    pub(super) fn finish(mut self, result: Result<(), Error>) {
        match &mut self.stream {
            // etcd's clients resume a watch after `INTERNAL_ERROR`, but give it up after `CANCEL`.
            Some(stream) if self.is_mid_message => stream.send_reset(Reason::INTERNAL_ERROR),
            Some(stream) => drop(stream.send_trailers(status(result))),
            None => {
                let mut response = head();
                response.headers_mut().extend(status(result));
                response
                    .headers_mut()
                    .insert(ACCEPT_ENCODING, HeaderValue::from_static("identity,gzip"));
                drop(self.respond.send_response(response, true));
            }
        }
    }

    /// Sends a part of a body that is not gRPC. Fails if the client reads nothing for `max_wait`.
    pub(super) async fn send_plain(
        &mut self,
        bytes: Bytes,
        max_wait: Duration,
    ) -> Result<(), Error> {
        let backlog = self.backlog;
        self.queue(None, bytes)?;
        backlog.progress.within(max_wait, self.room()).await.ok_or(Error::DEADLINE_EXCEEDED)??;
        backlog.progress.made();
        Ok(())
    }

    /// Ends a body that is not gRPC.
    pub(super) fn end_plain(&mut self) -> Result<(), Error> {
        self.start()?
            .send_data(Piece::new(None, Bytes::new(), None), true)
            .map_err(|_| Error::CANCELED)
    }

    /// Tells the client to send its body. Sending fails only if the client is gone.
    pub(super) fn send_continue(&mut self) {
        let mut response = Response::new(());
        *response.status_mut() = StatusCode::CONTINUE;
        drop(self.respond.send_informational(response));
    }

    /// Answers a request that is not gRPC with a status alone.
    pub(super) fn refuse_plain(mut self, status: StatusCode) {
        let mut response = Response::new(());
        *response.status_mut() = status;
        drop(self.respond.send_response(response, true));
    }
}

pin_project! {
    /// An `async fn` would hold `work` twice, and every call's state would be that much larger.
    pub(super) struct UnlessCanceled<'r, 'a, F> {
        responses: &'r mut Responses<'a>,
        #[pin]
        work: F,
    }
}

impl<T, F: Future<Output = Result<T, Error>>> Future for UnlessCanceled<'_, '_, F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        let reset = match &mut this.responses.stream {
            Some(stream) => stream.poll_reset(context),
            None => this.responses.respond.poll_reset(context),
        };
        if reset.is_ready() { Poll::Ready(Err(Error::CANCELED)) } else { this.work.poll(context) }
    }
}

//! Lets a request notice that its client has closed the connection. Also counts the connection's
//! bytes and memory, and closes the connection when the node or an operator asks.
//!
//! The web server goes on serving a client that has only stopped sending, and cannot tell it from
//! one that is gone until a write fails. An idle watch or a waiting lock writes nothing.

use std::cell::Cell;
use std::future::poll_fn;
use std::io;
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use actix_web::HttpRequest;
use actix_web::dev::Extensions;
use quorate_actors::budget::{CONNECTION_BYTES, Charge, FULL_SOCKET_BYTES, Purpose};
use quorate_actors::monitoring::client_stats::Meter;
use quorate_net::Stream;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::sync::watch::{Receiver, Sender};

use super::input_throttle::InputThrottle;
use super::{Counted, OnConnection};

/// Whether a connection's input has ended, or a request by HTTP/2 was canceled.
#[derive(Clone)]
pub(crate) struct Hangup(pub(crate) Receiver<bool>);

/// Completes when the client of `request` has closed its side of the connection.
pub(crate) fn hangup(request: &HttpRequest) -> impl Future<Output = ()> + use<> {
    let ended = request.of_connection().map(|Hangup(ended)| ended);
    async move {
        match ended {
            Some(mut ended) => drop(ended.wait_for(|has_ended| *has_ended).await),
            None => std::future::pending().await,
        }
    }
}

/// A connection that reports the end of its input.
pub(crate) struct Observed {
    pub(crate) stream: Stream,
    /// The connection's slot, scheme and certificate, until the server of its protocol takes them.
    pub(crate) data: Cell<Extensions>,
    /// Input that was peeked at, and that the next reads return again.
    peeked: Vec<u8>,
    ended: Sender<bool>,
    /// Counts the connection's bytes. Present only on the client address.
    meter: Option<Arc<Meter>>,
    _open: Option<Charge>,
    /// Counts from a write that the socket does not take until all is flushed.
    full: Option<Charge>,
    pacing: Option<InputThrottle>,
}

impl Observed {
    pub(crate) fn new(stream: Stream, data: Extensions, meter: Option<Arc<Meter>>) -> Self {
        let ended = Sender::new(false);
        let charge = |purpose, bytes| meter.as_ref().map(|it| it.account().charge(purpose, bytes));
        let (_open, full) =
            (charge(Purpose::Connections, CONNECTION_BYTES), charge(Purpose::Sockets, 0));
        let pacing = meter.as_ref().map(|meter| InputThrottle::new(meter.account().pool()));
        Self {
            stream,
            data: Cell::new(data),
            peeked: Vec::new(),
            ended,
            meter,
            _open,
            full,
            pacing,
        }
    }

    fn set_full(&self, is_full: bool) {
        self.full.iter().for_each(|full| full.set(if is_full { FULL_SOCKET_BYTES } else { 0 }));
    }

    /// Polls the stream, unless the node has closed the connection.
    fn poll_open<T>(
        &mut self,
        context: &mut Context<'_>,
        poll: impl FnOnce(Pin<&mut Stream>, &mut Context<'_>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if self.meter.as_ref().is_some_and(|meter| meter.is_closed()) {
            let socket = SockRef::from(self.stream.tcp());
            // Without a reset, the kernel keeps the unsent bytes after the socket is closed.
            let _ = match self.meter.as_ref().is_some_and(|meter| meter.is_reset()) {
                true => socket.set_linger(Some(Duration::ZERO)),
                false => socket.shutdown(Shutdown::Both),
            };
            self.ended.send_replace(true);
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let polled = poll(Pin::new(&mut self.stream), context);
        if let (Poll::Pending, Some(meter)) = (&polled, &self.meter) {
            meter.wake_when_closed(context.waker());
        }
        polled
    }

    /// Whether the input starts with `prefix`. No input is lost.
    pub(crate) async fn starts_with(&mut self, prefix: &[u8]) -> io::Result<bool> {
        while self.peeked.len() < prefix.len() && prefix.starts_with(&self.peeked) {
            if self.stream.read_buf(&mut self.peeked).await? == 0 {
                break;
            }
        }
        Ok(self.peeked.starts_with(prefix))
    }

    /// Takes what the web server attaches to each request. The slot stays, because a websocket
    /// outlives that.
    pub(crate) fn take_request_data(&self) -> Extensions {
        let (mut data, mut kept) = (self.data.take(), Extensions::new());
        if let Some(slot) = data.remove::<Counted>() {
            kept.insert(slot);
        }
        self.data.set(kept);
        data.insert(self.hangup());
        data
    }

    /// Completes when the node closes the connection, even if nobody reads or writes just then.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + use<> {
        let meter = self.meter.clone();
        poll_fn(move |context| {
            let Some(meter) = &meter else { return Poll::Pending };
            meter.wake_when_closed(context.waker());
            if meter.is_closed() { Poll::Ready(()) } else { Poll::Pending }
        })
    }

    fn hangup(&self) -> Hangup {
        Hangup(self.ended.subscribe())
    }
}

impl AsyncRead for Observed {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        if !self.peeked.is_empty() {
            let count = room.min(self.peeked.len());
            buffer.put_slice(self.peeked.drain(..count).as_slice());
            return Poll::Ready(Ok(()));
        }
        let is_paused = self.pacing.as_mut().is_some_and(|it| it.poll_ready(context).is_pending());
        let polled = self.poll_open(context, |stream, context| match is_paused {
            true => Poll::Pending,
            false => stream.poll_read(context, buffer),
        });
        let count = room - buffer.remaining();
        self.meter.iter().for_each(|meter| meter.received(count));
        self.pacing.iter_mut().for_each(|pacing| pacing.received(count));
        if polled.is_ready() && room > 0 && buffer.remaining() == room {
            self.ended.send_replace(true);
        }
        polled
    }
}

impl AsyncWrite for Observed {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = self.poll_open(context, |stream, context| stream.poll_write(context, bytes));
        match (&polled, &self.meter) {
            (Poll::Ready(Ok(count)), Some(meter)) => meter.sent(*count),
            (Poll::Pending, _) => self.set_full(true),
            _ => {}
        }
        polled
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = self.poll_open(context, AsyncWrite::poll_flush);
        self.set_full(polled.is_pending());
        polled
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

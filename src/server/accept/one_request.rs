//! Lets the web server have one request of an HTTP/1 connection at a time, and charges its input.
//!
//! The server parses all pipelined requests that it can read (`actix-http:src/h1/dispatcher.rs`,
//! 3.25), and each then takes kilobytes, however short it was. It answers them one after the other
//! in any case. So `request_heads` holds the next one back until the last has its answer.

use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use actix_http::body::{BodySize, BoxBody, MessageBody};
use actix_http::{Request, Response};
use bytes::Bytes;
use quorate_actors::budget::{Charge, Purpose};
use quorate_actors::monitoring::client_stats::Meter;
use tokio::time::Instant;

/// This much input fits the buffer that is charged with the connection itself.
const FREE_BYTES: usize = 8 << 10;
/// About the most that the server buffers of one request. A handler charges what it takes from there.
const BUFFERED_BYTES: usize = 192 << 10;

/// What a connection's input shares with the code that answers its requests.
pub(crate) struct Gate {
    state: Cell<State>,
    /// The input that has not reached the server yet.
    held_bytes: Cell<usize>,
    /// The task that has input for the next request.
    waiting: Cell<Option<Waker>>,
    max_idle: Duration,
    /// Present only on the client address.
    client: Option<(Arc<Meter>, Charge)>,
}

#[derive(Clone, Copy)]
enum State {
    Idle { since: Instant },
    Answering { request_bytes: usize },
}

impl Gate {
    pub(crate) fn new(meter: Option<Arc<Meter>>, max_idle: Duration) -> Rc<Self> {
        let charge = meter.as_ref().map(|meter| meter.account().charge(Purpose::Requests, 0));
        Rc::new(Self {
            state: Cell::new(State::Idle { since: Instant::now() }),
            held_bytes: Cell::new(0),
            waiting: Cell::new(None),
            max_idle,
            client: meter.zip(charge),
        })
    }

    /// Whether the server may have another request.
    pub(super) fn is_open(&self) -> bool {
        matches!(self.state.get(), State::Idle { .. })
    }

    /// Notes that the server gets a request.
    pub(super) fn close(&self) {
        self.state.set(State::Answering { request_bytes: 0 });
    }

    /// Wakes the task when the gate opens, or when the node closes the connection. Returns whether
    /// the node has closed it already.
    pub(super) fn wait(&self, waker: &Waker) -> bool {
        self.waiting.set(Some(waker.clone()));
        self.client.as_ref().is_some_and(|(meter, _)| {
            meter.wake_when_closed(waker);
            meter.is_closed()
        })
    }

    /// Whether no request has come for too long. The server starts its own timer again whenever its
    /// task wakes, and so for each byte of a TLS record that never ends.
    pub(super) fn is_overdue(&self) -> bool {
        matches!(self.state.get(), State::Idle { since } if since.elapsed() >= self.max_idle)
    }

    /// Counts the bytes that the server has just got, and all that are held back now.
    pub(super) fn count(&self, passed_bytes: usize, held_bytes: usize) {
        if let State::Answering { request_bytes } = self.state.get() {
            let request_bytes = (request_bytes + passed_bytes).min(BUFFERED_BYTES);
            self.state.set(State::Answering { request_bytes });
        }
        self.held_bytes.set(held_bytes);
        self.charge();
    }

    fn charge(&self) {
        let bytes = match self.state.get() {
            State::Idle { .. } => self.held_bytes.get(),
            State::Answering { request_bytes } => self.held_bytes.get() + request_bytes,
        };
        if let Some((_, charge)) = &self.client {
            // Buffers grow by doubling.
            charge.set(2 * bytes.saturating_sub(FREE_BYTES) as u64);
        }
    }
}

/// A request's turn. The gate opens when it is dropped.
pub(crate) struct Turn(Option<Rc<Gate>>);

impl Turn {
    pub(crate) fn of(request: &Request) -> Self {
        Self(request.conn_data().cloned())
    }

    /// Keeps the turn until the server has taken the whole response.
    pub(crate) fn until_sent(self, response: Response<BoxBody>) -> Response<BodyInTurn> {
        response.map_body(|_, body| BodyInTurn { body, _turn: self })
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let Some(gate) = &self.0 else { return };
        gate.state.set(State::Idle { since: Instant::now() });
        gate.charge();
        if let Some(waiting) = gate.waiting.take() {
            waiting.wake();
        }
    }
}

/// A response's body, with the turn of its request.
pub(crate) struct BodyInTurn {
    body: BoxBody,
    _turn: Turn,
}

impl MessageBody for BodyInTurn {
    type Error = <BoxBody as MessageBody>::Error;

    fn size(&self) -> BodySize {
        self.body.size()
    }

    fn poll_next(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Bytes, Self::Error>>> {
        Pin::new(&mut self.body).poll_next(context)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use super::*;
    use crate::accept::request_heads::RewrittenHeads;

    const GET: &str = "GET / HTTP/1.1\r\n\r\n";
    const PUT: &str = "PUT / HTTP/1.1\r\nContent-Length: 2\r\n\r\nab";
    const LONG: Duration = Duration::from_secs(3_600);

    type Socket = RewrittenHeads<DuplexStream>;

    fn connection(max_idle: Duration) -> (DuplexStream, Socket, Rc<Gate>) {
        let (client, server) = duplex(4 << 10);
        let gate = Gate::new(None, max_idle);
        (client, RewrittenHeads::new(server).behind(Rc::clone(&gate)), gate)
    }

    /// What the server can read now, which is empty at the end of the input.
    fn read(socket: &mut Socket) -> Option<String> {
        let mut input = Vec::with_capacity(4 << 10);
        tokio::task::unconstrained(socket.read_buf(&mut input)).now_or_never()?.unwrap();
        Some(String::from_utf8(input).unwrap())
    }

    #[actix_rt::test]
    async fn the_next_request_and_the_end_of_the_input_wait_for_the_last_answer() {
        let (mut client, mut socket, gate) = connection(LONG);
        client.write_all([PUT, GET, PUT].concat().as_bytes()).await.unwrap();
        drop(client);
        for request in [PUT, GET] {
            assert_eq!(read(&mut socket).unwrap(), request);
            assert_eq!(read(&mut socket), None);
            drop(Turn(Some(Rc::clone(&gate))));
        }
        assert_eq!(read(&mut socket).unwrap(), PUT);
        assert_eq!(read(&mut socket).unwrap(), "");
    }

    #[actix_rt::test]
    async fn little_is_read_beyond_a_request_without_an_answer() {
        let (mut client, mut socket, _gate) = connection(LONG);
        let mut sent = 0;
        while let Some(count) = client.write(GET.repeat(100).as_bytes()).now_or_never() {
            sent += count.unwrap();
            assert!(sent < 32 << 10);
            read(&mut socket);
        }
        assert!(sent > 16 << 10);
    }

    #[actix_rt::test]
    async fn a_connection_without_a_request_ends_even_if_its_task_is_woken() {
        let (mut client, mut socket, gate) = connection(Duration::ZERO);
        client.write_all(GET.as_bytes()).await.unwrap();
        assert_eq!(read(&mut socket).unwrap(), GET);
        assert_eq!(read(&mut socket), None);
        drop(Turn(Some(gate)));
        assert_eq!(read(&mut socket).unwrap(), "");
    }
}

//! A websocket that reads and writes concurrently, so that neither side can block the other.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, Sink, Stream as _, StreamExt};
use quorate_net::tls::{self, ENCRYPTED_ONLY, Security};
use quorate_protocol::client::Dial;
use quorate_protocol::wire::client::SESSION_PATH;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::http::header::USER_AGENT;
use tokio_tungstenite::tungstenite::http::{HeaderValue, StatusCode};
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use crate::early_hello::EarlyHello;
use crate::metered_stream::Metered;

/// The largest message or frame accepted from a node. A transaction's reply can carry two values of
/// the largest configurable size, plus some overhead.
const MAX_MESSAGE_BYTES: usize = 160 << 20;
/// The size of the read buffer. It is small because it is zeroed before each read.
const READ_BYTES: usize = 16 << 10;
/// How long closing a connection may take.
const CLOSE_WITHIN: Duration = Duration::from_secs(1);

type Ws = WebSocketStream<Metered>;
type Opening = Pin<Box<dyn Future<Output = Result<(Remote, Ws), String>> + Send>>;

/// The node at the other end of a connection.
pub(crate) struct Remote {
    pub(crate) address: String,
    /// How long the connection took to open.
    pub(crate) opening: Duration,
    /// Whether it has accepted an [`EarlyHello`].
    pub(crate) is_greeted: bool,
    /// Whether the client is short-lived, and so may leave right after `bye`, without waiting for the reply.
    may_leave_early: bool,
}

/// An event on the socket.
pub(crate) enum Event {
    /// The connection is established.
    Connected,
    /// A binary message has arrived.
    Frame(Bytes),
    /// A part of a long message has arrived.
    Arriving,
    /// The connection is gone, or could not be made.
    Lost(String),
}

/// The state of the connection.
pub(crate) enum Socket {
    /// Not connected. Produces no events.
    Closed,
    /// Connecting.
    Opening(Opening),
    /// Connected, with the messages that have not been written yet, and the node.
    Open(Box<Ws>, VecDeque<Bytes>, Remote),
}

impl Socket {
    /// Begins to connect; `turn` counts the attempts, see [`quorate_net::connect`].
    pub(crate) fn open(
        dial: Dial,
        turn: usize,
        security: Security,
        hello: Option<Arc<EarlyHello>>,
        program: Option<HeaderValue>,
    ) -> Self {
        Socket::Opening(Box::pin(race(dial, turn, security, hello, program)))
    }

    /// Queues a message, or drops it if there is no connection.
    pub(crate) fn send(&mut self, message: Bytes) {
        if let Socket::Open(_, outbox, _) = self {
            outbox.push_back(message);
        }
    }

    /// Writes the queued messages and waits for the next event. Safe to cancel.
    pub(crate) async fn event(&mut self) -> Event {
        poll_fn(|context| self.poll(context)).await
    }

    /// Writes a queued `bye` at once. Returns whether the client need not wait for the reply.
    pub(crate) fn hand_over_bye(&mut self) -> bool {
        let Socket::Open(ws, outbox, remote) = self else { return false };
        let mut context = Context::from_waker(Waker::noop());
        remote.may_leave_early
            && !outbox.is_empty()
            && matches!(write(ws, outbox, &mut context), Poll::Ready(Ok(())))
    }

    /// Sends a last message if that is possible at once, and closes the connection.
    pub(crate) fn leave_after(&mut self, message: Bytes) {
        if let Socket::Open(ws, ..) = self {
            let _ = write(ws, &mut [message].into(), &mut Context::from_waker(Waker::noop()));
        }
        self.leave();
    }

    /// Closes the connection without waiting for the close frame to be sent.
    pub(crate) fn leave(&mut self) {
        if let Socket::Open(ws, ..) = self {
            let _ = ws.close(None).now_or_never();
        }
        *self = Socket::Closed;
    }

    /// Closes the connection, and waits briefly for the close frame to be sent.
    pub(crate) async fn close(self) {
        if let Socket::Open(mut ws, ..) = self {
            let _ = tokio::time::timeout(CLOSE_WITHIN, ws.close(None)).await;
        }
    }

    pub(crate) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Event> {
        let event = match self {
            Socket::Closed => Poll::Pending,
            Socket::Opening(opening) => opening.as_mut().poll(context).map(Ok),
            Socket::Open(ws, outbox, _) => match write(ws, outbox, context) {
                Poll::Ready(Err(error)) => Poll::Ready(Err(Event::Lost(error))),
                Poll::Ready(Ok(())) | Poll::Pending => read(ws, context).map(Err),
            },
        };
        event.map(|event| match event {
            Ok(Ok((remote, ws))) => {
                *self = Socket::Open(Box::new(ws), VecDeque::new(), remote);
                Event::Connected
            }
            Ok(Err(reason)) | Err(Event::Lost(reason)) => {
                *self = Socket::Closed;
                Event::Lost(reason)
            }
            Err(event) => event,
        })
    }
}

/// Returns the first connection that opens, with its address.
async fn race(
    dial: Dial,
    turn: usize,
    security: Security,
    hello: Option<Arc<EarlyHello>>,
    program: Option<HeaderValue>,
) -> Result<(Remote, Ws), String> {
    let security = &security;
    let (hello, program) = (hello.as_deref(), program.as_ref());
    let mut others = FuturesUnordered::new();
    for (address, delay) in dial.others {
        others.push(async move {
            tokio::time::sleep(delay).await;
            connect(&address, turn, security, hello, program).await.ok()
        });
    }
    let mut opened = others.by_ref().filter_map(std::future::ready);
    tokio::select! {
        biased;
        preferred = connect(&dial.address, turn, security, hello, program) => preferred,
        Some(winner) = opened.next() => Ok(winner),
    }
}

async fn connect(
    address: &str,
    turn: usize,
    security: &Security,
    hello: Option<&EarlyHello>,
    program: Option<&HeaderValue>,
) -> Result<(Remote, Ws), String> {
    let started = Instant::now();
    let stream = tls::dial(address, turn, security).await.map_err(|error| error.to_string())?;
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BYTES)
        .max_message_size(Some(MAX_MESSAGE_BYTES))
        .max_frame_size(Some(MAX_MESSAGE_BYTES));
    let url = format!("ws://{address}{SESSION_PATH}");
    let mut request = url.into_client_request().map_err(|error| plain(&error))?;
    // On a loopback address, a slow connection only means a busy machine.
    let is_remote = || stream.tcp().peer_addr().is_ok_and(|peer| !peer.ip().is_loopback());
    request.headers_mut().extend(program.map(|name| (USER_AGENT, name.clone())));
    if let Some(hello) = hello {
        let dialing = if is_remote() { started.elapsed() } else { Duration::ZERO };
        request.headers_mut().extend(hello.headers(dialing).await);
    }
    match client_async_with_config(request, Metered::new(stream), Some(config)).await {
        Ok((ws, response)) => {
            let is_greeted = EarlyHello::is_accepted(response.headers());
            let may_leave_early = hello.is_some();
            let opening = started.elapsed();
            Ok((Remote { address: address.to_owned(), opening, is_greeted, may_leave_early }, ws))
        }
        Err(Error::Http(answer)) if answer.status() == StatusCode::UPGRADE_REQUIRED => Err(
            format!("the node takes {ENCRYPTED_ONLY}: name its CA (Builder::ca, --ca, QUORATE_CA)"),
        ),
        Err(error) => Err(plain(&error)),
    }
}

/// The reason in the body of a node's refusal. A proxy's own error page has none.
pub(crate) fn message_of(body: &[u8]) -> Option<String> {
    let json: serde_json::Value = serde_json::from_slice(body).ok()?;
    Some(json.get("message")?.as_str()?.to_owned())
}

/// Explains a websocket error. It can be a TLS error, because with TLS 1.3 a node rejects a
/// client's certificate after the handshake.
fn plain(error: &Error) -> String {
    match error {
        Error::Io(error) => tls::plain(error),
        Error::Http(answer) => match answer.body().as_deref().and_then(message_of) {
            Some(message) => format!("{message} (HTTP {})", answer.status().as_u16()),
            None => error.to_string(),
        },
        _ => error.to_string(),
    }
}

fn write(
    ws: &mut Ws,
    outbox: &mut VecDeque<Bytes>,
    context: &mut Context<'_>,
) -> Poll<Result<(), String>> {
    let mut ws = Pin::new(ws);
    while !outbox.is_empty() {
        match ws.as_mut().poll_ready(context) {
            Poll::Pending => return Poll::Pending,
            Poll::Ready(Err(error)) => return Poll::Ready(Err(error.to_string())),
            Poll::Ready(Ok(())) => {}
        }
        if let Some(message) = outbox.pop_front()
            && let Err(error) = ws.as_mut().start_send(Message::Binary(message))
        {
            return Poll::Ready(Err(error.to_string()));
        }
    }
    ws.poll_flush(context).map(|flushed| flushed.map_err(|error| error.to_string()))
}

fn read(ws: &mut Ws, context: &mut Context<'_>) -> Poll<Event> {
    loop {
        let polled = Pin::new(&mut *ws).poll_next(context);
        let has_read = ws.get_mut().take_progress();
        let message = match polled {
            Poll::Pending if has_read => return Poll::Ready(Event::Arriving),
            Poll::Pending => return Poll::Pending,
            Poll::Ready(message) => message,
        };
        return Poll::Ready(match message {
            None => Event::Lost("the node closed the connection".to_owned()),
            Some(Err(error)) => Event::Lost(plain(&error)),
            Some(Ok(Message::Binary(frame))) => Event::Frame(frame),
            Some(Ok(Message::Close(close))) => {
                // The library has queued the reply to the close frame; flushing sends it.
                let _ = Pin::new(&mut *ws).poll_flush(context);
                Event::Lost(match close {
                    Some(close) => format!("the node closed the connection: {}", close.reason),
                    None => "the node closed the connection".to_owned(),
                })
            }
            Some(Ok(Message::Text(_))) => Event::Lost("the node sent a text message".to_owned()),
            Some(Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_))) => continue,
        });
    }
}

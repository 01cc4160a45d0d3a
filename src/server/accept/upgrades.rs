//! Takes a connection from the web server when a request asks for a websocket.
//!
//! The request still passes the routes and all their checks. If its handler calls [`accept`], the
//! connection's own task then serves the websocket. After any other response, the connection closes.

use std::cell::RefCell;
use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::time::Duration;

use actix_codec::Framed;
use actix_http::body::{BodySize, BoxBody, MessageBody};
use actix_http::error::PayloadError;
use actix_http::h1::{Codec, Message};
use actix_http::header::{SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION};
use actix_http::{ConnectionType, Method, Payload, Request, Response};
use actix_web::{HttpMessage, HttpRequest, HttpResponse};
use futures_util::future::LocalBoxFuture;
use futures_util::{FutureExt, SinkExt, stream};
use quorate_actors::runtime::sockets::websocket::{Arriving, WebSocket};
use tokio::io::{AsyncWriteExt, copy, sink};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use super::hangup::Observed;
use super::request_heads::RewrittenHeads;
use crate::etcd::grpc::WebServer;

/// How long input is discarded at the end. Closing a socket with unread bytes resets the connection,
/// and the client would lose the close frame or the response.
const LINGER: Duration = Duration::from_secs(3);
/// The length of a `Sec-WebSocket-Key`: 16 bytes in base64 (RFC 6455 §4.1).
const KEY_BYTES: usize = 24;

type Socket = RewrittenHeads<Observed>;

/// Marks a request whose connection [`serve`] has taken.
struct Taken;

/// How to serve a websocket. It travels in the response.
struct Accepted {
    most: usize,
    arriving: Option<Arriving>,
    run: Box<dyn FnOnce(WebSocket) -> LocalBoxFuture<'static, ()>>,
}

/// Proof that a request is a websocket's handshake.
pub(crate) struct Handshake {
    accept_key: String,
}

impl Handshake {
    /// # Errors
    /// What the request lacks (RFC 6455 §4.2.1).
    pub(crate) fn of(request: &HttpRequest) -> Result<Self, &'static str> {
        if request.method() != Method::GET || !request.extensions().contains::<Taken>() {
            return Err("expected a GET with `Connection: Upgrade` and `Upgrade: websocket`");
        }
        let headers = request.headers();
        if headers.get(SEC_WEBSOCKET_VERSION).is_none_or(|version| version != "13") {
            return Err("expected `Sec-WebSocket-Version: 13`");
        }
        let key = headers.get(SEC_WEBSOCKET_KEY).filter(|key| key.len() == KEY_BYTES);
        let key = key.ok_or("expected a `Sec-WebSocket-Key` of 16 bytes in base64")?;
        Ok(Self { accept_key: derive_accept_key(key.as_bytes()) })
    }
}

/// The response after which `run` gets the websocket. A message may have `most` bytes, and counts
/// towards `arriving`. If the node closes the connection, `run` is dropped.
pub(crate) fn accept(
    handshake: Handshake,
    most: usize,
    arriving: Option<Arriving>,
    run: impl AsyncFnOnce(WebSocket) + 'static,
) -> HttpResponse {
    let mut response = HttpResponse::SwitchingProtocols()
        .upgrade("websocket")
        .insert_header((SEC_WEBSOCKET_ACCEPT, handshake.accept_key))
        .finish();
    let run = Box::new(move |socket| async move { run(socket).await }.boxed_local());
    response.extensions_mut().insert(Accepted { most, arriving, run });
    response
}

/// Serves the request, and then its connection to the end.
pub(crate) async fn serve(
    routes: WebServer,
    mut request: Request,
    mut framed: Framed<Socket, Codec>,
) {
    // No request follows. The charge for this one lasts for as long as a handler keeps it.
    framed.io_mut().gate = None;
    request.extensions_mut().insert(Taken);
    if request.method() != Method::GET {
        // The web server has not read the body, which must not pass for an empty one.
        let unread = stream::iter([Err(PayloadError::Incomplete(None))]);
        *request.payload() = Payload::Stream { payload: Box::pin(unread) };
    }
    let mut response = routes(request).await;
    let accepted = response.extensions_mut().remove::<Accepted>();
    let served = match accepted {
        Some(accepted) => switch(response, accepted, framed).await,
        None => respond(response, framed).await,
    };
    // An error only means that the connection has ended.
    if let Ok(socket) = served {
        drop(timeout(LINGER, linger(socket)).await);
    }
}

async fn switch(
    response: Response<BoxBody>,
    Accepted { most, arriving, run }: Accepted,
    mut framed: Framed<Socket, Codec>,
) -> io::Result<Socket> {
    framed.send(Message::Item((response.drop_body(), BodySize::None))).await?;
    let closed = framed.io_ref().socket.closed();
    let (wire, socket) = {
        let parts = framed.into_parts();
        let wire = Rc::new(RefCell::new(parts.io));
        (Rc::clone(&wire), WebSocket::new(wire, &parts.read_buf, most, arriving))
    };
    tokio::select! {
        biased;
        () = run(socket) => {}
        () = closed => {}
    }
    Ok(Rc::into_inner(wire).ok_or(io::ErrorKind::ResourceBusy)?.into_inner())
}

async fn respond(
    response: Response<BoxBody>,
    mut framed: Framed<Socket, Codec>,
) -> io::Result<Socket> {
    let (mut head, mut body) = response.into_parts();
    head.head_mut().set_connection_type(ConnectionType::Close);
    let head = Message::Item((head, body.size()));
    // Websocket libraries show only the part of a refusal that arrives with its head.
    if body.size() == BodySize::Stream {
        framed.send(head).await?;
    } else {
        framed.feed(head).await?;
    }
    loop {
        let next = poll_fn(|context| Pin::new(&mut body).poll_next(context));
        let piece = tokio::select! {
            biased;
            piece = next => piece,
            // A watch ends when its client hangs up, which only a read shows.
            Err(error) = discard(framed.io_mut()) => return Err(error),
        };
        match piece.transpose().map_err(|_| io::ErrorKind::InvalidData)? {
            Some(piece) if piece.is_empty() => {}
            Some(piece) => framed.send(Message::Chunk(Some(piece))).await?,
            None => break,
        }
    }
    framed.send(Message::Chunk(None)).await?;
    Ok(framed.into_parts().io)
}

async fn linger(mut socket: Socket) -> io::Result<()> {
    socket.flush().await?;
    socket.shutdown().await?;
    discard(&mut socket).await
}

async fn discard(socket: &mut Socket) -> io::Result<()> {
    copy(socket, &mut sink()).await.map(drop)
}

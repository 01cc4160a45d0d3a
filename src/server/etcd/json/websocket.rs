//! Serves any call over a websocket, with one JSON object in each message. The socket closes when
//! the call ends, and the call ends when the socket closes.

use std::io;
use std::rc::Rc;

use actix_web::http::header::{HeaderValue, SEC_WEBSOCKET_PROTOCOL, UPGRADE};
use actix_web::{HttpRequest, HttpResponse};
use bytes::Bytes;
use futures_util::stream::{self, LocalBoxStream};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use quorate_actors::gateway::answer::ChargedAnswer;
use quorate_actors::monitoring::metrics::Timer;
use quorate_actors::runtime::sockets::websocket::{Ended, Incoming, Sender, WebSocket};
use quorate_etcd::{Code, Error, json};
use tokio::sync::{Notify, mpsc};
use tokio::time::timeout;
use tokio_tungstenite::tungstenite::protocol::frame::coding::Data;

use super::{body, credentials, object_splitter, streams};
use crate::accept::upgrades::{self, Handshake};
use crate::etcd::call::nearest_code;
use crate::etcd::encoding::Messages;
use crate::etcd::method::{Handler, Method};
use crate::etcd::{Api, Call, Encoding};
use crate::http::send_in_pieces::PIECE_BYTES;

/// A message up to this size is one frame.
const FRAME_BYTES: usize = 128 << 10;

pub(super) fn is_requested(request: &HttpRequest) -> bool {
    let upgrade = request.headers().get(UPGRADE);
    upgrade.is_some_and(|to| to.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

pub(super) async fn serve(
    api: Rc<Api>,
    method: &Method,
    request: &HttpRequest,
) -> Result<HttpResponse, Error> {
    let mut credentials = credentials(&api, request)?;
    credentials.token = protocol_token(request).or(credentials.token);
    let timer = method.start(&api);
    let call = method.admit(&api, credentials).await;
    let is_known = call.as_ref().is_ok_and(|call| call.client.caller().is_ok());
    let most = if is_known { api.body_bytes() } else { body::OPEN_BYTES };
    let invalid = |why| Error::new(Code::InvalidArgument, format!("quorate: {why}"));
    let handshake = Handshake::of(request).map_err(invalid)?;
    let arriving = Some(api.shared.arriving.clone());
    let (to, mut receiver) = mpsc::channel(1);
    let requests = stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok);
    let parts = Rc::new(Notify::new());
    let responses = responses(api, method.handler, call, timer, requests.boxed_local(), &parts);
    let mut response =
        upgrades::accept(handshake, most, arriving, async move |socket: WebSocket| {
            let sender = socket.sender.clone();
            let ended = tokio::select! {
                ended = read(socket, to, &parts) => ended.err(),
                _ = write(responses, &sender) => None,
            };
            match ended {
                Some(Ended::Refused(1009, _)) => {
                    sender.close(Some(1009), &body::too_large(most).message).await;
                }
                Some(Ended::Refused(code, why)) => sender.close(Some(code), &why).await,
                Some(Ended::Gone | Ended::Closed(_)) | None => sender.close(Some(1000), "").await,
            }
        });
    if let Some(protocol) = bearer_protocol(request) {
        response.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(protocol));
    }
    Ok(response)
}

/// A browser fails the handshake unless the response names one of the protocols that it offered.
fn bearer_protocol(request: &HttpRequest) -> Option<&'static str> {
    let lists = request.headers().get_all(SEC_WEBSOCKET_PROTOCOL).filter_map(|it| it.to_str().ok());
    let mut offered = lists.flat_map(|list| list.split(','));
    offered.find_map(|offer| ["Bearer", "bearer"].into_iter().find(|it| *it == offer.trim()))
}

/// Browsers cannot set headers on a websocket, so they offer the protocols `Bearer, TOKEN`.
fn protocol_token(request: &HttpRequest) -> Option<String> {
    let protocols = request.headers().get(SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let (scheme, token) = protocols.split_once(',')?;
    scheme.trim().eq_ignore_ascii_case("bearer").then(|| token.trim().to_owned())
}

/// A refusal is a message too, because browsers do not show why a handshake failed.
fn responses(
    api: Rc<Api>,
    handler: Handler,
    call: Result<Call, Error>,
    timer: Timer,
    mut requests: Messages,
    parts: &Rc<Notify>,
) -> LocalBoxStream<'static, ChargedAnswer> {
    match handler {
        Handler::Stream(handler) => {
            timer.finish(call.as_ref().err().map(nearest_code));
            let responses = call.map(|call| {
                handler(call, Encoding::Json, object_splitter::requests(&api, requests))
            });
            let responses = stream::iter([responses]).try_flatten();
            responses.map(move |response| streams::line(&api, response)).boxed_local()
        }
        Handler::Unary(handler) => {
            let parts = Rc::clone(parts);
            let answer = async move {
                let call = call?;
                call.client.release_slot();
                let request = tokio::select! {
                    biased;
                    request = requests.try_next() => Some(request),
                    () = silence(&parts) => None,
                };
                let late = || Error::new(Code::InvalidArgument, "quorate: no request arrived");
                // Further messages are discarded, so that the reader still notices a close.
                drop(requests);
                let request = request.ok_or_else(late)??.unwrap_or_default();
                call.client.take_slot().await?;
                handler(call, Encoding::Json, request).await
            };
            let response = stream::once(async move {
                let answer = answer.await;
                timer.finish(answer.as_ref().err().map(nearest_code));
                answer
            });
            let refusal = move |error: Error| {
                api.count_error(&error);
                api.refusal(json::encode_error(&error))
            };
            response.map(move |json| json.unwrap_or_else(&refusal)).boxed_local()
        }
    }
}

/// Completes when no part of a message has arrived for a while.
async fn silence(parts: &Notify) {
    while timeout(body::IDLE_TIMEOUT, parts.notified()).await.is_ok() {}
}

async fn read(mut socket: WebSocket, to: mpsc::Sender<Bytes>, parts: &Notify) -> Result<(), Ended> {
    loop {
        match socket.next().await? {
            Incoming::Text(bytes) | Incoming::Binary(bytes) => drop(to.send(bytes).await),
            Incoming::Ping(bytes) => socket.sender.pong(&bytes).await?,
            Incoming::Pong => {}
            Incoming::Part => parts.notify_one(),
        }
    }
}

/// Responses that are ready together take one system call.
async fn write(
    mut responses: LocalBoxStream<'static, ChargedAnswer>,
    sender: &Sender,
) -> io::Result<()> {
    loop {
        let next = match responses.next().now_or_never() {
            Some(next) => next,
            None => {
                sender.flush().await?;
                responses.next().await
            }
        };
        let Some(json) = next else { return sender.flush().await };
        feed(json, sender).await?;
    }
}

/// Sends one message. A long one goes in several frames (RFC 6455 §5.4), as the client reads them.
async fn feed(mut json: ChargedAnswer, sender: &Sender) -> io::Result<()> {
    let most = if json.length() <= FRAME_BYTES { FRAME_BYTES } else { PIECE_BYTES };
    let mut kind = Data::Text;
    loop {
        let piece = json.piece(most).await.map_err(|_| io::ErrorKind::InvalidData)?;
        let is_last = json.length() == 0;
        let piece = if is_last { piece.trim_ascii_end() } else { &piece[..] };
        sender.begin(std::mem::replace(&mut kind, Data::Continue), is_last, piece.len());
        sender.feed(piece).await?;
        if is_last {
            return Ok(());
        }
        // The thread looks at its other sockets after each piece.
        tokio::task::yield_now().await;
    }
}

//! Serves any call over a websocket, with one JSON object in each message. The socket closes when
//! the call ends, and the call ends when the socket closes.

use std::rc::Rc;

use actix_web::http::header::{SEC_WEBSOCKET_PROTOCOL, UPGRADE};
use actix_web::{HttpRequest, HttpResponse, web};
use actix_ws::{AggregatedMessage, AggregatedMessageStream, CloseCode, Closed, Item, Session};
use bytes::Bytes;
use futures_util::stream::{self, LocalBoxStream};
use futures_util::{StreamExt, TryStreamExt};
use quorate_actors::client_session_actor::unsent_bytes::UnsentBytes;
use quorate_actors::gateway::answer::ChargedAnswer;
use quorate_actors::monitoring::metrics::Timer;
use quorate_actors::runtime::sockets::websocket_limits::{FrameLimit, guarded};
use quorate_actors::runtime::tasks;
use quorate_etcd::{Code, Error, json};
use tokio::sync::mpsc;

use super::{body, credentials, object_splitter, streams};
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
    body: web::Payload,
) -> Result<HttpResponse, Error> {
    let mut credentials = credentials(&api, request)?;
    credentials.token = protocol_token(request).or(credentials.token);
    let timer = method.start(&api);
    let call = method.admit(&api, credentials).await;
    let is_known = call.as_ref().is_ok_and(|call| call.client.caller().is_ok());
    let most = if is_known { api.body_bytes() } else { body::OPEN_BYTES };
    let limit = FrameLimit::among(most, api.shared.arriving.clone());
    let invalid = |error| Error::new(Code::InvalidArgument, format!("quorate: {error}"));
    let body = guarded(request, body, limit.clone()).await.map_err(invalid)?;
    let (response, socket, input) =
        actix_ws::handle_with_protocols(request, body, &["Bearer", "bearer"]).map_err(invalid)?;
    let input = input.max_frame_size(most).aggregate_continuations().max_continuation_size(most);
    let (sender, mut receiver) = mpsc::channel(1);
    let requests = stream::poll_fn(move |context| receiver.poll_recv(context)).map(Ok);
    let responses = responses(api, method.handler, call, timer, requests.boxed_local(), &limit);
    let outbox = UnsentBytes::default();
    let response = outbox.watch(response);
    tasks::spawn(async move {
        tokio::select! {
            () = read(input, socket.clone(), sender) => {}
            () = write(responses, socket.clone(), outbox) => {}
        }
        let reason = match limit.exceeded() {
            Some(_) => (CloseCode::Size, body::too_large(most).message).into(),
            None if limit.crowded() => CloseCode::Again.into(),
            None => CloseCode::Normal.into(),
        };
        drop(socket.close(Some(reason)).await);
    });
    Ok(response)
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
    limit: &FrameLimit,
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
            let limit = limit.clone();
            let answer = async move {
                let call = call?;
                call.client.release_slot();
                let request = limit.unless_silent(body::IDLE_TIMEOUT, requests.try_next()).await;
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

async fn read(mut input: AggregatedMessageStream, mut socket: Session, to: mpsc::Sender<Bytes>) {
    while let Some(Ok(message)) = input.next().await {
        match message {
            AggregatedMessage::Text(text) => drop(to.send(text.into_bytes()).await),
            AggregatedMessage::Binary(bytes) => drop(to.send(bytes).await),
            AggregatedMessage::Ping(bytes) => drop(socket.pong(&bytes).await),
            AggregatedMessage::Pong(_) => {}
            AggregatedMessage::Close(_) => return,
        }
    }
}

async fn write(
    mut responses: LocalBoxStream<'static, ChargedAnswer>,
    mut socket: Session,
    outbox: UnsentBytes,
) {
    while let Some(json) = responses.next().await {
        if send(json, &mut socket, &outbox).await.is_err() {
            return;
        }
    }
}

/// Sends one message. A long one goes in several frames (RFC 6455 §5.4), as the client reads them.
async fn send(
    mut json: ChargedAnswer,
    socket: &mut Session,
    outbox: &UnsentBytes,
) -> Result<(), Closed> {
    let length = json.length();
    if length <= FRAME_BYTES {
        let whole = json.piece(length).await.map_err(|_| Closed)?;
        socket.text(&*String::from_utf8_lossy(whole.trim_ascii_end())).await?;
        outbox.put(length);
        outbox.room().await;
        return Ok(());
    }
    socket.continuation(Item::FirstText(Bytes::new())).await?;
    while json.length() > 0 {
        let piece = json.piece(PIECE_BYTES).await.map_err(|_| Closed)?;
        let length = piece.len();
        let frame = match json.length() {
            0 => Item::Last(piece.slice(..piece.trim_ascii_end().len())),
            _ => Item::Continue(piece),
        };
        socket.continuation(frame).await?;
        outbox.put(length);
        outbox.room().await;
    }
    Ok(())
}

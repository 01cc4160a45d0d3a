//! Hands an HTTP/2 request that is not gRPC to the web server's routes. A proxy sends probes and
//! JSON over the same connection as gRPC, and actix can serve HTTP/2 only if it owns the whole
//! connection.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::pin;
use std::rc::Rc;
use std::time::SystemTime;

use actix_http::body::{BodySize, BoxBody, MessageBody};
use actix_http::error::PayloadError;
use actix_http::header::{HOST, HeaderName, HeaderValue, HttpDate};
use actix_http::{HttpMessage, Method, Payload, Version};
use actix_web::dev::Extensions;
use futures_util::future::LocalBoxFuture;
use futures_util::{FutureExt, stream};
use h2::RecvStream;
use http::header::{CONTENT_LENGTH, DATE, EXPECT};
use http::{Request, Response, StatusCode};
use quorate_actors::gateway::auth::origin::Origin;
use quorate_etcd::Error;
use tokio::sync::watch;

use super::message_writer::Responses;
use super::serve_call::Client;
use crate::accept::hangup::Hangup;
use crate::accept::{PeerCertificate, Scheme, Surplus};

/// Headers that HTTP/2 forbids (RFC 9113 §8.2.2).
const OF_HTTP_1: [&str; 4] = ["connection", "keep-alive", "transfer-encoding", "upgrade"];

/// The routes of the client address.
pub(crate) type WebServer =
    Rc<dyn Fn(actix_http::Request) -> LocalBoxFuture<'static, actix_http::Response<BoxBody>>>;

/// The routes, with what they need to know of one connection.
pub(super) struct Web {
    pub(super) server: WebServer,
    pub(super) from: Option<SocketAddr>,
    pub(super) data: Extensions,
}

pub(super) async fn serve(client: &Client, request: Request<RecvStream>, mut out: Responses<'_>) {
    // This limits the number of waiting requests, and enlarges the connection's window for their
    // bodies.
    let length =
        request.headers().get(CONTENT_LENGTH).and_then(|it| it.to_str().ok()?.parse().ok());
    let length = if request.body().is_end_stream() { length.or(Some(0)) } else { length };
    let Ok(waiting) = client.intake.leave_unread(length.unwrap_or(usize::MAX)) else {
        return out.refuse_plain(StatusCode::SERVICE_UNAVAILABLE);
    };
    if out.unless_canceled(client.backlog.room().map(Ok)).await.is_err() {
        return;
    }
    let expected = request.headers().get(EXPECT);
    if expected.is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(b"100-continue")) {
        out.send_continue();
    }
    let (canceled, hangup) = watch::channel(false);
    let Some(request) = client.web.convert(request, Hangup(hangup)) else {
        return out.refuse_plain(StatusCode::BAD_REQUEST);
    };
    let mut answering = (client.web.server)(request);
    let Ok(response) = out.unless_canceled((&mut answering).map(Ok)).await else {
        // As by HTTP/1.1, a request that has begun keeps its slot and runs to its end.
        canceled.send_replace(true);
        return drop(answering.await);
    };
    // Watches and downloads have limits of their own.
    let _waiting = (response.body().size() != BodySize::Stream).then_some(waiting);
    // A stream that is dropped before its end is reset.
    let _ = send(client, response, &mut out).await;
}

impl Web {
    /// actix has its own version of the crate `http`, so each part is converted.
    fn convert(&self, request: Request<RecvStream>, hangup: Hangup) -> Option<actix_http::Request> {
        let (parts, body) = request.into_parts();
        let mut request = actix_http::Request::with_payload(payload(body));
        let head = request.head_mut();
        head.version = Version::HTTP_2;
        head.peer_addr = self.from;
        head.method = Method::from_bytes(parts.method.as_str().as_bytes()).ok()?;
        head.uri = parts.uri.path_and_query()?.as_str().parse().ok()?;
        for (name, value) in &parts.headers {
            let name = HeaderName::from_bytes(name.as_ref()).ok()?;
            head.headers.append(name, HeaderValue::from_bytes(value.as_bytes()).ok()?);
        }
        if let Some(authority) = parts.uri.authority() {
            head.headers.insert(HOST, authority.as_str().parse().ok()?);
        }
        self.attach::<Origin>(&request);
        self.attach::<Scheme>(&request);
        self.attach::<PeerCertificate>(&request);
        self.attach::<Surplus>(&request);
        request.extensions_mut().insert(hangup);
        Some(request)
    }

    fn attach<T: Clone + 'static>(&self, request: &actix_http::Request) {
        if let Some(data) = self.data.get::<T>() {
            request.extensions_mut().insert(data.clone());
        }
    }
}

fn payload(body: RecvStream) -> Payload {
    let pieces = stream::unfold(body, async |mut body| {
        let piece = body.data().await?.and_then(|piece| {
            body.flow_control().release_capacity(piece.len())?;
            Ok(piece)
        });
        Some((piece.map_err(|_| PayloadError::Incomplete(None)), body))
    });
    // Fused, because handlers may poll the body again after its end.
    Payload::Stream { payload: Box::pin(futures_util::StreamExt::fuse(pieces)) }
}

async fn send(
    client: &Client,
    response: actix_http::Response<BoxBody>,
    out: &mut Responses<'_>,
) -> Result<(), Error> {
    let (head, body) = response.into_parts();
    let mut builder = Response::builder().status(head.status().as_u16());
    for (name, value) in
        head.headers().iter().filter(|(name, _)| !OF_HTTP_1.contains(&name.as_str()))
    {
        builder = builder.header(name.as_str(), value.as_bytes());
    }
    let may_have_body = ![204, 304].contains(&head.status().as_u16());
    if let BodySize::Sized(length) = body.size()
        && may_have_body
        && !head.headers().contains_key(CONTENT_LENGTH.as_str())
    {
        builder = builder.header(CONTENT_LENGTH, length);
    }
    let builder = builder.header(DATE, HttpDate::from(SystemTime::now()).to_string());
    out.start_with(builder.body(()).map_err(|_| Error::CANCELED)?)?;
    let max_wait = client.api.settings.queues.client_timeout;
    let mut body = pin!(body);
    while let Some(piece) =
        out.unless_canceled(poll_fn(|context| body.as_mut().poll_next(context)).map(Ok)).await?
    {
        out.send_plain(piece.map_err(|_| Error::CANCELED)?, max_wait).await?;
    }
    out.end_plain()
}

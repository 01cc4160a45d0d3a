//! The JSON gateway: etcd's calls as HTTP POSTs under `/v3`.

use actix_http::{RequestHead, Response};
use actix_web::body::BoxBody;
use actix_web::http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderName, HeaderValue};
use actix_web::http::{ConnectionType, StatusCode};
use actix_web::{HttpRequest, HttpResponse};
use quorate_core::gateway::Way;
use quorate_etcd::{Code, Error, json};
use quorate_net::tls::certificate::common_name;

use super::{Api, Credentials};
use crate::accept::{OnConnection, PeerCertificate, Scheme};
use crate::http::{acked, idempotency, meter};

mod body;
mod chunked;
pub(crate) mod object_splitter;
mod probes;
mod routes;
mod streams;
mod unary;
mod websocket;

pub(crate) use probes::probes;
pub(crate) use routes::{calls, other_versions};
pub(crate) use unary::FastPath;

const TOKEN: HeaderName = HeaderName::from_static("grpc-metadata-token");
const HAS_LEADER: HeaderName = HeaderName::from_static("grpc-metadata-hasleader");

/// Reads a request's token, certificate and `Idempotency-Key`.
fn credentials(api: &Api, request: &HttpRequest) -> Result<Credentials, Error> {
    credentials_of(api, request.head(), request)
}

fn credentials_of(
    api: &Api,
    head: &RequestHead,
    request: &impl OnConnection,
) -> Result<Credentials, Error> {
    let certificate = request.of_connection::<PeerCertificate>();
    let header = head.headers.get(TOKEN).or_else(|| head.headers.get(AUTHORIZATION));
    let header = header.map(HeaderValue::as_bytes);
    let numbers = idempotency(&head.headers).and_then(|key| Ok((key, acked(&head.headers)?)));
    let (key, acked) = numbers.map_err(|it| Error::new(Code::InvalidArgument, it.message))?;
    Ok(Credentials {
        way: Way::EtcdJson,
        socket: None,
        meter: meter(&api.gateway, head),
        token: header.and_then(|header| Credentials::token_of(&String::from_utf8_lossy(header))),
        certificate_name: certificate.and_then(|certificate| common_name(&certificate.0)),
        requires_leader: head.headers.get(HAS_LEADER).is_some_and(|value| value == "true"),
        from: head.peer_addr.map(|address| address.ip()),
        origin: request.origin(),
        is_encrypted: matches!(request.of_connection(), Some(Scheme("https"))),
        idempotency: key,
        acked,
        version: super::metrics::ClientVersion::default(),
    })
}

/// The response for a failed call.
fn refusal(error: &Error) -> HttpResponse {
    let status = StatusCode::from_u16(error.code.http_status());
    response(
        status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR),
        BoxBody::new(json::encode_error(error)),
    )
    .into()
}

/// The response if the node takes no call on this connection. Its code makes clients try another node.
pub(crate) fn overloaded(why: &str) -> HttpResponse {
    let mut response = refusal(&Error::new(Code::Unavailable, format!("quorate: {why}")));
    response.head_mut().set_connection_type(ConnectionType::Close);
    response
}

fn response(status: StatusCode, body: BoxBody) -> Response<BoxBody> {
    let mut response = Response::with_body(status, body);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    response
}

/// A response in plain text, as etcd gives outside its calls.
fn plain(status: StatusCode, text: impl Into<String>) -> HttpResponse {
    HttpResponse::build(status).content_type("text/plain; charset=utf-8").body(text.into())
}

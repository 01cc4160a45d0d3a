//! Reads the headers of a call.

use std::time::Duration;

use h2::RecvStream;
use http::header::{AUTHORIZATION, CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderName, HeaderValue, Request};
use quorate_etcd::{Code, Error};
use quorate_protocol::wire::client::Failure;
use tokio::time::Instant;

use crate::etcd::Credentials;
use crate::etcd::method::Method;
use crate::etcd::metrics::ClientVersion;
use crate::http::idempotency;

static ENCODING: HeaderName = HeaderName::from_static("grpc-encoding");
static HAS_LEADER: HeaderName = HeaderName::from_static("hasleader");
static ACKED: HeaderName = HeaderName::from_static(idempotency::ACKED);
static IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
static TIMEOUT: HeaderName = HeaderName::from_static("grpc-timeout");
static VERSION: HeaderName = HeaderName::from_static("client-api-version");
static TOKEN: HeaderName = HeaderName::from_static("token");

pub(super) struct Metadata {
    pub(super) method: &'static Method,
    pub(super) credentials: Credentials,
    pub(super) deadline: Option<Instant>,
    /// Whether the call's requests may be compressed.
    pub(super) takes_gzip: bool,
    /// Whether the caller is a Go program, which probably uses etcd's own client.
    pub(super) is_from_go: bool,
}

impl Metadata {
    pub(super) fn of(request: &Request<RecvStream>, known: &Credentials) -> Result<Self, Error> {
        let headers = request.headers();
        let path = request.uri().path();
        let unknown = || Error::new(Code::Unimplemented, format!("unknown method {path:.200}"));
        let method = Method::named(path).ok_or_else(unknown)?;
        let takes_gzip = match headers.get(&ENCODING).map(HeaderValue::as_bytes) {
            None | Some(b"identity") => false,
            Some(b"gzip") => true,
            Some(_) => return Err(Error::COMPRESSED),
        };
        let credentials = credentials(headers, known)?;
        // A program may put its own name before `grpc-go/` in the user agent.
        let names = headers.get(USER_AGENT).map(HeaderValue::as_bytes).unwrap_or_default();
        let is_from_go = names.split(|byte| *byte == b' ').any(|it| it.starts_with(b"grpc-go/"));
        Ok(Self { method, credentials, deadline: deadline(headers)?, takes_gzip, is_from_go })
    }
}

pub(super) fn is_grpc(request: &Request<RecvStream>) -> bool {
    let content_type = request.headers().get(CONTENT_TYPE).map(HeaderValue::as_bytes);
    let essence = content_type.and_then(|value| value.split(|byte| *byte == b';').next());
    request.method() == http::Method::POST
        && matches!(essence, Some(b"application/grpc" | b"application/grpc+proto"))
}

fn credentials(headers: &HeaderMap, known: &Credentials) -> Result<Credentials, Error> {
    if let Some(meter) = &known.meter {
        meter.introduce(|| headers.get(USER_AGENT).map(HeaderValue::as_bytes));
    }
    let token = headers.get(&TOKEN).or_else(|| headers.get(AUTHORIZATION));
    let token = token.map(|token| String::from_utf8_lossy(token.as_bytes()));
    let values = |name: &HeaderName| headers.get_all(name).into_iter().map(HeaderValue::as_bytes);
    let invalid = |failure: Failure| Error::new(Code::InvalidArgument, failure.message);
    let key = idempotency::parse(values(&IDEMPOTENCY_KEY)).map_err(invalid)?;
    Ok(Credentials {
        token: token.and_then(|token| Credentials::token_of(&token)),
        requires_leader: headers.get(&HAS_LEADER).is_some_and(|value| value == "true"),
        idempotency: key,
        acked: idempotency::acked(values(&ACKED)).map_err(invalid)?,
        version: ClientVersion::of(headers.get(&VERSION).map(HeaderValue::as_bytes)),
        ..known.clone()
    })
}

fn deadline(headers: &HeaderMap) -> Result<Option<Instant>, Error> {
    let Some(header) = headers.get(&TIMEOUT) else { return Ok(None) };
    match duration(header.as_bytes()) {
        Some(Duration::ZERO) => Err(Error::DEADLINE_EXCEEDED),
        Some(timeout) => Ok(Instant::now().checked_add(timeout)),
        None => {
            let text =
                "quorate: `grpc-timeout` must be a number and one of the units H, M, S, m, u, n";
            Err(Error::new(Code::Internal, text))
        }
    }
}

fn duration(text: &[u8]) -> Option<Duration> {
    let (unit, number) = text.split_last()?;
    let unit = match unit {
        b'H' => Duration::from_secs(3_600),
        b'M' => Duration::from_secs(60),
        b'S' => Duration::from_secs(1),
        b'm' => Duration::from_millis(1),
        b'u' => Duration::from_micros(1),
        b'n' => Duration::from_nanos(1),
        _ => return None,
    };
    unit.checked_mul(str::from_utf8(number).ok()?.parse().ok()?)
}

//! Explains why an HTTP request failed. This preserves the reason that a node gives for a refusal,
//! because ureq's own error contains only the status code.

use quorate_net::tls;
use ureq::http::{Request, Response};
use ureq::middleware::MiddlewareNext;
use ureq::{Body, Error, SendBody};

/// The most bytes to read from an error response.
const BODY_BYTES: u64 = 16 << 10;

/// How the plain text of a failed probe begins.
pub const NOT_READY: &str = "not ready: ";
/// How that text goes on at a member that has not yet taken over etcd's directory.
pub const TAKEOVER: &str = "takeover of etcd: ";

/// An HTTP error status with the node's message.
#[derive(Debug, thiserror::Error)]
#[error("{message} (HTTP {status})")]
pub struct Refusal {
    /// The HTTP status.
    pub status: u16,
    message: String,
}

/// The refusals that share their HTTP status with others, and that callers tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusalKind {
    /// The member has not yet taken over etcd's directory.
    Takeover,
    /// The node is not ready for another reason.
    NotReady,
    /// Anything else.
    Other,
}

impl Refusal {
    /// What the node's message means.
    #[must_use]
    pub fn kind(&self) -> RefusalKind {
        match self.not_ready() {
            Some(why) if why.starts_with(TAKEOVER) => RefusalKind::Takeover,
            Some(_) => RefusalKind::NotReady,
            None => RefusalKind::Other,
        }
    }

    /// Why a node is not ready, if this is the answer of its `/readyz`.
    pub fn not_ready(&self) -> Option<&str> {
        self.message.strip_prefix(NOT_READY)
    }

    /// The refusal inside an error, if it is one.
    pub fn of(error: &Error) -> Option<&Self> {
        let Error::Other(inner) = error else { return None };
        inner.downcast_ref()
    }
}

/// Middleware that turns a status of 400 or more into an error with the node's message, if any.
///
/// # Errors
/// That error, or the request's own.
pub fn keep_reason(
    request: Request<SendBody<'_>>,
    next: MiddlewareNext<'_>,
) -> Result<Response<Body>, Error> {
    let mut response = next.handle(request)?;
    let status = response.status().as_u16();
    if status < 400 {
        return Ok(response);
    }
    Err(of_status(status, message_of(response.body_mut())))
}

/// The error for a status and the node's message.
pub fn of_status(status: u16, message: Option<String>) -> Error {
    match (status, message) {
        // For a missing token or CA the command line has advice of its own.
        (401 | 426, _) | (_, None) => Error::StatusCode(status),
        (_, Some(message)) => Error::Other(Box::new(Refusal { status, message })),
    }
}

pub(crate) fn message_of(body: &mut Body) -> Option<String> {
    let bytes = body.with_config().limit(BODY_BYTES).read_to_vec().ok()?;
    if bytes.starts_with(NOT_READY.as_bytes()) || bytes.starts_with(b"not alive: ") {
        return Some(String::from_utf8_lossy(&bytes).trim_end().to_owned());
    }
    crate::socket::message_of(&bytes)
}

/// Whether a request that ended with this error may have been executed.
pub fn leaves_doubt(error: &Error) -> bool {
    if let Error::Io(error) = error {
        return error.kind() != std::io::ErrorKind::ConnectionRefused;
    }
    let is_refused =
        Refusal::of(error).is_some_and(|it| matches!(it.status, 400..=499 | 501 | 503));
    !is_refused && !matches!(error, Error::StatusCode(..500))
}

/// Why a request over HTTP failed.
pub fn plain(error: &Error) -> String {
    match error {
        Error::Other(error) => error.to_string(),
        Error::Io(error) => tls::plain(error),
        Error::Rustls(error) => tls::plain(&std::io::Error::other(error.clone())),
        Error::StatusCode(426) => {
            "it takes encrypted connections only: name its CA with --ca or QUORATE_CA".to_owned()
        }
        _ => error.to_string(),
    }
}

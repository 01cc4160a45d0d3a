//! Classifies and logs failures to connect to a peer.

use std::io;
use std::time::{Duration, Instant};

use quorate_core::bootstrap::Answer;
use quorate_net::tls;
use tokio_tungstenite::tungstenite;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::http::StatusCode;

use super::dial_address::Dial;
use crate::runtime::logging::Repeated;

/// Why there is no connection.
#[derive(Clone)]
pub struct NoConnection {
    /// The reason, for the log.
    pub why: String,
    /// The reason, for decisions.
    pub cause: Cause,
    /// How the failure counts during a first start.
    pub(super) answer: Answer,
}

/// The failures of a connection that callers tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Nothing listens at the peer's address.
    NothingListens,
    /// The other end has dropped the connection, as a proxy does whose node has stopped.
    Dropped,
    /// The attempt has timed out, so a longer timeout might help.
    Late,
    /// Anything else.
    Other,
}

impl Cause {
    fn of_io(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::ConnectionRefused => Self::NothingListens,
            io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe => Self::Dropped,
            _ => Self::Other,
        }
    }

    fn of_websocket(error: &tungstenite::Error) -> Self {
        match error {
            tungstenite::Error::Io(error) => Self::of_io(error),
            tungstenite::Error::Protocol(
                ProtocolError::HandshakeIncomplete | ProtocolError::ResetWithoutClosingHandshake,
            ) => Self::Dropped,
            _ => Self::Other,
        }
    }
}

impl NoConnection {
    /// The peer has given no usable answer.
    #[must_use]
    pub fn silent(why: String) -> Self {
        Self { why, cause: Cause::Other, answer: Answer::Silent }
    }

    pub(super) fn unverified(why: String) -> Self {
        Self { why, cause: Cause::Other, answer: Answer::Unverified }
    }
}

impl From<tungstenite::Error> for NoConnection {
    fn from(error: tungstenite::Error) -> Self {
        Self { cause: Cause::of_websocket(&error), ..Self::silent(error.to_string()) }
    }
}

/// Limits the warnings about an unreachable peer to one a minute for each reason.
#[derive(Default)]
pub(super) struct DialErrors {
    said: Repeated,
    /// When the peer became unreachable.
    since: Option<Instant>,
}

/// Nothing is logged for this long, so that nodes started together can find each other quietly.
const QUIET_TIME: Duration = Duration::from_secs(1);

impl DialErrors {
    pub(super) fn say(&mut self, dial: &Dial, error: &str) {
        let since = *self.since.get_or_insert_with(Instant::now);
        if since.elapsed() >= QUIET_TIME && self.said.is_due(error) {
            log::warn!("peer: cannot reach node {} at {}: {error}", dial.peer, dial.way.address);
        }
    }
}

/// Rewords why a connection ended, for the log. The libraries report a protocol error when the
/// other process has simply exited.
pub(crate) fn plain_end(why: &str) -> &str {
    let signs = ["without closing handshake", "without sending TLS close_notify"];
    let is_gone = signs.iter().any(|sign| why.contains(sign));
    if is_gone { "its process has ended, or is out of reach" } else { why }
}

/// Why the connection did not become a websocket. A proxy whose node is down closes the connection
/// or answers with a 5xx status: that counts as silence.
pub(super) fn not_upgraded(error: tungstenite::Error) -> NoConnection {
    let why = format!("not a peer address: {error}");
    let cause = Cause::of_websocket(&error);
    match error {
        // With TLS 1.3 a certificate is refused after the handshake.
        tungstenite::Error::Io(error) => plain(error),
        tungstenite::Error::Http(answer) if answer.status() == StatusCode::UPGRADE_REQUIRED => {
            let why = "it takes encrypted connections only: set tls.mode = \"accept\" here, too";
            NoConnection::unverified(why.to_owned())
        }
        tungstenite::Error::Http(answer) if answer.status().is_client_error() => {
            NoConnection { cause, ..NoConnection::unverified(why) }
        }
        _ => NoConnection { cause, ..NoConnection::silent(why) },
    }
}

/// Classifies an I/O error from connecting.
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(super) fn plain(error: io::Error) -> NoConnection {
    let failure = match error.kind() {
        io::ErrorKind::ConnectionRefused => NoConnection::silent("connection refused".to_owned()),
        // tokio-rustls reports failures of TLS itself with this kind.
        io::ErrorKind::InvalidData => NoConnection::unverified(tls::plain(&error)),
        _ => NoConnection::silent(tls::plain(&error)),
    };
    NoConnection { cause: Cause::of_io(&error), ..failure }
}

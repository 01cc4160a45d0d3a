//! Classifies and logs failures to connect to a peer.

use std::io;
use std::time::{Duration, Instant};

use quorate_core::founding::Answer;
use quorate_net::tls;
use tokio_tungstenite::tungstenite;
use tokio_tungstenite::tungstenite::http::StatusCode;

use super::dial_address::Dial;
use crate::runtime::log_target;
use crate::runtime::logging::Repeated;

/// The reason if nothing listens at a peer's address.
pub(super) const REFUSED: &str = "connection refused";

/// Why there is no connection.
pub struct NoConnection {
    /// The reason, for the log.
    pub why: String,
    /// How the failure counts during a first start.
    pub(super) answer: Answer,
    /// Whether the attempt timed out, so that a longer timeout might help.
    pub(crate) is_late: bool,
}

impl NoConnection {
    pub(super) fn silent(why: String) -> Self {
        Self { why, answer: Answer::Silent, is_late: false }
    }

    pub(super) fn unverified(why: String) -> Self {
        Self { why, answer: Answer::Unverified, is_late: false }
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
            log::warn!(
                target: log_target::PEER_DIAL_ERRORS,
                "peer: cannot reach node {} at {}: {error}", dial.peer, dial.way.address
            );
        }
    }
}

/// Rewords why a connection ended, for the log. The libraries report a protocol error when the
/// other process has simply exited.
pub fn plain_end(why: &str) -> &str {
    let signs = ["without closing handshake", "reached EOF", "without sending TLS close_notify"];
    let is_gone = signs.iter().any(|sign| why.contains(sign));
    if is_gone { "its process has ended, or is out of reach" } else { why }
}

/// Why the connection did not become a websocket. A proxy whose node is down closes the connection
/// or answers with a 5xx status: that counts as silence.
pub(super) fn not_upgraded(error: tungstenite::Error) -> NoConnection {
    let why = format!("not a peer address: {error}");
    match error {
        // With TLS 1.3 a certificate is refused after the handshake.
        tungstenite::Error::Io(error) => plain(error),
        tungstenite::Error::Http(answer) if answer.status() == StatusCode::UPGRADE_REQUIRED => {
            let why = "it takes encrypted connections only: set tls.mode = \"accept\" here, too";
            NoConnection::unverified(why.to_owned())
        }
        tungstenite::Error::Http(answer) if answer.status().is_client_error() => {
            NoConnection::unverified(why)
        }
        _ => NoConnection::silent(why),
    }
}

/// Classifies an I/O error from connecting.
#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(super) fn plain(error: io::Error) -> NoConnection {
    match error.kind() {
        io::ErrorKind::ConnectionRefused => NoConnection::silent(REFUSED.to_owned()),
        // tokio-rustls reports failures of TLS itself with this kind.
        io::ErrorKind::InvalidData => NoConnection::unverified(tls::plain(&error)),
        _ => NoConnection::silent(tls::plain(&error)),
    }
}

//! Finds out who makes a call.

use std::net::IpAddr;
use std::sync::Arc;

use quorate_actors::gateway::auth::caller::Caller;
use quorate_actors::gateway::auth::origin::Origin;
use quorate_actors::monitoring::client_stats::Meter;
use quorate_core::gateway::Way;
use quorate_etcd::Error;
use quorate_net::tls::certificate::CommonName;

use crate::http::idempotency::IdempotencyKey;

/// What a transport knows about a call before it reads the request.
#[derive(Clone)]
pub(super) struct Credentials {
    /// The transport.
    pub(super) way: Way,
    /// Identifies the connection, if it can carry many calls at a time.
    pub(super) socket: Option<u64>,
    /// The meter of the connection.
    pub(super) meter: Option<Arc<Meter>>,
    /// The token that the client sent.
    pub(super) token: Option<String>,
    /// The common name of the client's verified certificate. A token takes precedence.
    pub(super) certificate_name: Option<CommonName>,
    /// The client's address.
    pub(super) from: Option<IpAddr>,
    /// Where the connection comes from.
    pub(super) origin: Origin,
    /// Whether the connection uses TLS.
    pub(super) is_encrypted: bool,
    /// The session and request id of `Idempotency-Key`.
    pub(super) idempotency: Option<IdempotencyKey>,
    /// The id of `Idempotency-Acked`; 0 for none.
    pub(super) acked: u64,
    /// Whether a stream must end when the node has no leader: the metadata `hasleader`.
    pub(super) requires_leader: bool,
    /// The API version that etcd's own client reports in its metadata.
    pub(super) version: super::metrics::ClientVersion,
}

impl Credentials {
    /// Reads `TOKEN` or `Bearer TOKEN`. Other schemes are meant for a proxy in front of the node.
    pub(super) fn token_of(header: &str) -> Option<String> {
        let header = header.trim();
        match header.split_once(' ') {
            Some((scheme, token)) => {
                scheme.eq_ignore_ascii_case("bearer").then(|| token.trim().to_owned())
            }
            None => (!header.is_empty()).then(|| header.to_owned()),
        }
    }

    pub(super) fn caller(&self) -> Caller {
        match (&self.token, &self.certificate_name) {
            (Some(token), _) => Caller::with_login(token),
            (None, Some(it)) if it.is_only => Caller::with_certificate(&it.name),
            (None, Some(it)) => Caller::with_user_name(&it.name),
            (None, None) => Caller::with_token(None),
        }
    }

    /// The error if these credentials are not accepted.
    pub(super) fn refusal(&self) -> Error {
        match (&self.token, &self.certificate_name) {
            (Some(_), _) => Error::INVALID_TOKEN,
            (None, Some(_)) => Error::PERMISSION_DENIED,
            (None, None) => Error::USER_EMPTY,
        }
    }
}

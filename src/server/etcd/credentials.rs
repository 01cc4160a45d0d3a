//! Finds out who makes a call.

use std::net::IpAddr;

use quorate_actors::access::caller::Caller;
use quorate_core::gateway::Way;
use quorate_etcd::Error;

/// What a transport knows about a call before it reads the request.
#[derive(Clone)]
pub(super) struct Credentials {
    /// The transport.
    pub(super) way: Way,
    /// The number of a connection that has many calls at a time.
    pub(super) socket: Option<u64>,
    /// The token that the client sent.
    pub(super) token: Option<Token>,
    /// The common name of the client's verified certificate. A token takes precedence.
    pub(super) certificate_name: Option<String>,
    /// The client's address.
    pub(super) from: Option<IpAddr>,
    /// Whether the connection uses TLS.
    pub(super) is_encrypted: bool,
    /// The session and request id of `Idempotency-Key`.
    pub(super) idempotency: Option<(u64, u64)>,
    /// Whether a stream must end when the node has no leader: the metadata `hasleader`.
    pub(super) requires_leader: bool,
}

/// A token, by the way it was sent.
#[derive(Clone)]
pub(super) enum Token {
    /// Without a scheme, as etcd's clients send a login token.
    Bare(String),
    /// With `Bearer`, which means the same as on Quorate's own HTTP paths.
    Bearer(String),
}

impl Credentials {
    /// Reads `TOKEN` or `Bearer TOKEN`. Other schemes are meant for a proxy in front of the node.
    pub(super) fn token_of(header: &str) -> Option<Token> {
        let header = header.trim();
        match header.split_once(' ') {
            Some((scheme, token)) => scheme
                .eq_ignore_ascii_case("bearer")
                .then(|| Token::Bearer(token.trim().to_owned())),
            None => (!header.is_empty()).then(|| Token::Bare(header.to_owned())),
        }
    }

    pub(super) fn caller(&self) -> Caller {
        match (&self.token, &self.certificate_name) {
            (None, Some(name)) => Caller::with_certificate(name),
            (None, None) => Caller::with_token(None),
            (Some(Token::Bare(token)), _) => Caller::with_login(token),
            (Some(Token::Bearer(token)), _) => Caller::with_token(Some(token)),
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

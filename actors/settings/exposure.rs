//! Whom a node lets in without credentials, and the tokens with which its store begins.

use quorate_protocol::wire::client::TokenHash;

/// What a node's configuration says about other machines. The default is a node on loopback.
#[derive(Clone, Debug, Default)]
pub struct Exposure {
    /// Whether other machines are treated like this one.
    pub is_open: bool,
    /// Whether other machines can connect as clients without a certificate.
    pub has_public_clients: bool,
    /// Whether other machines can connect as peers without a certificate or a secret.
    pub has_public_peers: bool,
    /// If present, the node serves nobody until tokens are required.
    pub first_tokens: Option<FirstTokens>,
}

impl Exposure {
    /// Whether other machines can connect as clients, and are refused without a token.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.has_public_clients && !self.is_open
    }
}

/// The hashes of the tokens that a node creates in a store that requires none.
#[derive(Clone, Copy, Debug)]
pub struct FirstTokens {
    /// The first admin's.
    pub admin: TokenHash,
    /// The one with which an empty node finds its cluster.
    pub join: Option<TokenHash>,
}

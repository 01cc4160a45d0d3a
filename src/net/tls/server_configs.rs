//! Chooses a key exchange for which the client has already sent its key.
//!
//! rustls takes P-384 whenever both sides have it, and otherwise follows the client's order
//! (`rustls:src/server/hs.rs`). Go, Java and OpenSSL list P-384, but send a key only for their first
//! groups, so each would need a second hello. P-384 is therefore left out, unless it is the client's
//! first choice. A post-quantum group wins in both cases.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;
use rustls::{Error, NamedGroup, ServerConfig};

/// A server's configuration, with and without P-384.
#[derive(Clone, Debug)]
pub(super) struct ServerConfigs {
    pub(super) all: Arc<ServerConfig>,
    without_p384: Arc<ServerConfig>,
}

impl ServerConfigs {
    pub(super) fn new(
        provider: &Arc<CryptoProvider>,
        build: impl Fn(Arc<CryptoProvider>) -> Result<ServerConfig, Error>,
    ) -> Result<Self, Error> {
        let all = Arc::new(build(Arc::clone(provider))?);
        let mut fewer = CryptoProvider::clone(provider);
        fewer.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
        let is_empty = fewer.kx_groups.is_empty();
        let without_p384 = if is_empty { Arc::clone(&all) } else { build(fewer.into())?.into() };
        Ok(Self { all, without_p384 })
    }

    /// The configuration for a client that offers these groups, in its order of preference.
    pub(super) fn for_groups(&self, offered: &[NamedGroup]) -> Arc<ServerConfig> {
        use NamedGroup::{X25519, secp256r1, secp384r1};
        let first = offered.iter().find(|group| matches!(group, X25519 | secp256r1 | secp384r1));
        Arc::clone(if first == Some(&secp384r1) { &self.all } else { &self.without_p384 })
    }
}

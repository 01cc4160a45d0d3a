//! Chooses the provider of TLS's cryptography, by the features that the program has turned on.
//!
//! With two providers compiled in, rustls's own builders panic anywhere in the program
//! (`rustls:src/crypto/mod.rs`). So a program must be able to leave ours out.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// The provider of the feature `aws-lc-rs`. It wins over `ring`, which is on by default.
#[cfg(feature = "aws-lc-rs")]
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

/// The provider of the feature `ring`. rustls deprecates it only because it has no post-quantum key
/// exchange.
#[cfg(all(feature = "ring", not(feature = "aws-lc-rs")))]
#[must_use]
#[expect(deprecated, reason = "ring is small and builds with what links Rust")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// The provider that the program has installed, or has chosen by rustls's own features.
///
/// # Panics
/// Like rustls's builders, if the program has done neither.
#[cfg(not(any(feature = "ring", feature = "aws-lc-rs")))]
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::clone(rustls::ClientConfig::builder().crypto_provider())
}

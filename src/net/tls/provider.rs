//! Chooses the provider of TLS's cryptography, by the features that the program has turned on.
//!
//! With two providers compiled in, rustls's own builders panic anywhere in the program
//! (`rustls:src/crypto/mod.rs`). So a program must be able to leave ours out.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::crypto::CryptoProvider;

/// The provider of the feature `aws-lc-rs`. It wins over `ring`, which is on by default.
#[cfg(feature = "aws-lc-rs")]
#[must_use]
pub fn provider() -> Arc<CryptoProvider> {
    cheapest_first(rustls::crypto::aws_lc_rs::default_provider())
}

/// The provider of the feature `ring`. rustls deprecates it only because it has no post-quantum key
/// exchange.
#[cfg(all(feature = "ring", not(feature = "aws-lc-rs")))]
#[must_use]
#[expect(deprecated, reason = "ring is small and builds with what links Rust")]
pub fn provider() -> Arc<CryptoProvider> {
    cheapest_first(rustls::crypto::ring::default_provider())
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

/// A client sends a key for its first group. rustls lists P-384 before X25519, which is much faster.
#[cfg(any(feature = "ring", feature = "aws-lc-rs"))]
fn cheapest_first(mut provider: CryptoProvider) -> Arc<CryptoProvider> {
    provider.kx_groups.sort_by_key(|group| group.name() == rustls::NamedGroup::secp384r1);
    Arc::new(provider)
}

fn has_p521() -> bool {
    let schemes = provider().signature_verification_algorithms.supported_schemes();
    schemes.contains(&SignatureScheme::ECDSA_NISTP521_SHA512)
}

/// Adds how to get P-521 to a message, if this build lacks it.
pub(super) fn with_cure(message: &str) -> String {
    if has_p521() {
        return message.to_owned();
    }
    format!(
        "{message}. For P-521 keys or ECDSA with SHA-512, use the binary of a release, or build \
         with `--features aws-lc-rs`"
    )
}

/// Describes a key that this build cannot use.
pub(super) fn other_key() -> String {
    let curves = if has_p521() { "P-256, P-384 or P-521" } else { "P-256 or P-384" };
    with_cure(&format!(
        "a key of an unsupported type or size: use RSA of 2048 to 4096 bits, ECDSA {curves}, or \
         Ed25519"
    ))
}

//! Finds the CAs that the operating system trusts.

use std::path::{Path, PathBuf};

use super::{Files, Keyring, Pair, Role, Rules};

/// Where distributions and macOS keep them.
const BUNDLES: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The file with the system's CAs, if it has one.
#[must_use]
pub fn system_bundle() -> Option<&'static Path> {
    BUNDLES.into_iter().map(Path::new).find(|path| path.exists())
}

/// A client's keyring that trusts the system's CAs, or those in `SSL_CERT_FILE`, as OpenSSL does.
///
/// # Errors
/// If the system has none, or a file cannot be used.
pub fn system_keyring(own: Option<Pair>) -> Result<Keyring, String> {
    let named = std::env::var_os("SSL_CERT_FILE").filter(|file| !file.is_empty());
    let ca = named.map(PathBuf::from).or_else(|| system_bundle().map(PathBuf::from));
    let ca = ca.ok_or("this machine trusts no CA: name one (Builder::ca, --ca, QUORATE_CA)")?;
    let rules = Rules { skips_damaged_cas: true, ..Rules::default() };
    Keyring::with_rules(Files { ca, own }, Role::Client, rules)
}

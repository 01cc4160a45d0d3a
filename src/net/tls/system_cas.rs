//! Finds the CAs that the operating system trusts.

use std::path::PathBuf;

use super::{Files, Keyring, Pair, Role, Rules};

/// The file that `SSL_CERT_FILE` names, or else the one with the system's CAs, if it has one. A
/// keyring needs a path rather than certificates, because it reloads them.
#[must_use]
pub fn system_bundle() -> Option<PathBuf> {
    match std::env::var_os(openssl_probe::ENV_CERT_FILE) {
        // If that file is missing, the probe would trust all of the system's CAs instead.
        Some(named) if !named.is_empty() => Some(named.into()),
        // The probe does not know this system.
        _ if cfg!(target_os = "macos") => Some("/etc/ssl/cert.pem".into()),
        _ => openssl_probe::probe().cert_file,
    }
}

/// A client's keyring that trusts the CAs of [`system_bundle`].
///
/// # Errors
/// If the system has none, or a file cannot be used.
pub fn system_keyring(own: Option<Pair>) -> Result<Keyring, String> {
    let ca = system_bundle()
        .ok_or("this machine trusts no CA: name one (Builder::ca, --ca, QUORATE_CA)")?;
    let rules = Rules { skips_damaged_cas: true, ..Rules::default() };
    Keyring::with_rules(Files { ca, own }, Role::Client, rules)
}

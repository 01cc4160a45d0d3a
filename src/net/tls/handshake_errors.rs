//! Explains why a TLS handshake failed, and how to fix it.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

/// Explains a TLS error in plain words. Other errors keep their own text.
#[must_use]
pub fn plain(error: &io::Error) -> String {
    match inside(error) {
        Some(inner) => explained(inner),
        None => error.to_string(),
    }
}

/// Whether the other side answered, but not in TLS.
#[must_use]
pub fn speaks_no_tls(error: &io::Error) -> bool {
    matches!(inside(error), Some(Error::InvalidMessage(_)))
}

/// Extracts the rustls error that tokio-rustls wraps in an `io::Error`.
fn inside(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

fn explained(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(why) => refused(why),
        Error::InvalidMessage(_) => {
            "it speaks no TLS: set tls.mode on that node, or use neither a CA nor https://"
                .to_owned()
        }
        Error::AlertReceived(alert) => alerted(*alert),
        other => format!("TLS failed: {other}"),
    }
}

fn refused(why: &CertificateError) -> String {
    use CertificateError as E;
    match why {
        E::Expired | E::ExpiredContext { .. } => {
            "its certificate has expired: `quorate certs node N --renew` makes a new one".to_owned()
        }
        E::NotValidYet | E::NotValidYetContext { .. } => {
            "its certificate is not valid yet: are the clocks of both machines right?".to_owned()
        }
        // A recreated CA has the same name as the old one, so the mismatch shows as a bad
        // signature.
        E::UnknownIssuer | E::BadSignature => {
            "its certificate is not signed by a CA that is trusted here: name the cluster's ca.pem (--ca, QUORATE_CA, \
             tls.ca)"
                .to_owned()
        }
        E::NotValidForName | E::NotValidForNameContext { .. } => {
            let names = match why {
                E::NotValidForNameContext { expected, presented } => {
                    let names: Vec<_> = presented.iter().map(|name| bare_name(name)).collect();
                    format!("for another name ({}, not {})", names.join(", "), expected.to_str())
                }
                _ => "for another name".to_owned(),
            };
            let command = "`quorate certs node N --renew --host NAME`";
            format!("its certificate is {names}: {command} adds the missing name")
        }
        E::InvalidPurpose | E::InvalidPurposeContext { .. } => reissue(
            "is not meant for this use",
            "`extendedKeyUsage = clientAuth, serverAuth` (`anyExtendedKeyUsage` is not enough)",
        ),
        E::UnsupportedSignatureAlgorithmContext { .. }
        | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            reissue("is signed with an algorithm that is not supported", "`-sha256` or `-sha384`")
        }
        other => match of_webpki(other) {
            Some(webpki::Error::UnsupportedCertVersion) => reissue(
                "has version 1",
                "any extension, such as `extendedKeyUsage = clientAuth` in openssl's -extfile",
            ),
            Some(webpki::Error::CaUsedAsEndEntity) => {
                reissue("is a CA certificate", "`basicConstraints = CA:FALSE`")
            }
            _ => format!("its certificate is refused: {other}"),
        },
    }
}

/// webpki reports names as `DnsName("db1")` or `IpAddress(10.0.0.1)`.
fn bare_name(name: &str) -> &str {
    name.split_once('(').map_or(name, |(_, inner)| inner.trim_matches(['"', ')']))
}

fn of_webpki(error: &CertificateError) -> Option<&webpki::Error> {
    let CertificateError::Other(other) = error else { return None };
    other.0.downcast_ref()
}

fn reissue(fault: &str, remedy: &str) -> String {
    format!("its certificate {fault}: sign it again with {remedy}")
}

/// Explains the other side's alert about our certificate. With TLS 1.3 it arrives after the
/// handshake.
fn alerted(alert: AlertDescription) -> String {
    match alert {
        AlertDescription::CertificateRequired | AlertDescription::HandshakeFailure => {
            "it asks for a certificate: `quorate certs client NAME` makes one for a client (--cert FILE)"
                .to_owned()
        }
        AlertDescription::CertificateExpired => {
            "it says that this side's certificate has expired: `quorate certs` with --renew makes a new one".to_owned()
        }
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            "it does not trust the CA of this side's certificate: its tls.ca must hold that CA".to_owned()
        }
        other => format!("it ended the TLS handshake with alert {}: its log says why", u8::from(other)),
    }
}

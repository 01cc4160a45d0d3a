//! Explains why a TLS handshake failed, and how to fix it.

use std::io;

use rustls::{AlertDescription, CertificateError, Error};

use super::path::{DAMAGED, INTERMEDIATES, Refusal};
use super::provider::with_cure;

// The words by which `names_failure` knows a failure.
const ITS_CERTIFICATE: &str = "its certificate";
const OUR_CERTIFICATE: &str = "this side's certificate";
const ASKS: &str = "asks for a certificate";
const NO_TLS: &str = "speaks no TLS";
/// What a node takes that refuses a connection without TLS.
pub const ENCRYPTED_ONLY: &str = "encrypted connections only";

/// What a certificate must be signed again with, if its purpose is wrong or it is a CA's.
const USAGES: &str =
    "`extendedKeyUsage = clientAuth, serverAuth` (`anyExtendedKeyUsage` is not enough)";
const NOT_A_CA: &str =
    "`basicConstraints = CA:FALSE`, or add the certificate itself to the file of trusted CAs";

/// A fault and its remedy. Go also knows critical `certificatePolicies`, but webpki does not.
pub(super) const CRITICAL: [&str; 2] = [
    "has a critical extension that is not supported, such as `certificatePolicies`",
    "that extension not marked `critical`",
];

/// Explains a TLS error in plain words. Other errors keep their own text.
#[must_use]
pub fn plain(error: &io::Error) -> String {
    match inside(error) {
        Some(inner) => explained(inner),
        None => error.to_string(),
    }
}

/// Whether the text of a client's error says that a node has answered, but TLS has failed. The
/// client's public errors have only a text for that.
#[must_use]
pub fn names_failure(reason: &str) -> bool {
    let all = [ITS_CERTIFICATE, OUR_CERTIFICATE, ASKS, NO_TLS, ENCRYPTED_ONLY];
    all.iter().any(|words| reason.contains(words))
}

/// Whether the other side answered, but not in TLS.
#[must_use]
pub fn speaks_no_tls(error: &io::Error) -> bool {
    matches!(inside(error), Some(Error::InvalidMessage(_)))
}

/// Extracts the rustls error that tokio-rustls wraps in an `io::Error`.
pub(super) fn inside(error: &io::Error) -> Option<&Error> {
    error.get_ref()?.downcast_ref()
}

fn explained(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(why) => format!("{ITS_CERTIFICATE} {}", refused(why)),
        Error::InvalidMessage(_) => {
            format!("it {NO_TLS}: set tls.mode on that node, or use neither a CA nor https://")
        }
        Error::AlertReceived(alert) => alerted(*alert),
        // A client withholds a certificate whose kind of key the server does not list.
        Error::NoCertificatesPresented => with_cure(&format!("TLS failed: {error}")),
        other => format!("TLS failed: {other}"),
    }
}

/// What is wrong with the other side's certificate, as the rest of a sentence about it.
fn refused(why: &CertificateError) -> String {
    use CertificateError as E;
    match why {
        E::Expired | E::ExpiredContext { .. } => {
            "has expired: `quorate certs node N --renew` makes a new one".to_owned()
        }
        E::NotValidYet | E::NotValidYetContext { .. } => {
            "is not valid yet: are the clocks of both machines right?".to_owned()
        }
        // A recreated CA has the same name as the old one, so the mismatch shows as a bad
        // signature.
        E::UnknownIssuer | E::BadSignature => {
            "is not signed by a CA that is trusted here: name the cluster's ca.pem (--ca, QUORATE_CA, \
             tls.ca)"
                .to_owned()
        }
        E::NotValidForName | E::NotValidForNameContext { .. } => {
            let command = "`quorate certs node N --renew --host NAME`";
            format!("{}: {command} adds the missing name", in_words(why))
        }
        // webpki finds this before it looks for the issuer.
        _ if of_webpki(why) == Some(&webpki::Error::CaUsedAsEndEntity) => {
            let fault = "is not trusted here (--ca, QUORATE_CA, tls.ca), and is a CA's, as \
                         self-signed ones often are";
            reissue(fault, NOT_A_CA)
        }
        _ => in_words(why),
    }
}

/// The same for the faults whose words do not depend on who has found them.
pub(super) fn in_words(why: &CertificateError) -> String {
    use CertificateError as E;
    match why {
        E::NotValidForNameContext { expected, presented } => {
            let names: Vec<_> = presented.iter().map(|name| bare_name(name)).collect();
            format!("is for another name ({}, not {})", names.join(", "), expected.to_str())
        }
        E::NotValidForName => "is for another name".to_owned(),
        E::InvalidPurpose | E::InvalidPurposeContext { .. } => {
            reissue("is not meant for this use", USAGES)
        }
        E::UnsupportedSignatureAlgorithmContext { .. }
        | E::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => other_signature(),
        E::BadEncoding => DAMAGED.to_owned(),
        _ => match (refusal(why), of_webpki(why)) {
            (Some(refusal), _) => refusal.to_string(),
            (None, Some(error)) => webpki_in_words(error),
            (None, None) => format!("cannot be verified ({why})"),
        },
    }
}

fn webpki_in_words(error: &webpki::Error) -> String {
    use webpki::Error as E;
    match error {
        E::CaUsedAsEndEntity => reissue("is the certificate of a CA", NOT_A_CA),
        E::UnsupportedCertVersion => reissue(
            "is X.509 version 1",
            "any extension, such as a subjectAltName in openssl's -extfile",
        ),
        E::UnsupportedCriticalExtension => reissue(CRITICAL[0], CRITICAL[1]),
        E::UnsupportedSignatureAlgorithmContext(_)
        | E::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => other_signature(),
        E::MaximumPathDepthExceeded => format!(
            "has more than {INTERMEDIATES} intermediates: add one of them to the file of trusted CAs"
        ),
        E::MaximumSignatureChecksExceeded
        | E::MaximumPathBuildCallsExceeded
        | E::MaximumNameConstraintComparisonsExceeded => {
            "comes with too many intermediates or names: leave out those that it does not need"
                .to_owned()
        }
        E::CertDistrusted => {
            "depends on a CA that is publicly known not to be trustworthy: use another CA"
                .to_owned()
        }
        E::BadDer
        | E::BadDerTime
        | E::TrailingData(_)
        | E::EmptyEkuExtension
        | E::ExtensionValueInvalid
        | E::InvalidCertValidity
        | E::InvalidNetworkMaskConstraint
        | E::InvalidSerialNumber
        | E::MalformedDnsIdentifier
        | E::MalformedExtensions
        | E::MalformedNameConstraint
        | E::SignatureAlgorithmMismatch => DAMAGED.to_owned(),
        other => format!("cannot be verified ({other})"),
    }
}

fn other_signature() -> String {
    let remedy = with_cure("`-sha256` or `-sha384`");
    reissue("is signed with an algorithm that is not supported", &remedy)
}

/// webpki reports names as `DnsName("db1")` or `IpAddress(10.0.0.1)`.
fn bare_name(name: &str) -> &str {
    name.split_once('(').map_or(name, |(_, inner)| inner.trim_matches(['"', ')']))
}

fn of_webpki(error: &CertificateError) -> Option<&webpki::Error> {
    let CertificateError::Other(other) = error else { return None };
    other.0.downcast_ref()
}

pub(super) fn refusal(error: &CertificateError) -> Option<&Refusal> {
    let CertificateError::Other(other) = error else { return None };
    other.0.downcast_ref()
}

fn reissue(fault: &str, remedy: &str) -> String {
    format!("{fault}: sign it again with {remedy}")
}

/// Explains the other side's alert about our certificate. With TLS 1.3 it arrives after the
/// handshake.
fn alerted(alert: AlertDescription) -> String {
    let asks =
        format!("it {ASKS}: `quorate certs client NAME` makes one for a client (--cert FILE)");
    match alert {
        AlertDescription::CertificateRequired => asks,
        // A server also sends this if the client cannot verify its kind of key.
        AlertDescription::HandshakeFailure => with_cure(&asks),
        AlertDescription::CertificateExpired => {
            format!(
                "it says that {OUR_CERTIFICATE} has expired: `quorate certs` with --renew makes a new one"
            )
        }
        AlertDescription::UnknownCA | AlertDescription::DecryptError => {
            format!("it does not trust the CA of {OUR_CERTIFICATE}: its tls.ca must hold that CA")
        }
        AlertDescription::BadCertificate
        | AlertDescription::CertificateUnknown
        | AlertDescription::UnsupportedCertificate => {
            format!("it refuses {OUR_CERTIFICATE}: its log says why")
        }
        other => {
            format!("it ended the TLS handshake with alert {}: its log says why", u8::from(other))
        }
    }
}

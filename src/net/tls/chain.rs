//! Verifies a chain of certificates without a connection, as the other side of one would.

use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{CertificateError, Error};

use super::certificate::{day, has_usable_key};
use super::handshake_errors::{in_words, inside, refusal};
use super::provider::other_key;
use super::verifier::{self, Verifier};

/// The side of a connection that presents a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usage {
    /// The side that accepts.
    Server,
    /// The side that connects.
    Client,
}

/// Why a chain would be refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// It does not lead to a trusted CA.
    UnknownIssuer,
    /// One of its certificates has expired or is not valid yet. The text is printed after the
    /// file's name.
    Time(String),
    /// Its CA has expired or is not valid yet. The text is printed after the file's name.
    CaTime(String),
    /// Any other reason. The text is printed after the file's name.
    Other(String),
}

/// The text is printed after the name of the certificate's file.
impl std::fmt::Display for Fault {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(match self {
            Self::UnknownIssuer => "is not signed by a trusted CA",
            Self::Time(why) | Self::CaTime(why) | Self::Other(why) => why,
        })
    }
}

/// Verifies a certificate that is followed by its intermediates.
///
/// # Errors
/// Why a party that trusts `cas` would refuse it now.
pub fn verify(
    chain: &[CertificateDer<'_>],
    cas: &[CertificateDer<'_>],
    usage: Usage,
) -> Result<(), Fault> {
    let Some((first, rest)) = chain.split_first() else { return Err(Fault::UnknownIssuer) };
    let verifier = Verifier::new(cas).ok_or(Fault::UnknownIssuer)?;
    verifier.verify(first, rest, usage, UnixTime::now()).map_err(fault)?;
    if has_usable_key(first) { Ok(()) } else { Err(Fault::Other(format!("has {}", other_key()))) }
}

/// Checks a certificate's dates and its purpose.
///
/// # Errors
/// Why a party would refuse it now, whatever CAs it trusts.
pub fn verify_alone(certificate: &CertificateDer<'_>, usage: Usage) -> Result<(), Fault> {
    verifier::verify_alone(certificate, usage, UnixTime::now()).map_err(fault)
}

/// The CAs that a chain leads to, even if they have expired; all of them if it leads to none.
pub(super) fn anchors_of<'a>(
    chain: &[CertificateDer<'_>],
    mut cas: Vec<CertificateDer<'a>>,
) -> Vec<CertificateDer<'a>> {
    let is_anchor = |ca: &CertificateDer<'_>| {
        let verified = verify(chain, std::slice::from_ref(ca), Usage::Server);
        matches!(verified, Ok(()) | Err(Fault::CaTime(_)))
    };
    if cas.iter().any(is_anchor) {
        cas.retain(is_anchor);
    }
    cas
}

/// What is wrong with the other side's certificate, if a handshake has failed for that reason. It
/// gives no advice that holds only for nodes.
#[must_use]
pub fn fault_in(error: &std::io::Error) -> Option<Fault> {
    inside(error).filter(|it| matches!(it, Error::InvalidCertificate(_))).cloned().map(fault)
}

fn fault(error: Error) -> Fault {
    use CertificateError as E;
    let Error::InvalidCertificate(why) = error else {
        return Fault::Other(format!("would be refused ({error})"));
    };
    match &why {
        // A recreated CA has the same name as the old one.
        E::UnknownIssuer | E::BadSignature => Fault::UnknownIssuer,
        E::ExpiredContext { not_after, .. } => {
            Fault::Time(format!("has a certificate that expired on {}", day(not_after.as_secs())))
        }
        E::NotValidYetContext { not_before, .. } => Fault::Time(format!(
            "has a certificate that is not valid until {}: is this machine's clock right?",
            day(not_before.as_secs())
        )),
        _ if refusal(&why).is_some_and(|it| it.is_ca_time) => Fault::CaTime(in_words(&why)),
        _ => Fault::Other(in_words(&why)),
    }
}

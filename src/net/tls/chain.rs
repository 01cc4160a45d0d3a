//! Verifies a chain of certificates without a connection, as the other side of one would.

use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, Error, KeyUsage};

use super::certificate::day;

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
    /// Any other reason. The text is printed after the file's name.
    Other(String),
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
    let anchors = cas.iter().filter_map(|ca| webpki::anchor_from_trusted_cert(ca).ok());
    let anchors: Vec<_> = anchors.collect();
    let usage = match usage {
        Usage::Server => KeyUsage::server_auth(),
        Usage::Client => KeyUsage::client_auth(),
    };
    let algorithms = super::provider().signature_verification_algorithms.all;
    let verified = EndEntityCert::try_from(first).and_then(|it| {
        it.verify_for_usage(algorithms, &anchors, rest, UnixTime::now(), usage, None, None)
            .map(drop)
    });
    verified.map_err(fault)
}

/// The CAs that a chain leads to; all of them if it leads to none.
pub(super) fn anchors_of<'a>(
    chain: &[CertificateDer<'_>],
    mut cas: Vec<CertificateDer<'a>>,
) -> Vec<CertificateDer<'a>> {
    let is_anchor =
        |ca: &CertificateDer<'_>| verify(chain, std::slice::from_ref(ca), Usage::Server).is_ok();
    if cas.iter().any(is_anchor) {
        cas.retain(is_anchor);
    }
    cas
}

fn fault(error: Error) -> Fault {
    let reissue = |fault, remedy| Fault::Other(format!("{fault}: sign it again with {remedy}"));
    match error {
        // A recreated CA has the same name as the old one.
        Error::UnknownIssuer | Error::InvalidSignatureForPublicKey => Fault::UnknownIssuer,
        Error::CertExpired { not_after, .. } => {
            Fault::Time(format!("has a certificate that expired on {}", day(not_after.as_secs())))
        }
        Error::CertNotValidYet { not_before, .. } => Fault::Time(format!(
            "has a certificate that is not valid until {}: is this machine's clock right?",
            day(not_before.as_secs())
        )),
        Error::RequiredEkuNotFoundContext(_) => {
            reissue("is not meant for this use", "`extendedKeyUsage = clientAuth, serverAuth`")
        }
        Error::CaUsedAsEndEntity => reissue("is the certificate of a CA", "`CA:FALSE`"),
        Error::UnsupportedSignatureAlgorithmContext(_)
        | Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            reissue("is signed with an algorithm that is not supported", "`-sha256` or `-sha384`")
        }
        other => Fault::Other(format!("would be refused ({other})")),
    }
}

//! Decides whether the other side's certificate is trusted. Handshakes use it, and so do the checks
//! that run without a connection.
//!
//! A certificate passes if it leads to a trusted CA or, as in Go, if it is itself in the trusted
//! file. In both cases its dates and its purpose are checked, and its owner must prove the key.
//! Not every certificate in that file is a CA, and a CA may have limits: see `path.rs`.

use std::cell::OnceCell;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use webpki::{EndEntityCert, ExtendedKeyUsageValidator, KeyPurposeIdIter, VerifiedPath};

use super::certificate::{allows, allows_by_name, validity};
use super::chain::Usage;
use super::issuer::Issuer;
use super::path::{self, Path, Refusal};
use super::provider::provider;

#[derive(Clone, Debug)]
pub(super) struct Verifier {
    trusted: Arc<[CertificateDer<'static>]>,
    anchors: Arc<[TrustAnchor<'static>]>,
    /// The limits of each anchor.
    issuers: Arc<[Issuer]>,
    subjects: Arc<[DistinguishedName]>,
    algorithms: WebPkiSupportedAlgorithms,
    checks_host: bool,
}

impl Verifier {
    /// Trusts those of the certificates that can be read. Returns `None` if there are none.
    pub(super) fn new(trusted: &[CertificateDer<'_>]) -> Option<Self> {
        let anchor = |it| {
            let anchor = webpki::anchor_from_trusted_cert(it).ok()?.to_owned();
            // `Path` applies the name constraints, because it knows more forms than webpki.
            Some((TrustAnchor { name_constraints: None, ..anchor }, Issuer::of(it)))
        };
        let (roots, issuers): (Vec<_>, Vec<_>) = trusted.iter().filter_map(anchor).unzip();
        let all = RootCertStore { roots };
        (!all.is_empty()).then(|| Self {
            trusted: trusted.iter().map(|it| it.clone().into_owned()).collect(),
            subjects: all.subjects().into(),
            anchors: all.roots.into(),
            issuers: issuers.into(),
            algorithms: provider().signature_verification_algorithms,
            checks_host: true,
        })
    }

    /// The same without the check of the host's name, because members are reached through proxies
    /// and at changing addresses. This is safe because the member's name in the certificate is
    /// checked after the handshake.
    pub(super) fn for_members(&self) -> Self {
        Self { checks_host: false, ..self.clone() }
    }

    pub(super) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
    ) -> Result<(), Error> {
        let parsed = EndEntityCert::try_from(leaf).map_err(of_webpki)?;
        verify_alone(leaf, usage, now)?;
        if self.trusted.iter().any(|it| it[..] == leaf[..]) {
            return Ok(Path::new(std::slice::from_ref(leaf), None)?.judge(usage, now.as_secs())?);
        }
        if !allows_by_name(leaf, usage) {
            return Err(CertificateError::InvalidPurpose.into());
        }
        let refusal = OnceCell::new();
        // After an error, webpki tries the other paths.
        let judge = |path: &VerifiedPath<'_>| {
            self.judge(path, usage, now).map_err(|why| {
                refusal.get_or_init(|| why);
                webpki::Error::UnknownIssuer
            })
        };
        let (all, anchors) = (self.algorithms.all, &self.anchors);
        let found =
            parsed.verify_for_usage(all, anchors, intermediates, now, AnyUsage, None, Some(&judge));
        let Err(error) = found else { return Ok(()) };
        let chain = path::lineage(leaf, intermediates);
        let refusal = refusal.into_inner().or_else(|| blame(&error, &chain, usage, now));
        Err(match (refusal, error) {
            (Some(refusal), _) => refusal.into(),
            // The certificate with that fault is not one of its issuers.
            (None, webpki::Error::UnsupportedCriticalExtension) => {
                CertificateError::UnknownIssuer.into()
            }
            (None, error) => of_webpki(error),
        })
    }

    fn judge(&self, path: &VerifiedPath<'_>, usage: Usage, now: UnixTime) -> Result<(), Refusal> {
        // Two trusted certificates may have the same name and key, but other limits.
        let mut all = self.anchors.iter().zip(self.issuers.iter());
        let found = all.find(|(anchor, _)| std::ptr::eq(*anchor, path.anchor()));
        let (_, trusted) = found.expect("webpki returns one of the anchors that it was given");
        let mut chain = vec![path.end_entity().der()];
        chain.extend(path.intermediate_certificates().map(webpki::Cert::der));
        Path::new(&chain, Some(trusted))?.judge(usage, now.as_secs())
    }
}

/// Skips the extended key usage, which is checked where the certificate at fault can be named.
struct AnyUsage;

impl ExtendedKeyUsageValidator for AnyUsage {
    fn validate(&self, _: KeyPurposeIdIter<'_, '_>) -> Result<(), webpki::Error> {
        Ok(())
    }
}

/// Names the intermediate that has caused an error, which webpki does not do.
fn blame(
    error: &webpki::Error,
    chain: &[CertificateDer<'_>],
    usage: Usage,
    now: UnixTime,
) -> Option<Refusal> {
    use webpki::Error as E;
    let path = Path::new(chain, None).ok()?;
    let unfit = || path.judge_issuers(usage, now.as_secs()).err();
    match error {
        E::CertExpired { .. }
        | E::CertNotValidYet { .. }
        | E::InvalidCertValidity
        | E::EndEntityUsedAsCa
        | E::PathLenConstraintViolated => unfit(),
        E::NameConstraintViolation | E::MalformedDnsIdentifier => {
            unfit().or_else(|| path.explain_names())
        }
        E::UnsupportedCriticalExtension => unfit().or_else(|| {
            let refused = chain.iter().find(|it| EndEntityCert::try_from(*it).is_err())?;
            Some(path::needs_trust(&Issuer::of(refused), "critical certificatePolicies"))
        }),
        _ => None,
    }
}

/// rustls chooses its alert by the kind of error.
fn of_webpki(error: webpki::Error) -> Error {
    Error::InvalidCertificate(match error {
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}

/// Checks what does not depend on the issuer: the dates and the purpose.
pub(super) fn verify_alone(
    leaf: &CertificateDer<'_>,
    usage: Usage,
    time: UnixTime,
) -> Result<(), Error> {
    let at = |seconds| UnixTime::since_unix_epoch(Duration::from_secs(seconds));
    let (start, end) = validity(leaf).ok_or(CertificateError::BadEncoding)?;
    if time.as_secs() < start {
        return Err(CertificateError::NotValidYetContext { time, not_before: at(start) }.into());
    }
    if time.as_secs() > end {
        return Err(CertificateError::ExpiredContext { time, not_after: at(end) }.into());
    }
    if allows(leaf, usage) { Ok(()) } else { Err(CertificateError::InvalidPurpose.into()) }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(leaf, intermediates, Usage::Server, now)?;
        if self.checks_host {
            verify_server_name(&ParsedCertificate::try_from(leaf)?, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(leaf, intermediates, Usage::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

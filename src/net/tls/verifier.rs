//! Decides whether the other side's certificate is trusted. Handshakes use it, and so do the checks
//! that run without a connection.
//!
//! A certificate passes if it leads to a trusted CA or, as in Go, if it is itself in the trusted
//! file. In both cases its dates and its purpose are checked, and its owner must prove the key.
//! Not every certificate in that file is a CA: see `issuer.rs`.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};

use super::certificate::{allows, validity};
use super::chain::Usage;
use super::issuer::Issuer;
use super::provider::provider;

#[derive(Clone, Debug)]
pub(super) struct Verifier {
    trusted: Arc<[CertificateDer<'static>]>,
    anchors: Arc<[(TrustAnchor<'static>, Issuer)]>,
    subjects: Arc<[DistinguishedName]>,
    provider: Arc<CryptoProvider>,
    algorithms: WebPkiSupportedAlgorithms,
    checks_host: bool,
}

impl Verifier {
    /// Trusts those of the certificates that can be read. Returns `None` if there are none.
    pub(super) fn new(trusted: &[CertificateDer<'_>]) -> Option<Self> {
        let provider = provider();
        let anchor =
            |it| Some((webpki::anchor_from_trusted_cert(it).ok()?.to_owned(), Issuer::of(it)));
        let anchors: Arc<[_]> = trusted.iter().filter_map(anchor).collect();
        let all: RootCertStore = anchors.iter().map(|(anchor, _)| anchor.clone()).collect();
        (!all.is_empty()).then(|| Self {
            trusted: trusted.iter().map(|it| it.clone().into_owned()).collect(),
            anchors,
            subjects: all.subjects().into(),
            algorithms: provider.signature_verification_algorithms,
            provider,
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
        let parsed = ParsedCertificate::try_from(leaf)?;
        if self.trusted.iter().any(|it| it[..] == leaf[..]) {
            return verify_alone(leaf, usage, now);
        }
        let leads_to = |roots: RootCertStore, intermediates: &[CertificateDer<'_>]| match usage {
            Usage::Client => self.verify_client(leaf, intermediates, roots, now),
            Usage::Server => verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &roots,
                intermediates,
                now,
                self.algorithms.all,
            ),
        };
        let unfit = |issuer: &Issuer| issuer.unfit(usage, now.as_secs());
        let roots = |are_fit: bool| -> RootCertStore {
            let chosen = self.anchors.iter().filter(|(_, it)| unfit(it).is_none() == are_fit);
            chosen.map(|(anchor, _)| anchor.clone()).collect()
        };
        // webpki checks the rest of an intermediate, but not its key usage.
        let (fit, others): (Vec<_>, Vec<_>) =
            intermediates.iter().cloned().partition(|it| unfit(&Issuer::of(it)).is_none());
        let Err(error) = leads_to(roots(true), &fit) else { return Ok(()) };

        // The certificate is refused. The rest only looks for the issuer to blame.
        let blamed = if leads_to(roots(false), &fit).is_ok() {
            let signed = |anchor: &TrustAnchor<'static>| {
                leads_to(RootCertStore { roots: vec![anchor.clone()] }, &fit).is_ok()
            };
            self.anchors.iter().find_map(|(anchor, it)| unfit(it).filter(|_| signed(anchor)))
        } else if let Some(first) = others.first() {
            leads_to(roots(true), intermediates)?;
            unfit(&Issuer::of(first))
        } else {
            None
        };
        Err(blamed.map_or(error, |it| CertificateError::Other(OtherError(Arc::new(it))).into()))
    }

    fn verify_client(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        roots: RootCertStore,
        now: UnixTime,
    ) -> Result<(), Error> {
        let provider = Arc::clone(&self.provider);
        let builder = WebPkiClientVerifier::builder_with_provider(roots.into(), provider);
        // It fails only without roots.
        let verifier = builder.build().map_err(|_| CertificateError::UnknownIssuer)?;
        verifier.verify_client_cert(leaf, intermediates, now).map(drop)
    }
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

//! Decides whether the other side's certificate is trusted. Handshakes use it, and so do the checks
//! that run without a connection.
//!
//! A certificate passes if it leads to a trusted CA or, as in Go, if it is itself in the trusted
//! file. In both cases its dates and its purpose are checked, and its owner must prove the key.

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
};

use super::certificate::{allows, validity};
use super::chain::Usage;
use super::provider::provider;

#[derive(Clone, Debug)]
pub(super) struct Verifier {
    trusted: Arc<[CertificateDer<'static>]>,
    roots: Arc<RootCertStore>,
    of_clients: Arc<dyn ClientCertVerifier>,
    algorithms: WebPkiSupportedAlgorithms,
    checks_host: bool,
}

impl Verifier {
    /// Trusts those of the certificates that can be read. Returns `None` if there are none.
    pub(super) fn new(trusted: &[CertificateDer<'_>]) -> Option<Self> {
        let provider = provider();
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().cloned());
        let roots = Arc::new(roots);
        let algorithms = provider.signature_verification_algorithms;
        let of_clients = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), provider);
        Some(Self {
            trusted: trusted.iter().map(|it| it.clone().into_owned()).collect(),
            roots,
            of_clients: of_clients.build().ok()?,
            algorithms,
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
        match usage {
            Usage::Client => self.of_clients.verify_client_cert(leaf, intermediates, now).map(drop),
            Usage::Server => verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                intermediates,
                now,
                self.algorithms.all,
            ),
        }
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
        self.of_clients.root_hint_subjects()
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

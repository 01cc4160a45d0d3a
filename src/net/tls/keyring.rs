//! Certificates and keys that can be reloaded from their files. New connections use the new files,
//! and existing connections stay open.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_sync::Published;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::CertifiedKey;
use rustls::{
    ClientConfig, DigitallySignedStruct, Error, RootCertStore, ServerConfig, SignatureScheme,
};

use super::certificate;
use super::chain::{self, Fault, Usage};
use super::pem::{self, Content};
use super::provider::provider;
use super::rules::{Revoked, Rules, read_revoked};

/// A certificate and its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pair {
    /// The PEM file with the certificate and any intermediate CAs.
    pub certificate: PathBuf,
    /// Its private key, as PEM.
    pub key: PathBuf,
}

/// The files that a keyring is loaded from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Files {
    /// The PEM file with one or more trusted CAs.
    pub ca: PathBuf,
    /// The certificate that this side presents, and its key.
    pub own: Option<Pair>,
}

/// What a keyring is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Connects to hosts, and checks that each certificate names its host.
    Client,
    /// Accepts connections from clients.
    Server {
        /// Whether clients must present a certificate.
        clients_prove: bool,
    },
    /// Connects to members and accepts their connections. A member is identified by its
    /// certificate, not its address: call [`certificate::judge_member`] after the handshake.
    Member,
}

/// When a certificate expires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct End {
    /// The certificate's file.
    pub file: PathBuf,
    /// Seconds since 1970.
    pub at: u64,
    /// For how many seconds the certificate is valid in all.
    pub lifetime: u64,
}

/// The most recently loaded certificates and keys.
#[derive(Debug)]
pub struct Keyring {
    files: Files,
    role: Role,
    rules: Rules,
    loaded: Published<Arc<Loaded>>,
}

#[derive(Debug)]
struct Loaded {
    read: PemFiles,
    client: Arc<ClientConfig>,
    server: Option<Arc<ServerConfig>>,
    ends: Vec<End>,
}

/// The files' contents as strict PEM, compared to detect changes.
#[derive(PartialEq, Eq)]
struct PemFiles {
    ca: Vec<u8>,
    own: Option<(Vec<u8>, Vec<u8>)>,
    revoked: Revoked,
}

/// Never prints the private key.
impl std::fmt::Debug for PemFiles {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{} bytes of CA", self.ca.len())
    }
}

impl Keyring {
    /// Reads the files.
    ///
    /// # Errors
    /// Names the file that cannot be used, and says why.
    pub fn open(files: Files, role: Role) -> Result<Self, String> {
        Self::with_rules(files, role, Rules::default())
    }

    /// Like [`Keyring::open`], with further rules for the other side.
    ///
    /// # Errors
    /// See [`Keyring::open`].
    pub fn with_rules(files: Files, role: Role, rules: Rules) -> Result<Self, String> {
        let loaded = Loaded::of(PemFiles::of(&files, &rules)?, &files, role, &rules)?;
        Ok(Self { files, role, rules, loaded: Published::new(Arc::new(loaded)) })
    }

    /// Applies the rules to the certificates of a completed handshake.
    pub(super) fn judge(&self, chain: Option<&[CertificateDer<'_>]>) -> std::io::Result<()> {
        let judged =
            self.loaded(|it| self.rules.judge(chain.unwrap_or_default(), &it.read.revoked));
        judged.map_err(std::io::Error::other)
    }

    /// Reloads the files and returns whether they changed. If they cannot be used, as while they
    /// are being replaced, the keyring keeps its old contents.
    ///
    /// # Errors
    /// See [`Keyring::open`].
    pub fn refresh(&self) -> Result<bool, String> {
        self.refresh_if(|_| Ok(()))
    }

    /// Like [`Keyring::refresh`], but `judge` must accept a keyring of the new files.
    ///
    /// # Errors
    /// See [`Keyring::open`]; or the error of `judge`.
    pub fn refresh_if(
        &self,
        judge: impl FnOnce(&Self) -> Result<(), String>,
    ) -> Result<bool, String> {
        let read = PemFiles::of(&self.files, &self.rules)?;
        if self.loaded(|loaded| loaded.read == read) {
            return Ok(false);
        }
        let loaded =
            Published::new(Arc::new(Loaded::of(read, &self.files, self.role, &self.rules)?));
        let new =
            Self { files: self.files.clone(), role: self.role, rules: self.rules.clone(), loaded };
        judge(&new)?;
        self.loaded.set(new.loaded.copy());
        Ok(true)
    }

    /// The files that the keyring is loaded from.
    #[must_use]
    pub fn files(&self) -> &Files {
        &self.files
    }

    /// The current TLS configuration for outgoing connections.
    #[must_use]
    pub fn client(&self) -> Arc<ClientConfig> {
        self.loaded(|loaded| Arc::clone(&loaded.client))
    }

    /// The current TLS configuration for incoming connections; `None` without a certificate.
    #[must_use]
    pub fn server(&self) -> Option<Arc<ServerConfig>> {
        self.loaded(|loaded| loaded.server.clone())
    }

    /// The certificate that this side presents.
    #[must_use]
    pub fn own(&self) -> Option<CertificateDer<'static>> {
        let own =
            |loaded: &Loaded| CertificateDer::from_pem_slice(&loaded.read.own.as_ref()?.0).ok();
        self.loaded(own)
    }

    /// When this side's chain of certificates expires, and when its CA does.
    #[must_use]
    pub fn ends(&self) -> Vec<End> {
        self.loaded(|loaded| loaded.ends.clone())
    }

    /// Verifies this side's certificate as a party that trusts the same CAs would.
    ///
    /// # Errors
    /// The reason for which that party would refuse it.
    pub fn verify_own(&self) -> Result<(), Fault> {
        self.loaded(|loaded| {
            let Some((own, _)) = &loaded.read.own else { return Ok(()) };
            let usages = match self.role {
                Role::Client => &[Usage::Client][..],
                Role::Server { .. } => &[Usage::Server],
                Role::Member => &[Usage::Server, Usage::Client],
            };
            let cas = certificates(&loaded.read.ca);
            usages.iter().try_for_each(|usage| chain::verify(&certificates(own), &cas, *usage))
        })
    }

    /// Whether a listener with the same CAs and rules would accept this keyring's certificate.
    #[must_use]
    pub fn accepts_own(&self) -> bool {
        let chain = self.loaded(|it| it.read.own.as_ref().map(|(own, _)| certificates(own)));
        self.verify_own().is_ok() && self.judge(chain.as_deref()).is_ok()
    }

    fn loaded<T>(&self, inspect: impl FnOnce(&Loaded) -> T) -> T {
        inspect(&self.loaded.get())
    }
}

impl PemFiles {
    fn of(files: &Files, rules: &Rules) -> Result<Self, String> {
        let certificates = |file| pem::read(file, Content::Certificates).map(String::into_bytes);
        let ca = certificates(&files.ca)?;
        let revoked = rules.revoked.as_deref().map(read_revoked).transpose()?.unwrap_or_default();
        let Some(pair) = &files.own else { return Ok(Self { ca, own: None, revoked }) };
        let chain = certificates(&pair.certificate)?;
        let key = pem::read(&pair.key, Content::Key)?.into_bytes();
        Ok(Self { ca, own: Some((chain, key)), revoked })
    }
}

impl Loaded {
    fn of(read: PemFiles, files: &Files, role: Role, rules: &Rules) -> Result<Self, String> {
        let mut provider = provider();
        rules.restrict(Arc::make_mut(&mut provider));
        if provider.cipher_suites.is_empty() {
            return Err("no supported cipher suite matches tls.cipher_suites and the TLS versions"
                .to_owned());
        }
        let roots = Arc::new(roots(&read.ca, &files.ca)?);
        let own = match (&read.own, &files.own) {
            (Some((chain, key)), Some(pair)) => Some(identity(chain, key, pair)?),
            _ => None,
        };
        let named = |error: Error| match &files.own {
            Some(pair) => {
                format!("{} and {}: {error}", pair.certificate.display(), pair.key.display())
            }
            None => format!("{}: {error}", files.ca.display()),
        };
        let ends = ends(&read, files);
        let client = client(role, &provider, &roots, own.as_ref()).map_err(named)?;
        let server = match (role, own) {
            (Role::Client, _) | (_, None) => None,
            (_, Some(own)) => {
                Some(Arc::new(server(role, &provider, &roots, own, &files.ca, named)?))
            }
        };
        Ok(Self { read, client: Arc::new(client), server, ends })
    }
}

fn ends(read: &PemFiles, files: &Files) -> Vec<End> {
    let own = read.own.as_ref().map(|(own, _)| certificates(own)).unwrap_or_default();
    let first = own.iter().filter_map(certificate::validity).min_by_key(|(_, end)| *end);
    let first = files.own.as_ref().zip(first).map(|(pair, at)| (&pair.certificate, at));
    let cas = chain::anchors_of(&own, certificates(&read.ca));
    let last = cas.iter().filter_map(certificate::validity).max_by_key(|(_, end)| *end);
    let all = first.into_iter().chain(last.map(|at| (&files.ca, at)));
    all.map(|(file, (start, at))| End {
        file: file.clone(),
        at,
        lifetime: at.saturating_sub(start),
    })
    .collect()
}

fn versions(provider: &CryptoProvider) -> Vec<&'static rustls::SupportedProtocolVersion> {
    let mut versions: Vec<_> = provider.cipher_suites.iter().map(|it| it.version()).collect();
    versions.dedup();
    versions
}

type Identity = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// The certificates of a text that [`pem::read`] has checked.
#[must_use]
pub fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem).flatten().collect()
}

fn roots(pem: &[u8], file: &Path) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for (number, ca) in (1..).zip(certificates(pem)) {
        let damaged =
            |error| format!("{}: certificate {number} is damaged: {error}", file.display());
        roots.add(ca).map_err(damaged)?;
    }
    Ok(roots)
}

fn identity(chain: &[u8], key: &[u8], pair: &Pair) -> Result<Identity, String> {
    let chain_file = pair.certificate.display();
    let key_file = pair.key.display();
    let unsupported = || {
        format!(
            "{key_file} holds a key of an unsupported type or size: use RSA of 2048 to 4096 bits, \
             ECDSA P-256 or P-384, or Ed25519"
        )
    };
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| unsupported())?;
    let signer = provider().key_provider.load_private_key(key.clone_key());
    let signer = signer.map_err(|_| unsupported())?;
    let chain = certificates(chain);
    match chain.first().and_then(|first| webpki::EndEntityCert::try_from(first).err()) {
        Some(webpki::Error::UnsupportedCertVersion) => {
            return Err(format!("{chain_file} is X.509 version 1: sign it with a subjectAltName"));
        }
        Some(error) => return Err(format!("{chain_file} is not a valid certificate: {error}")),
        None => {}
    }
    let fits = |certificate: &CertificateDer<'static>| {
        CertifiedKey::new(vec![certificate.clone()], Arc::clone(&signer)).keys_match().is_ok()
    };
    match chain.iter().position(fits) {
        Some(0) => Ok((chain, key)),
        Some(_) => Err(format!(
            "{chain_file} is in the wrong order: put the certificate for {key_file} first, then \
             its CAs"
        )),
        None => {
            Err(format!("{key_file} does not match {chain_file}: it is another certificate's key"))
        }
    }
}

fn client(
    role: Role,
    provider: &Arc<CryptoProvider>,
    roots: &Arc<RootCertStore>,
    own: Option<&Identity>,
) -> Result<ClientConfig, Error> {
    let builder = ClientConfig::builder_with_provider(Arc::clone(provider));
    let builder = builder.with_protocol_versions(&versions(provider))?;
    let builder = if role == Role::Member {
        let roots = Arc::clone(roots);
        let provider = Arc::clone(provider);
        let members = Arc::new(MemberVerifier { roots, provider });
        builder.dangerous().with_custom_certificate_verifier(members)
    } else {
        builder.with_root_certificates(Arc::clone(roots))
    };
    match own {
        Some((chain, key)) => builder.with_client_auth_cert(chain.clone(), key.clone_key()),
        None => Ok(builder.with_no_client_auth()),
    }
}

fn server(
    role: Role,
    provider: &Arc<CryptoProvider>,
    roots: &Arc<RootCertStore>,
    (chain, key): Identity,
    ca: &Path,
    name_files: impl FnOnce(Error) -> String,
) -> Result<ServerConfig, String> {
    let builder = ServerConfig::builder_with_provider(Arc::clone(provider));
    let builder = builder.with_protocol_versions(&versions(provider)).map_err(|e| e.to_string())?;
    let builder = if role == (Role::Server { clients_prove: false }) {
        builder.with_no_client_auth()
    } else {
        let roots = Arc::clone(roots);
        let provider = Arc::clone(provider);
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
        let verifier = verifier.map_err(|error| format!("{}: {error}", ca.display()))?;
        builder.with_client_cert_verifier(verifier)
    };
    let mut config = builder.with_single_cert(chain, key).map_err(name_files)?;
    if matches!(role, Role::Server { .. }) {
        // The first of these that the client offers is chosen. `accept` may move `h2` to the front.
        config.alpn_protocols = ["http/1.1", "http/1.0", "h2"].map(Vec::from).into();
    }
    Ok(config)
}

/// Accepts any certificate signed by a trusted CA, without checking the host name, because members
/// are reached through proxies and at changing addresses. rustls calls such a verifier dangerous.
/// It is safe here because the member's name in the certificate is checked after the handshake.
#[derive(Debug)]
struct MemberVerifier {
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for MemberVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = ParsedCertificate::try_from(end_entity)?;
        let algorithms = self.provider.signature_verification_algorithms.all;
        verify_server_cert_signed_by_trust_anchor(
            &certificate,
            &self.roots,
            intermediates,
            now,
            algorithms,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

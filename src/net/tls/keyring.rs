//! Certificates and keys that can be reloaded from their files. New connections use the new files,
//! and existing connections stay open.
//!
//! A client's keyring looks at its files before each connection, so no program has to. A node
//! reloads its own with [`Keyring::refresh_if`], because it first judges them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_sync::Published;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, Error, RootCertStore, ServerConfig};

use super::certificate;
use super::chain::{self, Fault, Usage};
use super::handshake_errors::CRITICAL;
use super::issuer::Issuer;
use super::pem::{self, Content};
use super::provider::{other_key, provider};
use super::rules::{Revoked, Rules, read_revoked};
use super::server_configs::ServerConfigs;
use super::verifier::Verifier;

/// `RUST_LOG=quorate_client=info` must show a client's certificates too.
const LOG_TARGET: &str = "quorate_client::socket";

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

impl Role {
    /// What this side's certificate is used for.
    fn usages(self) -> &'static [Usage] {
        match self {
            Self::Client => &[Usage::Client],
            Self::Server { .. } => &[Usage::Server],
            Self::Member => &[Usage::Server, Usage::Client],
        }
    }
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
    to_hosts: Arc<ClientConfig>,
    to_members: Option<Arc<ClientConfig>>,
    server: Option<ServerConfigs>,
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

    /// The TLS configuration for a new outgoing connection.
    #[must_use]
    pub fn client(&self) -> Arc<ClientConfig> {
        self.loaded(|loaded| loaded.to_members.clone()).unwrap_or_else(|| self.to_hosts())
    }

    /// The same, but even a member's certificate must name its host.
    pub(super) fn to_hosts(&self) -> Arc<ClientConfig> {
        if self.role == Role::Client
            && self.can_read_again()
            && let Err(why) = self.refresh()
        {
            log::warn!(
                target: LOG_TARGET,
                "the changed certificates cannot be used, so the old ones stay in use: {why}"
            );
        }
        self.loaded(|loaded| Arc::clone(&loaded.to_hosts))
    }

    /// A pipe can be read only once, and opening it again may block.
    fn can_read_again(&self) -> bool {
        let own = self.files.own.iter().flat_map(|pair| [&pair.certificate, &pair.key]);
        !own.chain([&self.files.ca]).any(|file| file.metadata().is_ok_and(|it| !it.is_file()))
    }

    /// The current TLS configuration for incoming connections; `None` without a certificate.
    #[must_use]
    pub fn server(&self) -> Option<Arc<ServerConfig>> {
        self.servers().map(|configs| configs.all)
    }

    /// The same, with the variant that spares most clients a second hello.
    pub(super) fn servers(&self) -> Option<ServerConfigs> {
        self.loaded(|loaded| loaded.server.clone())
    }

    /// Begins a handshake with itself, in memory.
    ///
    /// # Errors
    /// If a listener with this keyring could not answer a client that offers all that is allowed.
    pub fn answer_own_hello(&self) -> Result<(), Error> {
        let Some(config) = self.server() else { return Ok(()) };
        let name = std::net::IpAddr::from([127, 0, 0, 1]).into();
        let mut client = rustls::ClientConnection::new(self.client(), name)?;
        let mut server = rustls::ServerConnection::new(config)?;
        let mut hello = Vec::new();
        let sent = client.write_tls(&mut hello).and_then(|_| server.read_tls(&mut &hello[..]));
        sent.map_err(|error| Error::General(error.to_string()))?;
        server.process_new_packets().map(drop)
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

    /// A sentence for each trusted certificate that cannot validate those who connect, now or soon.
    #[must_use]
    pub fn doubtful_cas(&self) -> Vec<String> {
        let usages = match self.role {
            // Others maintain that file, and it usually has some expired CAs.
            _ if super::system_bundle().as_ref() == Some(&self.files.ca) => return vec![],
            Role::Client | Role::Server { clients_prove: false } => return vec![],
            Role::Server { clients_prove: true } => Role::Client.usages(),
            Role::Member => Role::Member.usages(),
        };
        let (file, now) = (self.files.ca.display(), UnixTime::now().as_secs());
        let cas = self.loaded(|loaded| certificates(&loaded.read.ca));
        let doubts = cas.iter().filter_map(|ca| Issuer::of(ca).doubt(usages, now));
        doubts.map(|ca| format!("{file} holds {ca}. No certificate should depend on it")).collect()
    }

    /// Verifies this side's certificate as a party that trusts the same CAs would.
    ///
    /// # Errors
    /// The reason for which that party would refuse it.
    pub fn verify_own(&self) -> Result<(), Fault> {
        self.loaded(|loaded| {
            let Some((own, _)) = &loaded.read.own else { return Ok(()) };
            let (own, cas) = (certificates(own), certificates(&loaded.read.ca));
            self.role.usages().iter().try_for_each(|usage| chain::verify(&own, &cas, *usage))
        })
    }

    /// Checks the dates and the purpose of this side's certificate.
    ///
    /// # Errors
    /// The reason for which any party would refuse it, whatever CAs it trusts.
    pub fn verify_own_alone(&self) -> Result<(), Fault> {
        let Some(own) = self.own() else { return Ok(()) };
        self.role.usages().iter().try_for_each(|usage| chain::verify_alone(&own, *usage))
    }

    /// Judges the other side's chain of certificates as a handshake would, but without its key.
    ///
    /// # Errors
    /// The reason for which this side would refuse it.
    pub fn admits(&self, chain: &[CertificateDer<'_>], usage: Usage) -> Result<(), Fault> {
        chain::verify(chain, &self.loaded(|loaded| certificates(&loaded.read.ca)), usage)?;
        self.judge(Some(chain)).map_err(|why| Fault::Other(format!("would be refused: {why}")))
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
        let verifier = verifier(&read.ca, &files.ca, rules)?;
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
        let client = |verifier| client(&provider, verifier, own.as_ref()).map_err(named);
        let to_hosts = client(verifier.clone())?;
        let to_members = (role == Role::Member).then(|| client(verifier.for_members()));
        let to_members = to_members.transpose()?;
        let server = own.as_ref().filter(|_| role != Role::Client).map(|own| {
            ServerConfigs::new(&provider, |provider| server(role, provider, &verifier, own))
        });
        let server = server.transpose().map_err(named)?;
        Ok(Self { read, to_hosts, to_members, server, ends })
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

type Identity = Arc<SingleCertAndKey>;

/// The certificates of a text that [`pem::read`] has checked.
#[must_use]
pub fn certificates(pem: &[u8]) -> Vec<CertificateDer<'static>> {
    CertificateDer::pem_slice_iter(pem).flatten().collect()
}

fn verifier(pem: &[u8], file: &Path, rules: &Rules) -> Result<Verifier, String> {
    let file = file.display();
    let cas = certificates(pem);
    for (number, ca) in (1..).zip(&cas).filter(|_| !rules.skips_damaged_cas) {
        let damaged = |error| format!("{file}: certificate {number} is damaged: {error}");
        RootCertStore::empty().add(ca.clone()).map_err(damaged)?;
    }
    Verifier::new(&cas).ok_or_else(|| format!("{file} holds no usable certificate"))
}

fn identity(chain: &[u8], key: &[u8], pair: &Pair) -> Result<Identity, String> {
    let chain_file = pair.certificate.display();
    let key_file = pair.key.display();
    let unsupported = || format!("{key_file} holds {}", other_key());
    let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| unsupported())?;
    let signer = provider().key_provider.load_private_key(key);
    let signer = signer.map_err(|_| unsupported())?;
    let chain = certificates(chain);
    match chain.first().and_then(|first| webpki::EndEntityCert::try_from(first).err()) {
        Some(webpki::Error::UnsupportedCertVersion) => {
            return Err(format!("{chain_file} is X.509 version 1: sign it with a subjectAltName"));
        }
        Some(webpki::Error::UnsupportedCriticalExtension) => {
            let [fault, remedy] = CRITICAL;
            return Err(format!("{chain_file} {fault}: sign it again with {remedy}"));
        }
        Some(error) => return Err(format!("{chain_file} is not a valid certificate: {error}")),
        None => {}
    }
    let fits = |certificate: &CertificateDer<'static>| {
        CertifiedKey::new(vec![certificate.clone()], Arc::clone(&signer)).keys_match().is_ok()
    };
    match chain.iter().position(fits) {
        Some(0) => Ok(Arc::new(CertifiedKey::new(chain, signer).into())),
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
    provider: &Arc<CryptoProvider>,
    verifier: Verifier,
    own: Option<&Identity>,
) -> Result<Arc<ClientConfig>, Error> {
    let builder = ClientConfig::builder_with_provider(Arc::clone(provider));
    let builder = builder.with_protocol_versions(&versions(provider))?;
    // rustls calls every verifier but its own dangerous.
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    Ok(Arc::new(match own {
        Some(own) => builder.with_client_cert_resolver(Arc::<SingleCertAndKey>::clone(own)),
        None => builder.with_no_client_auth(),
    }))
}

fn server(
    role: Role,
    provider: Arc<CryptoProvider>,
    verifier: &Verifier,
    own: &Identity,
) -> Result<ServerConfig, Error> {
    let versions = versions(&provider);
    let builder =
        ServerConfig::builder_with_provider(provider).with_protocol_versions(&versions)?;
    let builder = if role == (Role::Server { clients_prove: false }) {
        builder.with_no_client_auth()
    } else {
        builder.with_client_cert_verifier(Arc::new(verifier.clone()))
    };
    let mut config = builder.with_cert_resolver(Arc::<SingleCertAndKey>::clone(own));
    if matches!(role, Role::Server { .. }) {
        // The first of these that the client offers is chosen. `accept` may move `h2` to the front.
        config.alpn_protocols = ["http/1.1", "http/1.0", "h2"].map(Vec::from).into();
    }
    Ok(config)
}

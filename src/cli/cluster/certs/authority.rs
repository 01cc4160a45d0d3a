//! Signs certificates and signing requests with an RSA, P-256, P-384 or Ed25519 key.

use std::path::{Path, PathBuf};

use quorate_net::tls::chain::{self, Fault, Usage};
use quorate_net::tls::pem::Content;
use quorate_net::tls::{CertificateDer, certificates, provider};
use rcgen::{CertificateParams, Issuer, PublicKeyData, SignatureAlgorithm, SubjectPublicKeyInfo};
use rustls::SignatureScheme;
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::PemObject;
use rustls::sign::Signer;

use super::{failed, read, unusable};
use crate::cli::args::Signing;
use crate::cli::shared::output::Failed;

/// The signature scheme for each kind of key. rcgen names the same scheme in what it signs.
const SCHEMES: [SignatureScheme; 4] = [
    SignatureScheme::RSA_PKCS1_SHA256,
    SignatureScheme::ECDSA_NISTP256_SHA256,
    SignatureScheme::ECDSA_NISTP384_SHA384,
    SignatureScheme::ED25519,
];

/// A private key. rcgen itself reads only PKCS#8, and kubeadm and cfssl write PKCS#1 and SEC1.
pub(super) struct Key {
    public: SubjectPublicKeyInfo,
    signer: Box<dyn Signer>,
}

impl Key {
    /// Parses the PEM text of `file`.
    pub(super) fn parse(text: &str, file: &Path) -> Result<Self, Failed> {
        let parse = || {
            let der = PrivateKeyDer::from_pem_slice(text.as_bytes()).ok()?;
            let key = provider().key_provider.load_private_key(der).ok()?;
            let public = SubjectPublicKeyInfo::from_der(&key.public_key()?).ok()?;
            Some(Self { public, signer: key.choose_scheme(&SCHEMES)? })
        };
        parse().ok_or_else(|| {
            unusable(format!(
                "{} holds a key of an unsupported type or size: use RSA of 2048 to 4096 bits, ECDSA \
                 P-256 or P-384, or Ed25519. For a CA with another key, use --request",
                file.display()
            ))
        })
    }

    fn belongs_to(&self, certificate: &CertificateDer<'_>) -> bool {
        let public = self.public.der_bytes();
        certificate.windows(public.len()).any(|bytes| bytes == public)
    }
}

impl PublicKeyData for Key {
    fn der_bytes(&self) -> &[u8] {
        self.public.der_bytes()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        self.public.algorithm()
    }
}

impl rcgen::SigningKey for Key {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        self.signer.sign(message).map_err(|_| rcgen::Error::RemoteKeyError)
    }
}

/// A CA with its key.
pub(super) struct Ca {
    issuer: Issuer<'static, Key>,
    file: PathBuf,
    /// The intermediate certificates, as PEM. They are appended to each new certificate's file.
    intermediates: String,
    trusted: Vec<CertificateDer<'static>>,
}

impl Ca {
    /// Opens the CA that `signing` names, or else the one in the file `trusted`.
    pub(super) fn open(trusted: &Path, signing: &Signing) -> Result<Self, Failed> {
        let file = signing.signer.as_deref().unwrap_or(trusted).to_owned();
        let text = read(&file, Content::Certificates)?;
        let key_file = signing.signer_key.clone().map_or_else(|| key_beside(&file), Ok)?;
        let key = Key::parse(&read(&key_file, Content::Key)?, &key_file)?;
        let own = certificates(text.as_bytes()).into_iter().find(|it| key.belongs_to(it));
        let own = own.ok_or_else(|| {
            unusable(format!("{} is not the key of a CA in {}", key_file.display(), file.display()))
        })?;
        let trusted = certificates(read(trusted, Content::Certificates)?.as_bytes());
        let intermediates = if trusted.contains(&own) { String::new() } else { text };
        let issuer = Issuer::from_ca_cert_der(&own, key).map_err(|error| failed(&error))?;
        Ok(Self { issuer, file, intermediates, trusted })
    }

    /// Signs a certificate for `key`, and returns its chain as PEM.
    pub(super) fn sign(&self, mut params: CertificateParams, key: &Key) -> Result<String, Failed> {
        params.use_authority_key_identifier_extension = true;
        let signed = params.signed_by(key, &self.issuer).map_err(|error| failed(&error))?;
        let text = signed.pem() + &self.intermediates;
        let verified = chain::verify(&certificates(text.as_bytes()), &self.trusted, Usage::Client);
        verified.map(|()| text).map_err(|fault| {
            let why = match fault {
                Fault::UnknownIssuer => "is not trusted by tls.ca".to_owned(),
                Fault::Time(why) | Fault::CaTime(why) | Fault::Other(why) => why,
            };
            unusable(format!(
                "nothing was written: a chain made with {} {why}. Use --request, and sign the \
                 request with the CA's own tools",
                self.file.display()
            ))
        })
    }
}

/// The key of `ca.pem` is `ca.key`, or `ca-key.pem` if cfssl made it.
fn key_beside(certificate: &Path) -> Result<PathBuf, Failed> {
    let usual = certificate.with_extension("key");
    let stem = certificate.file_stem().unwrap_or_default().to_string_lossy();
    let names = [usual.clone(), certificate.with_file_name(format!("{stem}-key.pem"))];
    names.into_iter().find(|file| file.exists()).ok_or_else(|| {
        unusable(format!(
            "the CA's key is not in {}: name it with --signer-key, or write a signing request with --request",
            usual.display()
        ))
    })
}

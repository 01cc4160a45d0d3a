//! What a keyring demands beyond a trusted CA: versions, cipher suites, names, and no revocation.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::{Path, PathBuf};

use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;

use super::certificate::{common_name, names_host, serial};
use super::pem::{self, Section};
use crate::text;

const LIST_BYTES: u64 = 64 << 20;

/// The rules of one keyring. The default allows all that its CAs have signed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rules {
    /// A file of revocation lists.
    pub revoked: Option<PathBuf>,
    /// The other side's certificate must have one of these common names, if there are any.
    pub names: Vec<String>,
    /// It must be valid for one of these hosts, if there are any.
    pub hosts: Vec<String>,
    /// The suites of TLS 1.2, by IANA's names; empty for all.
    pub suites: Vec<String>,
    /// Whether TLS 1.2 is off.
    pub refuses_1_2: bool,
    /// Whether TLS 1.3 is off.
    pub refuses_1_3: bool,
    /// Whether unreadable CAs are skipped, because others maintain their file, as for the system's.
    pub skips_damaged_cas: bool,
}

/// The serial numbers of revoked certificates.
pub(super) type Revoked = BTreeSet<Vec<u8>>;

impl Rules {
    /// Leaves out the suites that are not allowed. A TLS version that has no suite left is
    /// disabled.
    pub(super) fn restrict(&self, provider: &mut CryptoProvider) {
        provider.cipher_suites.retain(|suite| {
            let name = suite.suite().as_str().unwrap_or_default();
            // Go also names the ChaCha20 suites without the suffix `_SHA256`.
            let is_named = |it: &String| *it == name || format!("{it}_SHA256") == name;
            match suite.tls13() {
                Some(_) => !self.refuses_1_3,
                None => {
                    !self.refuses_1_2
                        && (self.suites.is_empty() || self.suites.iter().any(is_named))
                }
            }
        });
    }

    /// Checks a chain of certificates that a trusted CA has signed.
    pub(super) fn judge(
        &self,
        chain: &[CertificateDer<'_>],
        revoked: &Revoked,
    ) -> Result<(), String> {
        let Some(own) = chain.first() else { return Ok(()) };
        if !revoked.is_empty()
            && chain.iter().any(|it| serial(it).is_none_or(|it| revoked.contains(&it)))
        {
            return Err("its certificate is revoked".to_owned());
        }
        if !self.names.is_empty()
            && !common_name(own).is_some_and(|it| self.names.contains(&it.name))
        {
            return Err("the common name of its certificate is not an allowed one".to_owned());
        }
        if !self.hosts.is_empty()
            && !self.hosts.iter().any(|it| names_host(own, &format!("{it}:0")))
        {
            return Err("its certificate names none of the allowed hosts".to_owned());
        }
        Ok(())
    }
}

/// Reads revocation lists in PEM, or a single list in DER. As in etcd, it does not matter who
/// signed a list, because a list can only refuse certificates. webpki is not used, because it
/// cannot read the version 1 lists that OpenSSL writes.
pub(super) fn read_revoked(file: &Path) -> Result<Revoked, String> {
    let name = file.display();
    let bytes = File::open(file).and_then(|file| text::read_unchecked(file, LIST_BYTES));
    let bytes = bytes.map_err(|error| format!("{name}: {error}"))?;
    let unreadable = || format!("{name} is not a revocation list in PEM or DER");
    let mut lists = lists_in_pem(&bytes).map_err(|why| format!("{}: it {why}", unreadable()))?;
    if lists.is_empty() {
        lists.push(bytes);
    }
    let mut revoked = Revoked::new();
    for list in &lists {
        let (_, list) = x509_parser::parse_x509_crl(list).map_err(|_| unreadable())?;
        revoked.extend(list.iter_revoked_certificates().map(|it| it.serial().to_bytes_be()));
    }
    Ok(revoked)
}

fn lists_in_pem(bytes: &[u8]) -> Result<Vec<Vec<u8>>, String> {
    let text = String::from_utf8_lossy(bytes);
    let sections = pem::sections(&text)?;
    let lists = sections.iter().filter(|section| section.label == "X509 CRL");
    let lists: Vec<_> = lists.map(Section::der).collect::<Result<_, _>>()?;
    // A list that is skipped, even as a comment, would admit its certificates.
    if text.matches("X509 CRL").count() != 2 * lists.len() {
        return Err("has a list whose BEGIN line is damaged".to_owned());
    }
    Ok(lists)
}

//! Reads what a CA's certificate says about its own right to sign.
//!
//! webpki takes only the name and the key of a trusted certificate. Alone, it would let a client
//! whose own certificate is in the trusted file sign one for `root`. So Go's rules apply too
//! (`CheckSignatureFrom`, `isValid` and `checkChainForKeyUsage` in `crypto/x509`).

use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::FromDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use super::certificate::{allows, day, printable, validity};
use super::chain::Usage;
use super::extensions::{self, Flaw};
use super::name_constraints::NameConstraints;

const NEW_CA: &str = "replace that certificate with a valid CA's";

/// A trusted certificate, or an intermediate.
#[derive(Clone, Debug)]
pub(super) struct Issuer {
    pub(super) subject: String,
    /// The most intermediates below it.
    pub(super) path_length: Option<u32>,
    pub(super) name_constraints: Option<NameConstraints>,
    /// Why it may never sign.
    ban: Option<Flaw>,
    signs_servers: bool,
    signs_clients: bool,
    start: u64,
    end: u64,
}

/// Why the signatures of a certificate do not count.
pub(super) struct Unfit {
    /// Whether its dates are the reason.
    pub(super) is_time: bool,
    /// A noun phrase that names the certificate and the reason.
    pub(super) text: String,
    pub(super) remedy: &'static str,
}

impl Issuer {
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Self {
        let parsed = X509Certificate::from_der(certificate).ok().map(|(_, parsed)| parsed);
        let parsed = parsed.as_ref();
        let (start, end) = validity(certificate).unwrap_or_default();
        Self {
            subject: parsed.map(|it| printable(&it.subject().to_string())).unwrap_or_default(),
            path_length: parsed
                .and_then(|it| it.basic_constraints().ok()??.value.path_len_constraint),
            name_constraints: parsed.and_then(extensions::name_constraints),
            ban: parsed.map_or_else(|| Some(not_a_ca("cannot be read")), ban),
            signs_servers: allows(certificate, Usage::Server),
            signs_clients: allows(certificate, Usage::Client),
            start,
            end,
        }
    }

    /// Why this CA cannot validate a certificate with this use. `now` is in seconds since 1970.
    pub(super) fn unfit(&self, usage: Usage, now: u64) -> Option<Unfit> {
        let Self { subject, start, end, .. } = self;
        let lacks = |name| Some(not_a_ca(&format!("has an extendedKeyUsage that lacks {name}")));
        let ban = self.ban.clone().or_else(|| match usage {
            Usage::Server if !self.signs_servers => lacks("serverAuth"),
            Usage::Client if !self.signs_clients => lacks("clientAuth"),
            Usage::Server | Usage::Client => None,
        });
        let text = match &ban {
            Some(ban) => format!("\"{subject}\", which cannot sign because it {}", ban.fault),
            None if now > *end => format!("the CA \"{subject}\", which expired on {}", day(*end)),
            None if now < *start => {
                format!("the CA \"{subject}\", which is not valid until {}", day(*start))
            }
            None => return None,
        };
        Some(Unfit { is_time: ban.is_none(), text, remedy: ban.map_or(NEW_CA, |it| it.remedy) })
    }

    /// Names it as [`Issuer::unfit`] does, also if it only expires soon.
    pub(super) fn doubt(&self, usages: &[Usage], now: u64) -> Option<String> {
        let Self { subject, start, end, .. } = self;
        let unfit = usages.iter().find_map(|usage| self.unfit(*usage, now));
        unfit.map(|it| it.text).or_else(|| {
            is_near(*end, end.saturating_sub(*start), now)
                .then(|| format!("the CA \"{subject}\", which expires on {}", day(*end)))
        })
    }
}

/// Whether a certificate is overdue for renewal; all in seconds. Short-lived certificates are
/// usually renewed when a third of their lifetime is left.
#[must_use]
pub fn is_near(end: u64, lifetime: u64, now: u64) -> bool {
    const SOON: u64 = 30 * 86_400;
    end < now + SOON.min(lifetime / 4)
}

/// RFC 5280 §4.2.1.9 and §4.2.1.3. Before version 3 there were no extensions to mark a CA with.
fn ban(parsed: &X509Certificate<'_>) -> Option<Flaw> {
    if let Some(flaw) = extensions::flaw(parsed) {
        return Some(flaw);
    }
    let is_ca = parsed
        .basic_constraints()
        .is_ok_and(|it| it.map_or(parsed.version() != X509Version::V3, |it| it.value.ca));
    if !is_ca {
        return Some(not_a_ca("lacks `basicConstraints = CA:TRUE`"));
    }
    let signs = parsed
        .key_usage()
        .is_ok_and(|it| it.is_none_or(|it| it.value.flags == 0 || it.value.key_cert_sign()));
    (!signs).then(|| not_a_ca("has a keyUsage that lacks keyCertSign"))
}

fn not_a_ca(fault: &str) -> Flaw {
    Flaw { fault: fault.to_owned(), remedy: NEW_CA }
}

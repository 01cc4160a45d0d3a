//! Decides whether a trusted certificate may vouch for others.
//!
//! webpki takes only the name and the key of a trusted certificate. Alone, it would let a client
//! whose own certificate is in the trusted file sign one for `root`. So Go's rules apply first
//! (`CheckSignatureFrom`, `isValid` and `checkChainForKeyUsage` in `crypto/x509`).

use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::FromDer;
use x509_parser::certificate::X509Certificate;
use x509_parser::x509::X509Version;

use super::certificate::{allows, day, validity};
use super::chain::Usage;

/// What a certificate says about its own right to sign.
#[derive(Clone, Debug)]
pub(super) struct Issuer {
    subject: String,
    /// Why it may never sign.
    ban: Option<&'static str>,
    signs_servers: bool,
    signs_clients: bool,
    start: u64,
    end: u64,
}

/// Why the signatures of a certificate do not count. The text is a noun phrase that names it.
#[derive(Clone, Debug)]
pub(super) struct Unfit {
    /// Whether its dates are the reason.
    pub(super) is_time: bool,
    text: String,
}

impl std::fmt::Display for Unfit {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.text)
    }
}

impl std::error::Error for Unfit {}

impl Issuer {
    pub(super) fn of(certificate: &CertificateDer<'_>) -> Self {
        let parsed = X509Certificate::from_der(certificate).ok().map(|(_, parsed)| parsed);
        let subject = parsed.as_ref().map(|it| it.subject().to_string()).unwrap_or_default();
        let (start, end) = validity(certificate).unwrap_or_default();
        Self {
            subject: subject.replace(char::is_control, " "),
            ban: parsed.as_ref().map_or(Some("it cannot be read"), ban),
            signs_servers: allows(certificate, Usage::Server),
            signs_clients: allows(certificate, Usage::Client),
            start,
            end,
        }
    }

    /// Why it cannot vouch for a certificate with this use. `now` is in seconds since 1970.
    pub(super) fn unfit(&self, usage: Usage, now: u64) -> Option<Unfit> {
        let Self { subject, start, end, .. } = self;
        let ban = self.ban.or(match usage {
            Usage::Server if !self.signs_servers => Some("its extendedKeyUsage lacks serverAuth"),
            Usage::Client if !self.signs_clients => Some("its extendedKeyUsage lacks clientAuth"),
            Usage::Server | Usage::Client => None,
        });
        let text = match ban {
            Some(why) => format!("\"{subject}\", which cannot sign because {why}"),
            None if now > *end => format!("the CA \"{subject}\", which expired on {}", day(*end)),
            None if now < *start => {
                format!("the CA \"{subject}\", which is not valid until {}", day(*start))
            }
            None => return None,
        };
        Some(Unfit { is_time: ban.is_none(), text })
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
fn ban(parsed: &X509Certificate<'_>) -> Option<&'static str> {
    let is_ca = parsed
        .basic_constraints()
        .is_ok_and(|it| it.map_or(parsed.version() != X509Version::V3, |it| it.value.ca));
    if !is_ca {
        return Some("it lacks `basicConstraints = CA:TRUE`");
    }
    let signs = parsed
        .key_usage()
        .is_ok_and(|it| it.is_none_or(|it| it.value.flags == 0 || it.value.key_cert_sign()));
    (!signs).then_some("its keyUsage lacks keyCertSign")
}

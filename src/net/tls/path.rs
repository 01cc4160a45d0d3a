//! Judges a path from a certificate to a trusted CA by the limits of each CA on it, and says in
//! words which one it breaks. webpki finds the paths, and verifies their signatures.

use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, Error, OtherError};
use x509_parser::asn1_rs::FromDer;
use x509_parser::certificate::X509Certificate;

use super::certificate::printable;
use super::chain::Usage;
use super::extensions;
use super::issuer::Issuer;

/// The most intermediates that webpki puts on a path.
pub(super) const INTERMEDIATES: usize = 6;

/// Why a certificate is refused, and the remedy. The text is the rest of a sentence about it.
#[derive(Clone, Debug)]
pub(super) struct Refusal {
    /// Whether the dates of a CA are the reason.
    pub(super) is_ca_time: bool,
    pub(super) text: String,
}

impl From<String> for Refusal {
    fn from(text: String) -> Self {
        Self { is_ca_time: false, text }
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str(&self.text)
    }
}

impl std::error::Error for Refusal {}

pub(super) struct Path<'a> {
    /// A certificate, and then its intermediates.
    chain: Vec<X509Certificate<'a>>,
    /// The signer of each certificate in `chain`, as far as it is known.
    issuers: Vec<Issuer>,
}

impl<'a> Path<'a> {
    pub(super) fn new(
        chain: &'a [CertificateDer<'_>],
        trusted: Option<&Issuer>,
    ) -> Result<Self, Refusal> {
        let issuers = chain.iter().skip(1).map(Issuer::of).chain(trusted.cloned()).collect();
        let parsed = chain.iter().map(|it| Some(X509Certificate::from_der(it).ok()?.1));
        let chain = parsed.collect::<Option<_>>().ok_or_else(|| DAMAGED.to_owned())?;
        Ok(Self { chain, issuers })
    }

    /// `now` is in seconds since 1970.
    pub(super) fn judge(&self, usage: Usage, now: u64) -> Result<(), Refusal> {
        if let Some(flaw) = self.chain.first().and_then(extensions::flaw) {
            return Err(format!("{}: {}", flaw.fault, flaw.remedy).into());
        }
        self.judge_issuers(usage, now)?;
        self.judge_names()?;
        if extensions::has_required_policy(&self.chain) {
            return Ok(());
        }
        let text = "lacks the policy that the policyConstraints in its chain require: it and its \
                    intermediates must list one common policy in `certificatePolicies`, without \
                    `policyMappings`";
        Err(text.to_owned().into())
    }

    pub(super) fn judge_issuers(&self, usage: Usage, now: u64) -> Result<(), Refusal> {
        for (below, issuer) in (0..).zip(&self.issuers) {
            if let Some(unfit) = issuer.unfit(usage, now) {
                let text = format!("is signed by {}: {}", unfit.text, unfit.remedy);
                return Err(Refusal { is_ca_time: unfit.is_time, text });
            }
            if let Some(most) = issuer.path_length.filter(|most| below > *most) {
                return Err(Refusal::from(format!(
                    "has more intermediates below the CA \"{}\" than its `pathlen:{most}` allows: \
                     have that CA sign the certificate itself",
                    issuer.subject
                )));
            }
        }
        Ok(())
    }

    fn judge_names(&self) -> Result<(), Refusal> {
        for (place, issuer) in self.issuers.iter().enumerate() {
            let Some(constraints) = &issuer.name_constraints else { continue };
            for (depth, certificate) in self.chain.iter().enumerate().take(place + 1) {
                let Some(name) = constraints.violation(certificate) else { continue };
                let owner = match depth {
                    0 => String::new(),
                    _ => format!("an intermediate, \"{}\", with ", subject(certificate)),
                };
                return Err(Refusal::from(format!(
                    "has {owner}{name}, which the nameConstraints of the CA \"{}\" do not allow: \
                     sign it again with names that they allow, or use another CA",
                    issuer.subject
                )));
            }
        }
        Ok(())
    }

    /// Why webpki has refused the names under an intermediate's constraints.
    pub(super) fn explain_names(&self) -> Option<Refusal> {
        let limit = "nameConstraints on more than DNS names and IP addresses";
        self.judge_names().err().or_else(|| {
            let issuer = self.issuers.iter().find(|it| it.name_constraints.is_some())?;
            Some(needs_trust(issuer, limit))
        })
    }
}

pub(super) const DAMAGED: &str = "is damaged, or one of its intermediates is: create it again";

/// For a valid intermediate that webpki refuses.
pub(super) fn needs_trust(intermediate: &Issuer, feature: &str) -> Refusal {
    Refusal::from(format!(
        "is signed by the intermediate \"{}\", and only a trusted CA may have {feature}: add that \
         intermediate to the file of trusted CAs",
        intermediate.subject
    ))
}

fn subject(certificate: &X509Certificate<'_>) -> String {
    printable(&certificate.subject().to_string())
}

/// A certificate and the intermediates above it, by their names alone. It serves only to explain a
/// refusal, since no signature is verified.
pub(super) fn lineage<'a>(
    leaf: &'a CertificateDer<'_>,
    intermediates: &'a [CertificateDer<'_>],
) -> Vec<CertificateDer<'a>> {
    let parse = |der: &'a [u8]| X509Certificate::from_der(der).ok().map(|(_, parsed)| parsed);
    let mut rest = Vec::from_iter(intermediates.iter().filter_map(|it| parse(it)));
    let above = std::iter::successors(parse(leaf), |below| {
        let place = rest.iter().position(|it| it.subject().as_raw() == below.issuer().as_raw())?;
        Some(rest.remove(place))
    });
    above.take(1 + INTERMEDIATES).map(|it| it.as_raw().into()).collect()
}

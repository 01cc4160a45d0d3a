//! Finds extensions that make a certificate unusable wherever it is in a chain, and applies
//! `policyConstraints`. The rules are Go's (`crypto/x509`), so that no chain passes that etcd refuses.

use std::collections::BTreeSet;

use x509_parser::asn1_rs::Oid;
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension, X509Extension};

use super::name_constraints::NameConstraints;

// The last numbers of the standard extensions, which all begin with 2.5.29 (RFC 5280 §4.2.1).
const KEY_USAGE: u8 = 15;
const ALT_NAME: u8 = 17;
const BASIC_CONSTRAINTS: u8 = 19;
const NAME_CONSTRAINTS: u8 = 30;
const CRL_POINTS: u8 = 31;
const POLICIES: u8 = 32;
const POLICY_MAPPINGS: u8 = 33;
const POLICY_CONSTRAINTS: u8 = 36;
const EXTENDED_KEY_USAGE: u8 = 37;
const INHIBIT_ANY_POLICY: u8 = 54;
/// 2.5.29.32.0
const ANY_POLICY: &[u8] = &[85, 29, 32, 0];

/// Why a certificate cannot be used.
#[derive(Clone, Debug)]
pub(super) struct Flaw {
    /// The rest of a sentence whose subject is the certificate.
    pub(super) fault: String,
    pub(super) remedy: &'static str,
}

pub(super) fn flaw(certificate: &X509Certificate<'_>) -> Option<Flaw> {
    let mut seen = BTreeSet::new();
    certificate.extensions().iter().find_map(|extension| {
        if !seen.insert(extension.oid.as_bytes()) || is_damaged(extension) {
            let fault = format!("has a damaged or repeated extension, {}", name(&extension.oid));
            return Some(Flaw { fault, remedy: "correct it, and sign that certificate again" });
        }
        extension.critical.then(|| unsupported(extension)).flatten()
    })
}

fn is_damaged(extension: &X509Extension<'_>) -> bool {
    match number(&extension.oid) {
        Some(NAME_CONSTRAINTS) => NameConstraints::parse(extension.value).is_none(),
        Some(KEY_USAGE | ALT_NAME | BASIC_CONSTRAINTS | EXTENDED_KEY_USAGE) => {
            extension.parsed_extension().error().is_some()
        }
        _ => false,
    }
}

/// A critical extension must be understood in full (RFC 5280 §4.2).
fn unsupported(extension: &X509Extension<'_>) -> Option<Flaw> {
    const UNMARK: &str = "sign that certificate again with the extension not marked `critical`";
    let (detail, remedy) = match number(&extension.oid) {
        Some(KEY_USAGE | BASIC_CONSTRAINTS | CRL_POINTS | POLICIES | EXTENDED_KEY_USAGE) => {
            return None;
        }
        Some(ALT_NAME) if has_usual_name(extension) => return None,
        Some(ALT_NAME) => (" without a host, a URI or an email address", UNMARK),
        Some(NAME_CONSTRAINTS) if NameConstraints::parse(extension.value)?.may_be_critical() => {
            return None;
        }
        Some(NAME_CONSTRAINTS) => (" on more than hosts, URIs and email addresses", UNMARK),
        // RFC 5280 wants these to be critical, so the mark is not the mistake.
        Some(POLICY_MAPPINGS | POLICY_CONSTRAINTS | INHIBIT_ANY_POLICY) => {
            ("", "use a chain without that extension")
        }
        _ => ("", UNMARK),
    };
    let name = name(&extension.oid);
    let fault = format!("has the critical extension {name}{detail}, which is not supported");
    Some(Flaw { fault, remedy })
}

fn has_usual_name(extension: &X509Extension<'_>) -> bool {
    use GeneralName::{DNSName, IPAddress, RFC822Name, URI};
    let ParsedExtension::SubjectAlternativeName(names) = extension.parsed_extension() else {
        return false;
    };
    let mut names = names.general_names.iter();
    names.any(|it| matches!(it, DNSName(_) | IPAddress(_) | RFC822Name(_) | URI(_)))
}

fn number(oid: &Oid<'_>) -> Option<u8> {
    match oid.as_bytes() {
        [85, 29, last] => Some(*last),
        _ => None,
    }
}

fn name(oid: &Oid<'_>) -> String {
    let name = match number(oid) {
        Some(KEY_USAGE) => "keyUsage",
        Some(ALT_NAME) => "subjectAltName",
        Some(BASIC_CONSTRAINTS) => "basicConstraints",
        Some(NAME_CONSTRAINTS) => "nameConstraints",
        Some(POLICY_MAPPINGS) => "policyMappings",
        Some(POLICY_CONSTRAINTS) => "policyConstraints",
        Some(EXTENDED_KEY_USAGE) => "extendedKeyUsage",
        Some(INHIBIT_ANY_POLICY) => "inhibitAnyPolicy",
        _ => return super::certificate::printable(&oid.to_id_string()),
    };
    name.to_owned()
}

fn find<'a>(certificate: &'a X509Certificate<'_>, wanted: u8) -> Option<&'a X509Extension<'a>> {
    certificate.extensions().iter().find(|it| number(&it.oid) == Some(wanted))
}

/// The certificate's `nameConstraints`. If they are damaged, it has a [`flaw`].
pub(super) fn name_constraints(certificate: &X509Certificate<'_>) -> Option<NameConstraints> {
    NameConstraints::parse(find(certificate, NAME_CONSTRAINTS)?.value)
}

/// Whether a chain, without its trusted CA, meets its own `requireExplicitPolicy`. That needs one
/// policy that all its certificates list. This is stricter than RFC 5280 §6.1: no policy is mapped
/// to another, and `inhibitAnyPolicy` holds for the whole chain.
pub(super) fn has_required_policy(chain: &[X509Certificate<'_>]) -> bool {
    let is_required = (0..).zip(chain).any(|(below, it)| match it.policy_constraints() {
        Ok(limits) => limits
            .and_then(|it| it.value.require_explicit_policy)
            .is_some_and(|exempt| exempt <= below),
        Err(_) => true,
    });
    if !is_required {
        return true;
    }
    let has = |wanted| chain.iter().any(|it| find(it, wanted).is_some());
    let any_counts = !has(INHIBIT_ANY_POLICY);
    let lists = Vec::from_iter(chain.iter().map(policies));
    let is_common = |policy: &&[u8]| {
        let lists_it = |list: &BTreeSet<&[u8]>| {
            (*policy != ANY_POLICY && list.contains(policy))
                || (any_counts && list.contains(ANY_POLICY))
        };
        lists.iter().all(lists_it)
    };
    !has(POLICY_MAPPINGS) && lists.iter().flatten().any(is_common)
}

fn policies<'a>(certificate: &'a X509Certificate<'_>) -> BTreeSet<&'a [u8]> {
    match find(certificate, POLICIES).map(X509Extension::parsed_extension) {
        Some(ParsedExtension::CertificatePolicies(all)) => {
            all.iter().map(|it| it.policy_id.as_bytes()).collect()
        }
        _ => BTreeSet::new(),
    }
}

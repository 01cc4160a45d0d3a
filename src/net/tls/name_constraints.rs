//! Applies a CA's `nameConstraints` (RFC 5280 §4.2.1.10) to the certificates below it.
//!
//! webpki refuses every directory name, URI and email address whose form is constrained, and never
//! says which name it has refused. Where Go and the RFC differ, a name must pass by both. A name that
//! cannot be compared is refused.

use std::net::IpAddr;

use x509_parser::asn1_rs::{Any, Class, FromDer, Tag};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::GeneralName;
use x509_parser::x509::{AttributeTypeAndValue, X509Name};

use super::certificate::printable;

/// The most pairs of a name and a constraint, as in Go.
const COMPARISONS: usize = 250_000;

#[derive(Clone, Debug, Default)]
pub(super) struct NameConstraints {
    permitted: Vec<Name>,
    excluded: Vec<Name>,
}

/// A certificate's name, or the base of a constraint.
#[derive(Clone, Debug)]
enum Name {
    Dns(String),
    Email(String),
    Uri(String),
    /// In a constraint, a mask follows the address.
    Ip(Vec<u8>),
    /// As DER.
    Directory(Vec<u8>),
    /// The tag of a form that cannot be compared.
    Other(u32),
}

/// The list that a constraint is in. A doubtful name matches only an exclusion.
#[derive(Clone, Copy, PartialEq)]
enum List {
    Permitted,
    Excluded,
}

impl NameConstraints {
    /// Reads the extension's value. x509-parser would silently drop a list that is damaged.
    pub(super) fn parse(value: &[u8]) -> Option<Self> {
        let mut all = Self::default();
        for list in items(only(value).filter(|it| it.tag() == Tag::Sequence)?.data)? {
            let bases = match (list.class(), list.tag().0) {
                (Class::ContextSpecific, 0) => &mut all.permitted,
                (Class::ContextSpecific, 1) => &mut all.excluded,
                _ => return None,
            };
            for subtree in items(list.data)? {
                let base = Name::of(&GeneralName::try_from(only(subtree.data)?).ok()?);
                bases.push(base.filter(Name::is_valid_base)?);
            }
        }
        Some(all).filter(|it| it.bases().next().is_some())
    }

    /// Whether Go knows all their forms. Otherwise it refuses a critical extension.
    pub(super) fn may_be_critical(&self) -> bool {
        !self.bases().any(|it| matches!(it, Name::Directory(_) | Name::Other(_)))
    }

    /// Describes a name of the certificate that is not allowed.
    pub(super) fn violation(&self, certificate: &X509Certificate<'_>) -> Option<String> {
        let Some(names) = names(certificate) else { return Some("a damaged name".to_owned()) };
        if names.len() * self.bases().count() > COMPARISONS {
            return Some("too many names".to_owned());
        }
        names.iter().find(|name| !self.allows(name)).map(Name::describe)
    }

    fn allows(&self, name: &Name) -> bool {
        let mut permitted =
            self.permitted.iter().filter_map(|it| name.is_in(it, List::Permitted)).peekable();
        name.is_valid()
            && (permitted.peek().is_none() || permitted.any(|is_in| is_in))
            && !self.excluded.iter().any(|it| name.is_in(it, List::Excluded) == Some(true))
    }

    fn bases(&self) -> impl Iterator<Item = &Name> {
        self.permitted.iter().chain(&self.excluded)
    }
}

impl Name {
    fn of(name: &GeneralName<'_>) -> Option<Self> {
        Some(match name {
            GeneralName::DNSName(name) => Self::Dns((*name).to_owned()),
            GeneralName::RFC822Name(name) => Self::Email((*name).to_owned()),
            GeneralName::URI(name) => Self::Uri((*name).to_owned()),
            GeneralName::IPAddress(bytes) => Self::Ip(bytes.to_vec()),
            GeneralName::DirectoryName(name) => Self::Directory(name.as_raw().to_vec()),
            GeneralName::OtherName(..) => Self::Other(0),
            GeneralName::X400Address(_) => Self::Other(3),
            GeneralName::EDIPartyName(_) => Self::Other(5),
            GeneralName::RegisteredID(_) => Self::Other(8),
            GeneralName::Invalid(..) => return None,
        })
    }

    /// Under any constraints, Go refuses a malformed name of these forms.
    fn is_valid(&self) -> bool {
        match self {
            Self::Dns(name) => is_domain(name),
            Self::Email(address) => mailbox(address).is_some(),
            Self::Ip(bytes) => matches!(bytes.len(), 4 | 16),
            Self::Uri(_) | Self::Directory(_) | Self::Other(_) => true,
        }
    }

    fn is_valid_base(&self) -> bool {
        match self {
            Self::Email(address) if address.contains('@') => mailbox(address).is_some(),
            Self::Uri(base) if base.parse::<IpAddr>().is_ok() => false,
            Self::Dns(base) | Self::Email(base) | Self::Uri(base) => {
                base.is_empty() || is_domain(base.strip_prefix('.').unwrap_or(base))
            }
            Self::Ip(bytes) => matches!(bytes.len(), 8 | 32) && is_mask(&bytes[bytes.len() / 2..]),
            Self::Directory(_) | Self::Other(_) => true,
        }
    }

    /// `None` if the constraint is for another form of name.
    fn is_in(&self, base: &Self, list: List) -> Option<bool> {
        let in_doubt = list == List::Excluded;
        // For URIs and email addresses, Go includes subdomains, but the RFC does not.
        let has_host = |host: &str, base: &str| match list {
            List::Permitted if !base.is_empty() && !base.starts_with('.') => {
                host.eq_ignore_ascii_case(base)
            }
            _ => is_in_domain(host, base, list),
        };
        Some(match (self, base) {
            (Self::Dns(name), Self::Dns(base)) => is_in_domain(name, base, list),
            (Self::Uri(uri), Self::Uri(base)) => {
                host_of(uri).map_or(in_doubt, |host| has_host(host, base))
            }
            (Self::Email(address), Self::Email(base)) => match (mailbox(address), mailbox(base)) {
                (Some(own), Some(base)) => own.0 == base.0 && own.1.eq_ignore_ascii_case(base.1),
                (Some((_, host)), None) => has_host(host, base),
                (None, _) => in_doubt,
            },
            (Self::Ip(address), Self::Ip(base)) => {
                let (network, mask) = base.split_at(base.len() / 2);
                let mut bytes = address.iter().zip(network).zip(mask);
                address.len() == mask.len() && bytes.all(|((a, b), mask)| (a ^ b) & mask == 0)
            }
            (Self::Directory(name), Self::Directory(base)) => {
                begins_with(name, base, in_doubt).unwrap_or(in_doubt)
            }
            (Self::Other(form), Self::Other(base)) if form == base => in_doubt,
            _ => return None,
        })
    }

    fn describe(&self) -> String {
        let (form, text) = match self {
            Self::Dns(name) => ("DNS name", Some(name.clone())),
            Self::Email(address) => ("email address", Some(address.clone())),
            Self::Uri(uri) => ("URI", Some(uri.clone())),
            Self::Ip(bytes) => {
                ("IP address", super::certificate::ip(bytes).map(|it| it.to_string()))
            }
            Self::Directory(der) => {
                ("directory name", X509Name::from_der(der).ok().map(|(_, it)| it.to_string()))
            }
            Self::Other(_) => return "an unusual form of name".to_owned(),
        };
        format!("the {form} \"{}\"", printable(&text.unwrap_or_default()))
    }
}

/// The subject, the email addresses in it, and the alternative names.
fn names(certificate: &X509Certificate<'_>) -> Option<Vec<Name>> {
    let subject = certificate.subject();
    let own = subject.iter().next().map(|_| Some(Name::Directory(subject.as_raw().to_vec())));
    let emails = subject.iter_email().map(|it| Some(Name::Email(it.as_str().ok()?.to_owned())));
    let others = certificate.subject_alternative_name().ok()?;
    let others = others.iter().flat_map(|it| &it.value.general_names).map(Name::of);
    others.chain(emails).chain(own).collect()
}

fn items(mut der: &[u8]) -> Option<Vec<Any<'_>>> {
    let mut all = Vec::new();
    while !der.is_empty() {
        let (rest, item) = Any::from_der(der).ok()?;
        all.push(item);
        der = rest;
    }
    Some(all)
}

fn only(der: &[u8]) -> Option<Any<'_>> {
    Any::from_der(der).ok().filter(|(rest, _)| rest.is_empty()).map(|(_, item)| item)
}

/// Whether a text is words with single dots between them.
fn is_dotted(text: &str, signs: &[u8]) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || signs.contains(&byte);
    text.split('.').all(|word| !word.is_empty() && word.bytes().all(is_allowed))
}

fn is_domain(name: &str) -> bool {
    is_dotted(name, b"-_*")
}

/// Whether no zero comes before a one.
fn is_mask(bytes: &[u8]) -> bool {
    bytes.iter().flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1 == 0)).is_sorted()
}

/// The two parts of an email address without quotes.
fn mailbox(address: &str) -> Option<(&str, &str)> {
    let parts = address.split_once('@');
    parts.filter(|(user, host)| is_dotted(user, b"!#$%&'*+-/=?^_`{|}~") && is_domain(host))
}

/// The host of a URI, if that is a domain name and no user comes before it.
fn host_of(uri: &str) -> Option<&str> {
    let (scheme, rest) = uri.split_once("://")?;
    let authority = rest.split(['/', '?', '#']).next()?;
    let (host, port) = authority.split_once(':').unwrap_or((authority, ""));
    let is_plain = is_dotted(scheme, b"+-") && port.bytes().all(|byte| byte.is_ascii_digit());
    (is_plain && is_domain(host) && host.parse::<IpAddr>().is_err()).then_some(host)
}

/// A base that begins with a dot covers only subdomains, and an empty one covers all. A wildcard is
/// excluded if one of its hosts is.
fn is_in_domain(name: &str, base: &str, list: List) -> bool {
    let mut labels = name.rsplit('.');
    base.rsplit('.').all(|wanted| {
        labels.next().is_some_and(|label| {
            wanted.is_empty()
                || label.eq_ignore_ascii_case(wanted)
                || (label == "*" && list == List::Excluded)
        })
    })
}

/// Compares directory names, without regard to case and to runs of spaces (RFC 5280 §7.1).
/// `in_doubt` is the answer for two values that differ and are not both ASCII text.
fn begins_with(name: &[u8], base: &[u8], in_doubt: bool) -> Option<bool> {
    let (name, base) = (X509Name::from_der(name).ok()?.1, X509Name::from_der(base).ok()?.1);
    let folded = |it: &AttributeTypeAndValue<'_>| {
        let text = it.as_str().ok().filter(|text| text.is_ascii())?;
        Some(Vec::from_iter(text.split_whitespace()).join(" ").to_ascii_lowercase())
    };
    let is_same = |own: &AttributeTypeAndValue<'_>, wanted: &AttributeTypeAndValue<'_>| {
        let texts = folded(own).zip(folded(wanted));
        own.attr_type() == wanted.attr_type()
            && (own == wanted || texts.map_or(in_doubt, |(own, wanted)| own == wanted))
    };
    let mut parts = name.iter();
    Some(base.iter().all(|wanted| {
        parts.next().is_some_and(|own| {
            own.iter().count() == wanted.iter().count()
                && wanted.iter().all(|wanted| own.iter().any(|own| is_same(own, wanted)))
        })
    }))
}

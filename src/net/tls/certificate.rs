//! Reads the parts of a certificate that rustls does not expose: its dates, its purpose, its key,
//! and the hosts and the cluster member that it names.

use std::net::IpAddr;

use rustls::pki_types::CertificateDer;
use x509_parser::asn1_rs::{BmpString, FromDer, Sequence, Tag};
use x509_parser::certificate::{X509Certificate, X509CertificateParser};
use x509_parser::extensions::GeneralName;
use x509_parser::nom::Parser;
use x509_parser::public_key::PublicKey;
use x509_parser::time::ASN1Time;

use super::chain::Usage;

/// When a certificate expires, in seconds since 1970.
#[must_use]
pub fn end(certificate: &CertificateDer<'_>) -> Option<u64> {
    validity(certificate).map(|(_, end)| end)
}

/// When a certificate becomes valid and when it expires. A time before 1970 counts as 1970.
pub(super) fn validity(certificate: &CertificateDer<'_>) -> Option<(u64, u64)> {
    let parsed = parse(certificate)?;
    let seconds = |time: ASN1Time| u64::try_from(time.timestamp()).unwrap_or(0);
    Some((seconds(parsed.validity().not_before), seconds(parsed.validity().not_after)))
}

/// The name with which a certificate logs in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommonName {
    /// The last common name of the subject, which is the one that Go takes.
    pub name: String,
    /// Whether the subject has no other.
    pub is_only: bool,
}

/// The common name of a certificate's subject.
#[must_use]
pub fn common_name(certificate: &CertificateDer<'_>) -> Option<CommonName> {
    let parsed = parse(certificate)?;
    let (before, last) = parsed.subject().iter_common_name().enumerate().last()?;
    let value = last.attr_value();
    let name = match value.tag() {
        Tag::BmpString => BmpString::try_from(value.clone()).ok()?.string(),
        Tag::TeletexString => str::from_utf8(value.data).ok()?.to_owned(),
        _ => last.as_str().ok()?.to_owned(),
    };
    Some(CommonName { name, is_only: before == 0 })
}

pub(super) fn serial(certificate: &CertificateDer<'_>) -> Option<Vec<u8>> {
    Some(parse(certificate)?.serial.to_bytes_be())
}

/// Parses a certificate without its extensions, which webpki checks. So an unusual extension cannot
/// make the name or the expiry unreadable.
fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    let mut parser = X509CertificateParser::new().with_deep_parse_extensions(false);
    parser.parse(certificate).ok().map(|(_, parsed)| parsed)
}

/// Whether a certificate may be used for this side of a connection, by Go's rule: it has no extended
/// key usage, that one, or `anyExtendedKeyUsage`.
pub(super) fn allows(certificate: &CertificateDer<'_>, usage: Usage) -> bool {
    has_usage(certificate, usage, true)
}

/// The same by OpenSSL's rule, for which `anyExtendedKeyUsage` is not enough.
pub(super) fn allows_by_name(certificate: &CertificateDer<'_>, usage: Usage) -> bool {
    has_usage(certificate, usage, false)
}

fn has_usage(certificate: &CertificateDer<'_>, usage: Usage, any_counts: bool) -> bool {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return false };
    let Ok(extension) = parsed.extended_key_usage() else { return false };
    extension.map(|it| it.value).is_none_or(|it| match usage {
        _ if it.any && any_counts => true,
        Usage::Server => it.server_auth,
        Usage::Client => it.client_auth,
    })
}

/// Whether this build can verify what the certificate's key signs in a handshake.
pub(super) fn has_usable_key(certificate: &CertificateDer<'_>) -> bool {
    let Some(parsed) = parse(certificate) else { return false };
    let key = parsed.public_key();
    if let Ok(PublicKey::RSA(rsa)) = key.parsed() {
        let bytes = rsa.modulus.iter().skip_while(|byte| **byte == 0).count();
        if !(2_048..=8_192).contains(&(8 * bytes)) {
            return false;
        }
    }
    let Ok((_, info)) = Sequence::from_der(key.raw) else { return false };
    let Ok((_, algorithm)) = Sequence::from_der(&info.content) else { return false };
    let schemes = super::provider().signature_verification_algorithms.mapping;
    let mut all = schemes.iter().flat_map(|(_, algorithms)| algorithms.iter());
    all.any(|it| *it.public_key_alg_id() == *algorithm.content)
}

/// The host names and IP addresses in a certificate.
#[must_use]
pub fn hosts(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return vec![] };
    let Ok(Some(names)) = parsed.subject_alternative_name() else { return vec![] };
    let host = |name: &GeneralName<'_>| match *name {
        GeneralName::DNSName(name) => Some(name.to_owned()),
        GeneralName::IPAddress(bytes) => ip(bytes).map(|it| it.to_string()),
        _ => None,
    };
    names.value.general_names.iter().filter_map(host).collect()
}

pub(super) fn ip(bytes: &[u8]) -> Option<IpAddr> {
    let short = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    short.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Makes a text from a stranger's certificate fit for one line of a log.
pub(super) fn printable(text: &str) -> String {
    text[..text.floor_char_boundary(200)].replace(char::is_control, " ")
}

/// The URI that identifies a member in its certificate.
#[must_use]
pub fn member_name(cluster: &str, node: u64) -> String {
    format!("quorate://{cluster}/node/{node}")
}

/// Checks that a certificate belongs to this member.
///
/// # Errors
/// If it does not. The message says which member the certificate names.
pub fn judge_member(
    certificate: &CertificateDer<'_>,
    cluster: &str,
    node: u64,
) -> Result<(), String> {
    let wanted = member_name(cluster, node);
    let parsed = webpki::EndEntityCert::try_from(certificate);
    let parsed = parsed.map_err(|error| format!("a certificate that cannot be read: {error}"))?;
    let names: Vec<&str> = parsed.valid_uri_names().collect();
    if names.contains(&wanted.as_str()) {
        return Ok(());
    }
    let (names, or) = match names.is_empty() {
        true => ("no member".to_owned(), ", or set tls.peer_identity = \"host\" to accept hosts"),
        false => (names.join(", "), ""),
    };
    Err(format!(
        "the certificate names {names}, but {wanted} is expected: create it with `quorate certs \
         node {node}`{or}"
    ))
}

/// Like [`judge_member`], but a certificate for the host of one of `addresses` is accepted too.
///
/// # Errors
/// If it names neither.
pub fn judge_peer(
    certificate: &CertificateDer<'_>,
    cluster: &str,
    node: u64,
    addresses: &[String],
) -> Result<(), String> {
    if addresses.iter().any(|address| names_host(certificate, address)) {
        return Ok(());
    }
    judge_member(certificate, cluster, node).map_err(|why| match addresses.first() {
        Some(address) => {
            let is_short = |it: &&String| it.starts_with("*.") && it.split('.').count() < 3;
            let note = hosts(certificate).iter().find(is_short).map_or_else(String::new, |it| {
                format!(". {it} does not count, because a wildcard needs two labels after the `*`")
            });
            format!(
                "the certificate names neither node {node} nor the host of {address}: sign it \
                 again with that host in its subjectAltName{note}"
            )
        }
        None => why,
    })
}

/// Whether a certificate names the host of an address.
#[must_use]
pub fn names_host(certificate: &CertificateDer<'_>, address: &str) -> bool {
    let parsed = webpki::EndEntityCert::try_from(certificate).ok();
    let host = super::name_of(address).ok();
    parsed.zip(host).is_some_and(|(it, host)| it.verify_is_valid_for_subject_name(&host).is_ok())
}

/// Formats seconds since 1970 as a date, such as 2027-03-01.
#[must_use]
pub fn day(seconds: u64) -> String {
    let (year, month, day) = date(seconds);
    format!("{year:04}-{month:02}-{day:02}")
}

/// Year, month and day, from seconds since 1970. The last date is 9999-12-31, as in a certificate.
#[must_use]
pub fn date(seconds: u64) -> (i32, u8, u8) {
    let time = i64::try_from(seconds).ok().and_then(|it| ASN1Time::from_timestamp(it).ok());
    let date = time.map(|time| time.to_datetime().to_calendar_date());
    date.map_or((9_999, 12, 31), |(year, month, day)| (year, month.into(), day))
}

/// Whether the DER data is as long as its header declares.
pub(super) fn is_whole(der: &[u8]) -> bool {
    Sequence::from_der(der).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 5280 §4.1.2.5 has one form up to 2049, and another after it.
    #[test]
    fn times_are_read_in_both_forms() {
        let mut params = rcgen::CertificateParams::default();
        params.not_before = rcgen::date_time_ymd(2024, 2, 29);
        params.not_after = rcgen::date_time_ymd(2050, 1, 1);
        let certificate = params.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        assert_eq!(validity(certificate.der()), Some((1_709_164_800, 2_524_608_000)));
    }

    #[test]
    fn a_day_is_written_as_people_read_it() {
        for (seconds, wanted) in
            [(0, "1970-01-01"), (1_709_164_800, "2024-02-29"), (1_803_902_401, "2027-03-01")]
        {
            assert_eq!(day(seconds), wanted);
        }
    }

    #[test]
    fn invalid_der_has_no_expiry() {
        for bytes in [&[][..], &[0x30], &[0x30, 0x84, 0xff, 0xff, 0xff, 0xff], &[0x30, 0x02, 1, 2]]
        {
            assert_eq!(end(&CertificateDer::from(bytes)), None);
        }
    }
}

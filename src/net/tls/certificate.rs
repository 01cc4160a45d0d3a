//! Reads the parts of a certificate that rustls does not expose: its expiry, its common name, and
//! the cluster member that it names.

use rustls::pki_types::CertificateDer;

const SEQUENCE: u8 = 0x30;
const SET: u8 = 0x31;
const OBJECT_ID: u8 = 0x06;
/// The object identifier 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];
/// The tags of UTF8String, PrintableString and IA5String.
const TEXTS: [u8; 3] = [0x0c, 0x13, 0x16];
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
/// The tag of the optional version field, which precedes the serial number.
const VERSION: u8 = 0xa0;

/// When a certificate expires, in seconds since 1970.
#[must_use]
pub fn end(certificate: &CertificateDer<'_>) -> Option<u64> {
    validity(certificate).map(|(_, end)| end)
}

/// When a certificate becomes valid and when it expires. An unreadable start counts as 1970.
pub(super) fn validity(certificate: &CertificateDer<'_>) -> Option<(u64, u64)> {
    // RFC 5280 §4.1:
    // Certificate { tbsCertificate { version, serialNumber, signature, issuer, validity ..
    let mut rest = within(&mut certificate.as_ref(), SEQUENCE)?;
    let mut fields = within(&mut rest, SEQUENCE)?;
    if fields.first() == Some(&VERSION) {
        element(&mut fields)?;
    }
    (0..3).try_for_each(|_| element(&mut fields).map(drop))?;
    let mut validity = within(&mut fields, SEQUENCE)?;
    let start = seconds(element(&mut validity)?).unwrap_or(0);
    Some((start, seconds(element(&mut validity)?)?))
}

/// The common name of a certificate's subject, if it has exactly one.
#[must_use]
pub fn common_name(certificate: &CertificateDer<'_>) -> Option<String> {
    let [(tag, name)] = common_names(certificate)?.try_into().ok()?;
    String::from_utf8(name).ok().filter(|_| TEXTS.contains(&tag))
}

/// Whether it is unclear whom a certificate stands for.
#[must_use]
pub fn has_several_names(certificate: &CertificateDer<'_>) -> bool {
    common_names(certificate).is_some_and(|names| names.len() > 1)
}

/// The tag and the bytes of each common name.
fn common_names(certificate: &CertificateDer<'_>) -> Option<Vec<(u8, Vec<u8>)>> {
    let parsed = webpki::EndEntityCert::try_from(certificate).ok()?;
    let mut subject = parsed.subject();
    let mut names = Vec::new();
    while !subject.is_empty() {
        let mut attributes = within(&mut subject, SET)?;
        while !attributes.is_empty() {
            let mut attribute = within(&mut attributes, SEQUENCE)?;
            if within(&mut attribute, OBJECT_ID)? == COMMON_NAME {
                names.push(element(&mut attribute).map(|(tag, name)| (tag, name.to_vec()))?);
            }
        }
    }
    Some(names)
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
        true => ("no member".to_owned(), ", and tls.peer_identity = \"host\" accepts host names"),
        false => (names.join(", "), ""),
    };
    Err(format!(
        "the certificate names {names}, but {wanted} is expected: `quorate certs node {node}` \
         makes that one{or}"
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
            format!("the certificate names neither node {node} nor the host of {address}")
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

/// Year, month and day, from seconds since 1970.
#[must_use]
pub fn date(seconds: u64) -> (u64, u8, u8) {
    // Howard Hinnant, "chrono-Compatible Low-Level Date Algorithms", civil_from_days.
    let days = seconds / 86_400 + 719_468;
    let era = days / 146_097;
    let of_era = days % 146_097;
    let year = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year + year / 4 - year / 100);
    let from_march = (5 * of_year + 2) / 153;
    let day = of_year - (153 * from_march + 2) / 5 + 1;
    let month = if from_march < 10 { from_march + 3 } else { from_march - 9 };
    let small = |number: u64| u8::try_from(number).unwrap_or(1);
    (year + era * 400 + u64::from(month <= 2), small(month), small(day))
}

/// Whether the DER data is as long as its header declares.
pub(super) fn is_whole(mut der: &[u8]) -> bool {
    within(&mut der, SEQUENCE).is_some()
}

/// Takes the next DER element, and returns its tag and content.
fn element<'a>(rest: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let (&[tag, short], after) = rest.split_first_chunk::<2>()?;
    let (length, after) = if short < 0x80 {
        (usize::from(short), after)
    } else {
        let (bytes, after) = after.split_at_checked(usize::from(short & 0x7f))?;
        let length = bytes.iter().try_fold(0_usize, |sum, byte| {
            sum.checked_mul(256).map(|sum| sum | usize::from(*byte))
        });
        (length?, after)
    };
    let (content, after) = after.split_at_checked(length)?;
    *rest = after;
    Some((tag, content))
}

fn within<'a>(rest: &mut &'a [u8], wanted: u8) -> Option<&'a [u8]> {
    element(rest).filter(|(tag, _)| *tag == wanted).map(|(_, content)| content)
}

/// Parses a time into seconds since 1970. Both formats end in seconds and `Z` (RFC 5280 §4.1.2.5).
fn seconds((tag, text): (u8, &[u8])) -> Option<u64> {
    let text = std::str::from_utf8(text).ok()?.strip_suffix('Z')?;
    let (year, rest) = match tag {
        UTC_TIME => {
            let (year, rest) = text.split_at_checked(2)?;
            let year: u64 = year.parse().ok()?;
            (if year < 50 { 2_000 + year } else { 1_900 + year }, rest)
        }
        GENERALIZED_TIME => {
            let (year, rest) = text.split_at_checked(4)?;
            (year.parse().ok()?, rest)
        }
        _ => return None,
    };
    let two = |at: usize| rest.get(at..at + 2)?.parse::<u64>().ok();
    let days = days(year, two(0)?, two(2)?)?;
    Some(days * 86_400 + two(4)? * 3_600 + two(6)? * 60 + two(8)?)
}

/// The days from 1970 to a date; the inverse of [`day`].
fn days(year: u64, month: u64, day: u64) -> Option<u64> {
    let year = year - u64::from(month <= 2);
    let era = year / 400;
    let of_era = year % 400;
    let from_march = (month + 9) % 12;
    let of_year = (153 * from_march + 2) / 5 + day.checked_sub(1)?;
    (era * 146_097 + of_era * 365 + of_era / 4 - of_era / 100 + of_year).checked_sub(719_468)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_both_forms() {
        let cases: [(u8, &str, Option<u64>); 7] = [
            (UTC_TIME, "700101000000Z", Some(0)),
            (UTC_TIME, "270301120001Z", Some(1_803_902_401)),
            (UTC_TIME, "491231235959Z", Some(2_524_607_999)),
            (GENERALIZED_TIME, "20500101000000Z", Some(2_524_608_000)),
            (GENERALIZED_TIME, "20240229000000Z", Some(1_709_164_800)),
            (GENERALIZED_TIME, "2024", None),
            (SEQUENCE, "20240229000000Z", None),
        ];
        for (tag, text, wanted) in cases {
            assert_eq!(seconds((tag, text.as_bytes())), wanted, "{text}");
        }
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

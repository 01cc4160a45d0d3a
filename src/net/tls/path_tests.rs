//! Tests of the limits that a CA puts on the certificates below it.

use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, SanType, date_time_ymd,
};

use super::CertificateDer;
use super::chain::{self, Usage};

const EMAIL: u8 = 0x81;
const DNS: u8 = 0x82;
const DIRECTORY: u8 = 0xa4;
const URI: u8 = 0x86;
const IP: u8 = 0x87;
const PERMITTED: u8 = 0xa0;
const EXCLUDED: u8 = 0xa1;

fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    [&[tag, content.len().try_into().expect("short")], content].concat()
}

/// A CA, intermediates and a client, each with the subject `O=corp, CN=PLACE`.
fn family<const N: usize>() -> [CertificateParams; N] {
    std::array::from_fn(|place| {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "corp");
        params.distinguished_name.push(DnType::CommonName, place.to_string());
        params.is_ca = match place + 1 < N {
            true => IsCa::Ca(BasicConstraints::Unconstrained),
            false => IsCa::ExplicitNoCa,
        };
        params
    })
}

fn extend(params: &mut CertificateParams, oid: &[u64], content: Vec<u8>, is_critical: bool) {
    let mut extension = CustomExtension::from_oid_content(oid, content);
    extension.set_criticality(is_critical);
    params.custom_extensions.push(extension);
}

fn constrain(params: &mut CertificateParams, list: u8, base: &[u8], is_critical: bool) {
    extend(params, &[2, 5, 29, 30], der(0x30, &der(list, &der(0x30, base))), is_critical);
}

/// The directory name `O=NAME`.
fn organization(name: &str) -> Vec<u8> {
    let attribute = [der(6, &[85, 4, 10]), der(0x13, name.as_bytes())].concat();
    der(DIRECTORY, &der(0x30, &der(0x31, &der(0x30, &attribute))))
}

/// Signs each certificate with the one before it, and trusts the one at `trusted`.
fn verdict(family: &[CertificateParams], trusted: usize) -> Result<(), String> {
    let keys = Vec::from_iter(family.iter().map(|_| KeyPair::generate().expect("a key")));
    let sign = |place: usize| -> CertificateDer<'static> {
        let above = place.saturating_sub(1);
        let issuer = Issuer::from_params(&family[above], &keys[above]);
        family[place].signed_by(&keys[place], &issuer).expect("signed").into()
    };
    let shown = Vec::from_iter((1..family.len()).rev().map(sign));
    chain::verify(&shown, &[sign(trusted)], Usage::Client).map_err(|fault| fault.to_string())
}

#[track_caller]
fn assert_refused(family: &[CertificateParams], words: &[&str]) {
    let said = verdict(family, 0).expect_err("a refusal");
    assert!(words.iter().all(|it| said.contains(it)), "{said}");
}

#[test]
fn no_ca_has_more_intermediates_below_it_than_its_path_length() {
    for (place, most, passes) in [(0, 2, true), (0, 1, false), (1, 1, true), (1, 0, false)] {
        let mut family = family::<4>();
        family[place].is_ca = IsCa::Ca(BasicConstraints::Constrained(most));
        match passes {
            true => assert_eq!(verdict(&family, 0), Ok(())),
            false => assert_refused(&family, &[&format!("CN={place}"), &format!("pathlen:{most}")]),
        }
    }
}

#[test]
fn a_ca_with_an_unsupported_critical_extension_is_named_with_true_advice() {
    for place in [0, 1] {
        for (oid, content, words) in [
            (&[1, 2, 3, 4][..], der(5, &[]), ["1.2.3.4", "not marked `critical`"]),
            (&[2, 5, 29, 54], der(2, &[0]), ["inhibitAnyPolicy", "without that extension"]),
        ] {
            let [mut lenient, mut strict] = [family::<3>(), family()];
            extend(&mut lenient[place], oid, content.clone(), false);
            assert_eq!(verdict(&lenient, 0), Ok(()));
            extend(&mut strict[place], oid, content, true);
            assert_refused(&strict, &[&format!("CN={place}"), words[0], words[1]]);
        }
    }
}

#[test]
fn a_name_passes_only_if_it_is_surely_permitted_and_surely_not_excluded() {
    // Each row ends with the verdicts if the base is permitted, and if it is excluded.
    for (form, base, name, passes) in [
        (DNS, "corp.example", "a.CORP.example", [true, false]),
        (DNS, "corp.example", "acorp.example", [false, true]),
        (DNS, ".corp.example", "corp.example", [false, true]),
        (DNS, "a.corp.example", "*.corp.example", [false, false]),
        (DNS, "corp.example", "a.corp.example.", [false, false]),
        (DNS, "", "corp.example", [true, false]),
        (URI, "corp.example", "spiffe://corp.example:1/app", [true, false]),
        (URI, ".corp.example", "spiffe://a.corp.example", [true, false]),
        (URI, "corp.example", "spiffe://other.example/corp.example", [false, true]),
        (URI, "corp.example", "spiffe://a.corp.example", [false, false]),
        (URI, "corp.example", "spiffe://corp.example:x@other.example", [false, false]),
        (URI, "corp.example", "urn:x://corp.example", [false, false]),
        (URI, "corp.example", "spiffe://10.0.0.1", [false, false]),
        (EMAIL, "corp.example", "app@corp.example", [true, false]),
        (EMAIL, "app@corp.example", "app@CORP.example", [true, false]),
        (EMAIL, "app@corp.example", "root@corp.example", [false, true]),
        (EMAIL, "corp.example", "app@other.example@corp.example", [false, false]),
    ] {
        for (list, passes) in [PERMITTED, EXCLUDED].into_iter().zip(passes) {
            let mut family = family::<2>();
            constrain(&mut family[0], list, &der(form, base.as_bytes()), true);
            extend(&mut family[1], &[2, 5, 29, 17], der(0x30, &der(form, name.as_bytes())), false);
            match passes {
                true => assert_eq!(verdict(&family, 0), Ok(()), "{base} {name}"),
                false => assert_refused(&family, &[name, "nameConstraints", "CN=0"]),
            }
        }
    }
}

#[test]
fn an_address_must_be_in_a_permitted_network() {
    for (address, passes) in [("10.1.2.3", true), ("11.1.2.3", false), ("a00::1", false)] {
        let mut family = family::<2>();
        constrain(&mut family[0], PERMITTED, &der(IP, &[10, 0, 0, 0, 255, 0, 0, 0]), true);
        family[1].subject_alt_names = vec![SanType::IpAddress(address.parse().expect("valid"))];
        assert_eq!(verdict(&family, 0).is_ok(), passes, "{address}");
    }
}

#[test]
fn directory_constraints_hold_for_every_subject_below_the_ca() {
    let under = |list, base, is_critical| {
        let mut family = family::<3>();
        constrain(&mut family[0], list, &organization(base), is_critical);
        family
    };
    assert_eq!(verdict(&under(PERMITTED, " CORP", false), 0), Ok(()));
    assert_eq!(verdict(&under(EXCLUDED, "other", false), 0), Ok(()));
    assert_refused(&under(EXCLUDED, "Corp", false), &["directory name \"O=corp, CN=2\""]);
    assert_refused(&under(PERMITTED, "corp", true), &["critical extension nameConstraints"]);
    let mut family = under(PERMITTED, "corp", false);
    family[1].distinguished_name.push(DnType::OrganizationName, "other");
    assert_refused(&family, &["an intermediate", "O=other"]);
}

#[test]
fn a_ca_with_damaged_constraints_certifies_nobody() {
    for base in [der(IP, &[10, 0, 0, 0, 0, 255, 0, 0]), der(DNS, b"a..b"), vec![DNS, 9]] {
        let mut family = family::<2>();
        constrain(&mut family[0], EXCLUDED, &base, false);
        assert_refused(&family, &["damaged", "nameConstraints"]);
    }
}

#[test]
fn an_intermediate_that_webpki_refuses_passes_once_it_is_trusted() {
    let [mut names, mut policies] = [family::<3>(), family()];
    constrain(&mut names[1], PERMITTED, &organization("corp"), false);
    extend(&mut policies[1], &[2, 5, 29, 32], der(0x30, &der(0x30, &der(6, &[42, 3]))), true);
    for family in [names, policies] {
        assert_refused(&family, &["CN=1", "add that intermediate to the file of trusted CAs"]);
        assert_eq!(verdict(&family, 1), Ok(()));
    }
}

#[test]
fn a_fault_of_an_intermediate_is_not_blamed_on_the_certificate() {
    let [mut expired, mut other_use, mut constrained] = [family::<3>(), family(), family()];
    expired[1].not_after = date_time_ymd(2020, 1, 1);
    assert_refused(&expired, &["CN=1", "expired on 2020-01-01"]);
    other_use[1].extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    assert_refused(&other_use, &["CN=1", "lacks clientAuth"]);
    constrain(&mut constrained[1], EXCLUDED, &organization("corp"), false);
    assert_refused(&constrained, &["CN=1", "do not allow"]);
    assert_refused(&family::<9>(), &["more than 6 intermediates"]);
}

#[test]
fn a_required_policy_must_be_in_every_certificate() {
    let policy = |last| der(0x30, &der(0x30, &der(6, &[42, last])));
    for (exempt, own, passes) in [(0, 3, true), (0, 4, false), (1, 4, false), (2, 4, true)] {
        let mut family = family::<3>();
        extend(&mut family[1], &[2, 5, 29, 36], der(0x30, &der(0x80, &[exempt])), false);
        extend(&mut family[1], &[2, 5, 29, 32], policy(3), false);
        extend(&mut family[2], &[2, 5, 29, 32], policy(own), false);
        assert_eq!(verdict(&family, 0).is_ok(), passes, "{exempt} {own}");
    }
}

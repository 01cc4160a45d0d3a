//! Tests of the names in certificates, and of the limits that a CA puts on the certificates below it.

use quorate_draw::both_ways;
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, SanType, date_time_ymd,
};

use super::CertificateDer;
use super::certificate::{judge_member, judge_peer};
use super::chain::{self, Usage};
use super::rules::{Revoked, Rules};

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

/// Whether a certificate with this name passes below a CA with this constraint.
fn passes(list: u8, form: u8, base: &[u8], name: &[u8]) -> Result<(), String> {
    let mut family = family::<2>();
    constrain(&mut family[0], list, &der(form, base), true);
    extend(&mut family[1], &[2, 5, 29, 17], der(0x30, &der(form, name)), false);
    verdict(&family, 0)
}

/// The labels of a name in small letters, or `None` if one is empty.
fn labels(name: &str) -> Option<Vec<String>> {
    name.split('.').map(|it| (!it.is_empty()).then(|| it.to_lowercase())).collect()
}

/// Whether a constraint lets a host pass. `None` if one of them is malformed.
fn allows(list: u8, form: u8, base: &str, host: &str) -> Option<bool> {
    let host = labels(host)?;
    if base.is_empty() {
        return Some(list == PERMITTED);
    }
    let only_subdomains = base.starts_with('.');
    let base = labels(&base[usize::from(only_subdomains)..])?;
    let Some(more) = host.len().checked_sub(base.len()) else { return Some(list == EXCLUDED) };
    let is_deep_enough = more > 0 || !only_subdomains;
    let could_be = host[more..].iter().zip(&base).all(|(own, base)| own == base || own == "*");
    Some(match list {
        EXCLUDED => !(is_deep_enough && could_be),
        // For a URI or an email address, a base without a dot is one host.
        _ if form != DNS && !only_subdomains => host == base,
        _ => is_deep_enough && host.ends_with(&base),
    })
}

#[test]
fn a_name_passes_only_if_it_is_surely_permitted_and_surely_not_excluded() {
    both_ways(220, |draw| {
        let list = draw.pick(&[PERMITTED, EXCLUDED]);
        let base =
            draw.pick(&["corp.example", "corp.example", ".corp.example", "a.corp.example", ""]);
        let base = if draw.flag() { base.to_owned() } else { draw.near_host(&[base]) };
        let host =
            draw.near_host(&["corp.example", "a.corp.example", "*.corp.example", "acorp.example"]);
        let (form, name) = match draw.below(3) {
            0 => (DNS, host.clone()),
            1 => (URI, format!("spiffe://{host}{}", draw.pick(&["", ":1/app", "/corp.example"]))),
            _ => (EMAIL, format!("app@{host}")),
        };
        let expected = allows(list, form, &base, &host) == Some(true);
        let found = passes(list, form, base.as_bytes(), name.as_bytes());
        assert_eq!(found.is_ok(), expected, "{list:x} {base} {name}: {found:?}");
        expected
    });
}

#[test]
fn a_mailbox_is_compared_whole_and_a_name_without_a_clear_host_never_passes() {
    // Each row ends with the verdicts if the base is permitted, and if it is excluded.
    for (form, base, name, verdicts) in [
        (URI, "corp.example", "spiffe://corp.example:x@other.example", [false, false]),
        (URI, "corp.example", "urn:x://corp.example", [false, false]),
        (URI, "corp.example", "spiffe://10.0.0.1", [false, false]),
        (EMAIL, "app@corp.example", "app@CORP.example", [true, false]),
        (EMAIL, "app@corp.example", "App@corp.example", [false, true]),
        (EMAIL, "app@corp.example", "apps@corp.example", [false, true]),
        (EMAIL, "app@corp.example", "app@a.corp.example", [false, true]),
        (EMAIL, "corp.example", "app@other.example@corp.example", [false, false]),
    ] {
        for (list, expected) in [PERMITTED, EXCLUDED].into_iter().zip(verdicts) {
            let said = passes(list, form, base.as_bytes(), name.as_bytes()).err();
            assert_eq!(said.is_none(), expected, "{base} {name}");
            let words = [name, "nameConstraints", "CN=0"];
            assert!(said.is_none_or(|said| words.iter().all(|it| said.contains(it))), "{name}");
        }
    }
}

#[test]
fn an_address_must_be_in_a_permitted_network_and_in_no_excluded_one() {
    both_ways(100, |draw| {
        let list = draw.pick(&[PERMITTED, EXCLUDED]);
        let (network, host_bits) = (0x0a01_0203_u32, draw.pick(&[1, 8, 13, 24]));
        let flipped = draw.around(host_bits);
        let mut address = (network ^ (1_u32 << flipped)).to_be_bytes().to_vec();
        address.resize(draw.pick(&[4, 4, 4, 16]), 0);
        let base = [network, u32::MAX << host_bits].map(u32::to_be_bytes).concat();
        let expected = (address.len() == 4 && flipped < host_bits) == (list == PERMITTED);
        assert_eq!(passes(list, IP, &base, &address).is_ok(), expected, "{base:?} {address:?}");
        expected
    });
}

#[test]
fn a_certificate_stands_only_for_the_hosts_the_member_and_the_common_name_that_it_has() {
    let key = KeyPair::generate().expect("a key");
    both_ways(450, |draw| {
        let uri = draw.near_text(&["quorate://shop/node/1", "quorate://shop/node/12"]);
        let hosts = ["db.corp.example", "*.pods.corp.example", "10.0.0.5"];
        let mut params = CertificateParams::new(hosts.map(String::from)).expect("valid");
        params.subject_alt_names.push(SanType::URI(uri.as_str().try_into().expect("ASCII")));
        params.distinguished_name.push(DnType::CommonName, "app");
        let chain = [CertificateDer::from(params.self_signed(&key).expect("signed"))];
        assert_eq!(judge_member(&chain[0], "shop", 1).is_ok(), uri == "quorate://shop/node/1");

        let name = draw.near_text(&["app"]);
        let rules = Rules { names: vec!["other".into(), name.clone()], ..Rules::default() };
        assert_eq!(rules.judge(&chain, &Revoked::new()).is_ok(), name == "app", "{name}");

        let host = draw.near_host(&["db.corp.example", "a.pods.corp.example", "10.0.0.5"]);
        let lower = host.strip_suffix('.').unwrap_or(&host).to_lowercase();
        let is_label = |it: &str| {
            !it.is_empty() && !it.contains(['.', '*']) && it.trim_matches('-').len() == it.len()
        };
        let is_named = host == "10.0.0.5"
            || lower == "db.corp.example"
            || lower.strip_suffix(".pods.corp.example").is_some_and(is_label);
        let rules = Rules { hosts: vec!["other".into(), host.clone()], ..Rules::default() };
        assert_eq!(rules.judge(&chain, &Revoked::new()).is_ok(), is_named, "{host}");
        let is_peer = judge_peer(&chain[0], "other", 1, &[format!("{host}:7201")]).is_ok();
        assert_eq!(is_peer, is_named, "{host}");
        is_named
    });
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

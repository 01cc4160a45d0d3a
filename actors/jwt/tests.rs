//! The rules of `README.md` as a naive model, against JWTs that nearly follow them.

use std::collections::BTreeSet;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use quorate_draw::{Draw, both_ways, cases};
use serde_json::{Value, json};

use super::{Algorithm, NameRule, Refusal, Rules, Token};

const ISSUER: &str = "https://id.example";
const SUBJECTS: [&str; 3] = ["pod:special", "pod:", "ann@example.com"];
const END_OF_9999: u64 = 253_402_300_799;

fn rules(draw: &mut Draw) -> Rules {
    let rule = |draw: &mut Draw| {
        let subject = draw.pick(&SUBJECTS);
        let (subject, name) = match draw.below(5) {
            0 => (format!("{subject}*"), draw.pick(&["*", "k8s:*", "*-*", "team"])),
            1 => ("*".to_owned(), draw.pick(&["*", "guest"])),
            _ => (subject.to_owned(), draw.pick(&["app", "deploy"])),
        };
        NameRule { subject, name: name.to_owned() }
    };
    Rules {
        section: "jwt".into(),
        issuer: draw.one_in(3).then(|| ISSUER.to_owned()),
        audience: draw.one_in(3).then(|| "quorate".to_owned()),
        claim: draw.pick(&["sub", "email", "upn"]).to_owned(),
        names: draw.list(0..=3, rule),
        only_users: false,
        rsa: Algorithm::named("RS256").unwrap(),
    }
}

/// Any claim may be missing, or have another type.
fn claims(draw: &mut Draw) -> Value {
    let subject = match draw.one_in(10) {
        true => "s".repeat(draw.pick(&[511, 512, 513])),
        false => draw.near_text(&SUBJECTS),
    };
    let audience = |draw: &mut Draw| json!(draw.near_text(&["quorate"]));
    let latest = draw.around(END_OF_9999);
    let mut claims = json!({
        "iss": draw.near_text(&[ISSUER]),
        "aud": if draw.flag() { audience(draw) } else { json!(draw.list(0..=3, audience)) },
        "exp": draw.pick(&[json!(200), json!(200), json!(200.9), json!(latest)]),
        "nbf": draw.pick(&[json!(100), json!(100.9), json!(0)]),
    });
    for name in ["sub", "email", "upn"] {
        claims[name] = json!(draw.near_text(&[&subject]));
        if draw.one_in(3) {
            let flags = [json!(true), json!(draw.near_text(&["true"])), json!(false), json!(1)];
            claims[format!("{name}_verified")] = draw.pick(&flags);
        }
    }
    let all = claims.as_object_mut().unwrap();
    all.retain(|_, _| !draw.one_in(20));
    for value in all.values_mut() {
        if draw.one_in(30) {
            *value = draw.pick(&[Value::Null, json!(-1), json!("200"), json!([value.clone()])]);
        }
    }
    claims
}

/// The name that a rule gives to a subject.
fn name_by(rule: &NameRule, subject: &str) -> Option<String> {
    let mut rest = subject.chars();
    for wanted in rule.subject.chars() {
        if wanted == '*' {
            return Some(rule.name.replace('*', rest.as_str()));
        }
        rest.next().filter(|found| *found == wanted)?;
    }
    rest.as_str().is_empty().then(|| rule.name.clone())
}

/// The whole seconds of a date.
fn seconds(date: &Value) -> Option<u64> {
    let text = date.as_number()?.to_string();
    text.split('.').next()?.parse().ok().filter(|it| *it <= END_OF_9999)
}

/// The name of a JWT's holder at a time, and whether a `*` has made it.
fn login(rules: &Rules, claims: &Value, now: u64) -> Result<(String, bool), Refusal> {
    let require = |holds: bool, refusal| if holds { Ok(()) } else { Err(refusal) };
    require(rules.issuer.is_none() || claims["iss"] == ISSUER, Refusal::Issuer)?;
    let is_listed = claims["aud"].as_array().is_some_and(|all| all.contains(&json!("quorate")));
    require(
        rules.audience.is_none() || claims["aud"] == "quorate" || is_listed,
        Refusal::Audience,
    )?;
    let end = seconds(&claims["exp"]).ok_or(Refusal::NoExpiry)?;
    let start = seconds(claims.get("nbf").unwrap_or(&json!(0))).ok_or(Refusal::Malformed)?;
    let subject = claims[&rules.claim].as_str().unwrap_or_default();
    require(!subject.is_empty() && subject.len() <= 512, Refusal::NoSubject)?;
    for name in [&rules.claim, "email"] {
        let has_subject =
            claims[name].as_str().map(str::to_lowercase) == Some(subject.to_lowercase());
        let flag = claims.get(format!("{name}_verified"));
        let is_verified = [None, Some(&json!(true)), Some(&json!("true"))].contains(&flag);
        require(is_verified || !has_subject, Refusal::Unverified)?;
    }
    let mut names =
        rules.names.iter().filter_map(|it| Some((name_by(it, subject)?, it.name.contains('*'))));
    let as_in_etcd = rules.names.is_empty().then(|| (subject.to_owned(), false));
    let name = names.next().or(as_in_etcd).ok_or(Refusal::NoRule)?;
    require(now < end, Refusal::Expired)?;
    require(start <= now + 60, Refusal::Early)?;
    Ok(name)
}

#[test]
fn a_jwt_gets_the_name_of_its_first_rule_and_only_with_the_right_claims_at_the_right_time() {
    let mut outcomes = BTreeSet::new();
    cases(10_000, |draw| {
        let (rules, claims) = (rules(draw), claims(draw));
        let now = draw.pick(&[39, 40, 41, 150, 150, 199, 200, 201]);
        let found = rules
            .check(claims.as_object().unwrap())
            .and_then(|it| it.check_time(now).map(|()| (it.name, it.is_named_by_pattern)));
        assert_eq!(found, login(&rules, &claims, now), "{rules:?} {claims} at {now}");
        outcomes.insert(found.map(|(_, by_pattern)| by_pattern));
    });
    assert_eq!(outcomes.len(), 11, "nine refusals and two kinds of name: {outcomes:?}");
}

#[test]
fn only_a_login_with_a_known_algorithm_gets_as_far_as_the_keys() {
    const TYPES: [&str; 6] =
        ["jwt", "at+jwt", "jose", "application/jwt", "application/at+jwt", "application/jose"];
    both_ways(2_000, |draw| {
        let (kind, algorithm) = (draw.near_text(&TYPES), draw.near_text(&["RS256", "EdDSA"]));
        let mut header = json!({"alg": algorithm});
        let (has_kind, is_critical) = (!draw.one_in(4), draw.one_in(10));
        if has_kind {
            header["typ"] = json!(kind);
        }
        if is_critical {
            header["crit"] = json!([]);
        }
        let expected = if is_critical || has_kind && !TYPES.contains(&&*kind.to_lowercase()) {
            Refusal::Kind
        } else if ["RS256", "EdDSA"].contains(&&*algorithm) {
            Refusal::UnknownKey
        } else {
            Refusal::Algorithm
        };
        // The claims are read only after the signature, so any text can fill the JWT.
        let start = BASE64_URL_SAFE_NO_PAD.encode(header.to_string()) + ".";
        let length = draw.pick(&[200, 200, 16_383, 16_384, 16_385]);
        let text = format!("{start}{}.AAAA", "A".repeat(length - start.len() - 5));
        let expected = if length > 16_384 { Refusal::TooLong } else { expected };
        let found = Token::of(&text, [0; 32]).unwrap().verify(&[]).err();
        assert_eq!(found, Some(expected), "{header} in {length} bytes");
        expected == Refusal::UnknownKey
    });
}

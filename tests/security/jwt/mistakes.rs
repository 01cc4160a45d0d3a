//! The mistakes that RFC 8725 lists. Those that need RSA or ECDSA are in
//! `clients/python/tests/test_jwt.py`.

use std::net::TcpListener;

use super::issuer::encode;
use super::*;

impl Signed {
    #[track_caller]
    pub(super) fn refuses(&self, token: &str, cause: &str) {
        let verdict = self.verdict(token);
        assert!(verdict.contains(cause), "{cause}: {verdict}");
        assert!(!verdict.contains("eyJ") && !verdict.contains("issuer.example"), "{verdict}");
    }
}

/// Sections 2.1, 2.3, 2.6, 2.8 and 2.9.
#[tokio::test]
async fn the_header_cannot_weaken_the_check() {
    let signed = Signed::start(1).await;
    let text = claims("app").to_string();
    let sign = |header: Value| signed.issuer.sign_with(&header, &text);
    let good =
        sign(json!({"alg": "EdDSA", "kid": "../../keys' OR 1=1", "typ": "application/at+JWT"}));
    assert!(signed.accepts(&good));
    for name in
        [json!("none"), json!("nOnE"), json!("HS256"), json!("ES256"), json!("eddsa"), json!(null)]
    {
        let token = sign(json!({"alg": name}));
        signed.refuses(&token, "algorithm");
        signed.refuses(&token[..=token.rfind('.').unwrap()], "algorithm");
    }
    let [header, _, signature] = good.split('.').collect::<Vec<_>>()[..] else { panic!("{good}") };
    let as_root = encode(claims("root").to_string());
    signed.refuses(&format!("{header}.{as_root}.{signature}"), "signature");
    signed.refuses(&format!("{header}.{as_root}."), "signature");
    for wrong in [format!("{header}.{as_root}"), format!("{good}.a.b"), format!("{good}==")] {
        signed.refuses(&wrong, "malformed");
    }
    signed.refuses(&sign(json!({"alg": "EdDSA", "typ": "logout+jwt"})), "another purpose");
    signed
        .refuses(&sign(json!({"alg": "EdDSA", "crit": ["b64"], "b64": false})), "another purpose");
    signed.refuses(&sign(json!({"alg": "EdDSA", "x": "x".repeat(12_300)})), "longer than");
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let header = json!({"alg": "EdDSA"});
    signed.refuses(&signed.issuer.sign_with(&header, utf16), "malformed");
    let nested = json!({"alg": "EdDSA", "cty": "JWT"});
    signed.refuses(&signed.issuer.sign_with(&nested, &good), "malformed");

    let stranger = Issuer::new();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/keys", listener.local_addr().unwrap());
    let header = json!({"alg": "EdDSA", "jwk": stranger.jwk(), "jku": url, "x5u": url});
    signed.refuses(&stranger.sign_with(&header, &text), "signature");
    listener.set_nonblocking(true).unwrap();
    listener.accept().unwrap_err();
}

/// Sections 2.7, 3.8 and 3.9, and the dates of RFC 7519.
#[tokio::test]
async fn a_genuine_jwt_needs_the_right_claims() {
    let signed = Signed::start(1).await;
    let sign = |name, value: Value| signed.issuer.sign(&with(claims("app"), name, value));
    for (name, value, cause) in [
        ("iss", json!(null), "issuer"),
        ("iss", json!("https://issuer.example/"), "issuer"),
        ("iss", json!(["https://issuer.example"]), "issuer"),
        ("aud", json!(null), "audience"),
        ("aud", json!([]), "audience"),
        ("aud", json!("quorate-staging"), "audience"),
        ("exp", json!(null), "needs an `exp`"),
        ("exp", json!("9999999999"), "needs an `exp`"),
        ("exp", json!(now() * 1_000), "needs an `exp`"),
        ("exp", json!(0), "has expired"),
        ("exp", json!(now()), "has expired"),
        ("nbf", json!(now() + 1_800), "not valid yet"),
        ("sub", json!(null), "lacks the claim"),
        ("sub", json!(["pod:app"]), "lacks the claim"),
        ("sub", json!("root"), "matches no rule"),
        ("sub", json!("pod:nobody"), "not known here"),
    ] {
        signed.refuses(&sign(name, value), cause);
    }
    for (name, value) in [
        ("aud", json!("quorate")),
        ("exp", json!(now() as f64 + 3_600.5)),
        ("nbf", json!(now() + 30)),
    ] {
        assert!(signed.accepts(&sign(name, value)), "{name}");
    }
    // A forger learns nothing about the claims.
    signed.refuses(&Issuer::new().sign(&with(claims("nobody"), "aud", "other")), "signature");
}

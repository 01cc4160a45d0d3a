//! Verifies a signature from the bytes that a server has received, without the signer's code.

use hmac::{Hmac, KeyInit, Mac};
use percent_encoding::percent_decode_str;
use quorate_protocol::hex::hex;
use sha2::{Digest, Sha256};
use ureq::http::Uri;

use super::super::{Storage, write_whole};
use super::{EMPTY_LIST, KEYS, Mock, Seen};

/// The key `fixed-key` has the secret `fixed-secret`, and all others have `hidden`.
pub(super) fn is_signed(request: &Seen) -> Option<bool> {
    let header = |name: &str| {
        request.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    };
    let fields = header("authorization")?.strip_prefix("AWS4-HMAC-SHA256 Credential=")?;
    let (credential, fields) = fields.split_once(", SignedHeaders=")?;
    let (names, signature) = fields.split_once(", Signature=")?;
    let (key, scope) = credential.split_once('/')?;
    let mut words = request.head.split(' ');
    let (method, uri) = (words.next()?, words.next()?.parse::<Uri>().ok()?);
    let pairs = uri.query().into_iter().flat_map(|it| it.split('&'));
    let mut pairs = Vec::from_iter(pairs.map(|it| it.split_once('=').unwrap_or((it, ""))));
    pairs.sort_unstable();
    let pairs = pairs.iter().map(|(name, value)| format!("{name}={}", escaped(value, "")));
    let lines = names.split(';').map(|name| Some(format!("{name}:{}\n", header(name)?)));
    let body_hash = hex(&Sha256::digest(&request.body));
    let canonical = [
        method,
        &escaped(uri.path(), "/"),
        &Vec::from_iter(pairs).join("&"),
        &lines.collect::<Option<String>>()?,
        names,
        &body_hash,
    ];
    let hash = hex(&Sha256::digest(canonical.join("\n")));
    let text = format!("AWS4-HMAC-SHA256\n{}\n{scope}\n{hash}", header("x-amz-date")?);
    let mut sum = Vec::from(if key == "fixed-key" { "AWS4fixed-secret" } else { "AWS4hidden" });
    for part in scope.split('/').chain([&*text]) {
        let mac = Hmac::<Sha256>::new_from_slice(&sum).ok()?.chain_update(part);
        sum = mac.finalize().into_bytes().to_vec();
    }
    let sent = request.head.lines().filter_map(|line| Some(line.split_once(": ")?.0));
    let mut needed = sent.filter(|name| name.starts_with("x-amz-") || *name == "host");
    Some(
        hex(&sum) == signature
            && header("x-amz-content-sha256")? == body_hash
            && needed.all(|name| names.split(';').any(|it| it == name)),
    )
}

fn escaped(text: &str, kept: &str) -> String {
    let escape = |byte: u8| match char::from(byte) {
        it if it.is_ascii_alphanumeric() || "-._~".contains(it) || kept.contains(it) => it.into(),
        _ => format!("%{byte:02X}"),
    };
    percent_decode_str(text).map(escape).collect()
}

#[test]
fn unusual_names_are_signed_and_a_wrong_secret_is_refused() {
    let mock = Mock::start(|it| (200, if it.body.is_empty() { EMPTY_LIST } else { "" }.to_owned()));
    let (_home, bucket) = mock.bucket(KEYS, "");
    let name = "a b/+%é=&?#~*";
    write_whole(&bucket, name, b"x").unwrap();
    bucket.list_after(name, name).unwrap();
    let (_home, bucket) = mock.bucket(&format!("{KEYS}x"), "");
    assert!(bucket.list("").unwrap_err().to_string().contains("SignatureDoesNotMatch"));
}

#[test]
fn an_error_repeats_no_signature() {
    let echo = |it: &Seen| (400, format!("<Error><Message>{}</Message></Error>", it.head));
    let (_home, bucket) = Mock::start(echo).bucket(&format!("{KEYS} AWS_SESSION_TOKEN=mine"), "");
    let said = bucket.list("").unwrap_err().to_string();
    assert!(said.contains("GET /bucket/"), "{said}");
    assert!(!["Signature=", "mine", "fixed-key"].iter().any(|it| said.contains(it)), "{said}");
}

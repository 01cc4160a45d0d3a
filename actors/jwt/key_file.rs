//! Reads the file of public keys: PEM, a JWK set (RFC 7517), or one JWK.
//!
//! An issuer's set may have keys for other purposes, so a key that cannot be used is left out with a
//! warning (RFC 7517 §5). No error quotes the file, which may hold a secret by mistake.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use quorate_net::tls::pem;
use quorate_net::{secrets, text};
use serde_json::Value;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo, X509Certificate};

use super::public_key::{
    Algorithm, DAMAGED, Family, OTHER_TYPE, P256, P384, P521, PublicKey, integer_pair,
};

const LONGEST_BYTES: u64 = 1 << 20;
/// This bounds the work for a JWT, which may have to be tried with every key.
const MOST_KEYS: usize = 100;
/// The values of `use` for keys that sign JWTs. A SPIFFE bundle has the second, beside `x509-svid`.
const PURPOSES: [&str; 2] = ["sig", "jwt-svid"];
const PRIVATE: &str = "holds a private or shared key: give the nodes only public keys";
const OTHER_FORMAT: &str = "is neither a JWK set, nor PEM with a public key or a certificate. \
    Convert DER with `openssl pkey -pubin -inform DER -in FILE`";

/// One key of the file, or why it cannot be used.
type Entry = Result<PublicKey, &'static str>;

/// The content of the file.
#[derive(Debug, Default)]
pub(super) struct KeyFile {
    pub(super) keys: Vec<Arc<PublicKey>>,
    /// One sentence for each key that was left out.
    pub(super) warnings: Vec<String>,
}

impl KeyFile {
    /// `rsa` is the algorithm of RSA keys that name none. The error names the file and the cause.
    pub(super) fn read(path: &Path, rsa: Algorithm) -> Result<Self, String> {
        let name = path.display().to_string();
        if name.contains("-BEGIN ") || name.contains("\"kty\"") {
            return Err("a key was given in place of a file name: write it to a file".to_owned());
        }
        if name.contains("://") {
            return Err("a node fetches nothing: save the keys in a file, and name it".to_owned());
        }
        let name = secrets::redact(&name);
        // A pipe could not be read a second time, and would block the node's checks.
        if path.metadata().is_ok_and(|metadata| !metadata.is_file()) {
            return Err(format!("{name} is not a regular file"));
        }
        let bytes = File::open(path).and_then(|file| text::read_unchecked(file, LONGEST_BYTES));
        let bytes = bytes.map_err(|error| format!("{name}: {error}"))?;
        Self::parse(&bytes, rsa).map_err(|cause| format!("{name} {cause}"))
    }

    fn parse(bytes: &[u8], rsa: Algorithm) -> Result<Self, String> {
        let entries = match bytes.trim_ascii() {
            [] => return Err("is empty".to_owned()),
            [b'{' | b'[', ..] => of_json(bytes, rsa)?,
            // The remarks between sections may have any encoding. Inside one, only base64 passes.
            _ => of_pem(&String::from_utf8_lossy(bytes), rsa)?,
        };
        if entries.len() > MOST_KEYS {
            return Err(format!("has more than {MOST_KEYS} keys"));
        }
        let mut file = Self::default();
        for (entry, number) in entries.into_iter().zip(1..) {
            match entry {
                Ok(key) => file.keys.push(Arc::new(key)),
                Err(why) => file.warnings.push(format!("key {number} is left out: {why}")),
            }
        }
        // An empty set is no mistake: it is how an operator removes the last key.
        if file.keys.is_empty() && !file.warnings.is_empty() {
            return Err(format!("has no usable key: {}", file.warnings.join("; ")));
        }
        Ok(file)
    }

    /// The number of keys, and each one's algorithm and id.
    pub(super) fn describe(&self) -> String {
        let keys: Vec<_> = self.keys.iter().map(|key| key.describe()).collect();
        match keys.len() {
            0 => "no keys".to_owned(),
            1 => format!("1 key ({})", keys[0]),
            count => format!("{count} keys ({})", keys.join(", ")),
        }
    }
}

fn of_pem(text: &str, rsa: Algorithm) -> Result<Vec<Entry>, String> {
    if text.contains("PRIVATE KEY") {
        return Err(PRIVATE.to_owned());
    }
    let key = |label: &str, der: Vec<u8>| match label {
        "CERTIFICATE" | "X509 CERTIFICATE" => {
            let (_, certificate) = X509Certificate::from_der(&der).map_err(|_| DAMAGED)?;
            PublicKey::of_info(certificate.public_key(), rsa)
        }
        "PUBLIC KEY" => {
            let (_, info) = SubjectPublicKeyInfo::from_der(&der).map_err(|_| DAMAGED)?;
            PublicKey::of_info(&info, rsa)
        }
        "RSA PUBLIC KEY" => PublicKey::new(Family::Rsa, der, rsa, None),
        _ => Err("it is neither a public key nor a certificate"),
    };
    let sections = pem::sections(text)?;
    if sections.is_empty() {
        return Err(OTHER_FORMAT.to_owned());
    }
    sections.iter().map(|section| Ok(key(section.label, section.der()?))).collect()
}

fn of_json(text: &[u8], rsa: Algorithm) -> Result<Vec<Entry>, String> {
    // The errors of the syntax name a place, and quote nothing.
    let json: Value =
        serde_json::from_slice(text).map_err(|error| format!("is not valid JSON: {error}"))?;
    let keys = match json.get("keys").unwrap_or(&json) {
        Value::Array(keys) => &keys[..],
        key if key.get("kty").is_some() => std::slice::from_ref(key),
        _ if json.get("jwks_uri").is_some() => {
            return Err("describes an issuer: save what its `jwks_uri` returns instead".to_owned());
        }
        _ => return Err("is not a JWK set: it has no list `keys`".to_owned()),
    };
    if keys.iter().any(|key| key.get("d").or(key.get("k")).is_some()) {
        return Err(PRIVATE.to_owned());
    }
    Ok(keys.iter().map(|key| of_jwk(key, rsa)).collect())
}

fn of_jwk(key: &Value, rsa: Algorithm) -> Entry {
    let text = |name: &str| match &key[name] {
        Value::Null => Ok(None),
        Value::String(text) => Ok(Some(text.as_str())),
        _ => Err(DAMAGED),
    };
    let number = |name: &str| {
        // Some issuers pad their numbers, or use the other alphabet of base64.
        let digits = text(name)?.ok_or(DAMAGED)?.trim_end_matches('=');
        let digits = digits.replace('+', "-").replace('/', "_");
        BASE64_URL_SAFE_NO_PAD.decode(digits).map_err(|_| DAMAGED)
    };
    let operations = key["key_ops"].as_array();
    if text("use")?.is_some_and(|purpose| !PURPOSES.contains(&purpose))
        || operations.is_some_and(|all| !all.iter().any(|it| it == "verify"))
    {
        return Err("it is not for signatures of JWTs");
    }
    let family = match (text("kty")?, text("crv")?) {
        (Some("RSA"), _) => Family::Rsa,
        (Some("EC"), Some("P-256")) => P256,
        (Some("EC"), Some("P-384")) => P384,
        (Some("EC"), Some("P-521")) => P521,
        (Some("OKP"), Some("Ed25519")) => Family::Ed25519,
        _ => return Err(OTHER_TYPE),
    };
    let bytes = match family {
        Family::Rsa => integer_pair(&number("n")?, &number("e")?),
        Family::Curve(size) => {
            // Some libraries drop a coordinate's leading zeros.
            let full =
                |digits: Vec<u8>| [vec![0; size.saturating_sub(digits.len())], digits].concat();
            [vec![4], full(number("x")?), full(number("y")?)].concat()
        }
        Family::Ed25519 => number("x")?,
    };
    let algorithm = match text("alg")? {
        Some(name) => Algorithm::named(name).ok_or("its `alg` is not supported")?,
        None => Algorithm::of(family, rsa),
    };
    PublicKey::new(family, bytes, algorithm, text("kid")?.map(str::to_owned))
}

//! A service that signs JWTs with Ed25519. `clients/python/tests/test_jwt.py` has the other algorithms.

use std::fs;
use std::path::Path;
use std::time::UNIX_EPOCH;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use serde_json::{Value, json};

/// The section that goes with [`claims`]. The subject `pod:NAME` stands for the token `NAME`.
pub(crate) const SECTION: &str = "[jwt]\nkeys = \"keys\"\nissuer = \"https://issuer.example\"\n\
    audience = \"quorate\"\nnames = [\"pod:special=app\", \"pod:boss=root\", \"pod:*=*\"]\n";

pub(crate) struct Issuer(KeyPair);

impl Issuer {
    pub(crate) fn new() -> Self {
        Self(KeyPair::generate_for(&PKCS_ED25519).unwrap())
    }

    pub(crate) fn pem(&self) -> String {
        self.0.public_key_pem()
    }

    pub(crate) fn private_pem(&self) -> String {
        self.0.serialize_pem()
    }

    pub(crate) fn jwk(&self) -> Value {
        json!({"kty": "OKP", "crv": "Ed25519", "x": encode(self.0.public_key_raw())})
    }

    pub(crate) fn sign(&self, claims: &Value) -> String {
        self.sign_with(&json!({"alg": "EdDSA", "typ": "JWT"}), claims.to_string())
    }

    pub(crate) fn sign_with(&self, header: &Value, claims: impl AsRef<[u8]>) -> String {
        let message = format!("{}.{}", encode(header.to_string()), encode(claims));
        format!("{message}.{}", encode(self.0.sign(message.as_bytes()).unwrap()))
    }
}

pub(crate) fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

pub(crate) fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs()
}

/// The claims of a JWT for a token, which lasts an hour.
pub(crate) fn claims(name: &str) -> Value {
    json!({
        "iss": "https://issuer.example", "aud": ["other", "quorate"], "sub": format!("pod:{name}"),
        "exp": now() + 3_600,
    })
}

/// Changes one claim, or removes it with `null`.
pub(crate) fn with(mut claims: Value, name: &str, value: impl Into<Value>) -> Value {
    claims[name] = value.into();
    claims.as_object_mut().unwrap().retain(|_, value| !value.is_null());
    claims
}

/// Replaces a file as a kubelet does: it is a link, and another link is renamed over that.
pub(crate) fn project(file: &Path, content: &str) {
    let folder = tempfile::tempdir_in(file.parent().unwrap()).unwrap().keep();
    fs::write(folder.join("content"), content).unwrap();
    std::os::unix::fs::symlink(folder.join("content"), folder.join("link")).unwrap();
    fs::rename(folder.join("link"), file).unwrap();
}

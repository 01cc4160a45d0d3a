//! The text of a JWT, and the check of its signature (RFC 7515 §5.2).

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use quorate_protocol::wire::client::TokenHash;
use serde_json::{Map, Value};

use super::Refusal;
use super::public_key::{Algorithm, PublicKey};

/// The longest JWT, for which every protocol has room. Entra ID lists up to 200 groups, in 12 KB.
pub const LONGEST_BYTES: usize = 16 << 10;

/// The values of `typ` that a login may have. Others mark a JWT for another use (RFC 8725 §3.11).
const TYPES: [&str; 3] = ["jwt", "at+jwt", "jose"];

/// A header, or the claims.
pub(super) type Object = Map<String, Value>;

/// A token that looks like a JWT.
#[derive(Clone)]
pub(crate) struct Token {
    /// The hash of the whole text, with its signature.
    pub(super) hash: TokenHash,
    /// `None` if it is too long to be kept.
    text: Option<Arc<str>>,
}

impl std::fmt::Debug for Token {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("..")
    }
}

impl Token {
    /// `None` unless the text begins like a JSON object in base64, and has dots.
    pub(crate) fn of(text: &str, hash: TokenHash) -> Option<Self> {
        let is_jwt = (text.starts_with("ey") || text.starts_with("ew")) && text.contains('.');
        is_jwt.then(|| Self { hash, text: (text.len() <= LONGEST_BYTES).then(|| text.into()) })
    }

    /// Returns the key that has signed the JWT, and only then its claims.
    ///
    /// The header can only narrow the choice among `keys`. A key or an address in it (`jwk`, `jku`,
    /// `x5c`, `x5u`) is never used (RFC 8725 §3.10).
    pub(super) fn verify(
        &self,
        keys: &[Arc<PublicKey>],
    ) -> Result<(Arc<PublicKey>, Object), Refusal> {
        let text = self.text.as_deref().ok_or(Refusal::TooLong)?;
        let [header, claims, signature] = text.split('.').collect::<Vec<_>>()[..] else {
            return Err(Refusal::Malformed);
        };
        let message = &text.as_bytes()[..header.len() + 1 + claims.len()];
        let header = object(header)?;
        let signature = decode(signature)?;
        if header.contains_key("crit") || !header.get("typ").is_none_or(is_login_type) {
            return Err(Refusal::Kind);
        }
        let algorithm = header.get("alg").and_then(Value::as_str).and_then(Algorithm::named);
        let algorithm = algorithm.ok_or(Refusal::Algorithm)?;
        let id = header.get("kid").map(|id| id.as_str().ok_or(Refusal::Malformed)).transpose()?;
        let has_id = |key: &PublicKey| id.zip(key.id.as_deref()).is_none_or(|(id, own)| id == own);
        let mut named: Vec<_> = keys.iter().filter(|key| has_id(key)).collect();
        if named.is_empty() {
            return Err(Refusal::UnknownKey);
        }
        named.retain(|key| key.algorithm == algorithm);
        if named.is_empty() {
            return Err(Refusal::Algorithm);
        }
        let signer = named.into_iter().find(|key| key.has_signed(message, &signature));
        Ok((Arc::clone(signer.ok_or(Refusal::Signature)?), object(claims)?))
    }
}

fn is_login_type(value: &Value) -> bool {
    let name = value.as_str().unwrap_or_default().to_ascii_lowercase();
    TYPES.contains(&name.strip_prefix("application/").unwrap_or(&name))
}

fn decode(part: &str) -> Result<Vec<u8>, Refusal> {
    BASE64_URL_SAFE_NO_PAD.decode(part).map_err(|_| Refusal::Malformed)
}

/// Only UTF-8 is read (RFC 8725 §3.7). Of two members with one name, the last counts (RFC 7519 §4).
fn object(part: &str) -> Result<Object, Refusal> {
    serde_json::from_slice(&decode(part)?).map_err(|_| Refusal::Malformed)
}

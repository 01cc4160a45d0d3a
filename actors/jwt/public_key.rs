//! A public key, and the one algorithm that it is used with (RFC 8725 §3.1).
//!
//! The provider of TLS's cryptography checks the signatures. This module only converts JOSE's forms
//! of keys and signatures to those of X.509.

use rustls::SignatureScheme;
use rustls::pki_types::SignatureVerificationAlgorithm;
use x509_parser::prelude::{FromDer, SubjectPublicKeyInfo};
use x509_parser::public_key::RSAPublicKey;

/// RFC 7518 §3.3 sets the least size, and the providers the greatest.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2_048..=8_192;
const ELLIPTIC_CURVE: &str = "1.2.840.10045.2.1";
pub(super) const OTHER_TYPE: &str = "it is not an RSA, P-256, P-384, P-521 or Ed25519 key";
pub(super) const DAMAGED: &str = "it is damaged";

/// The type of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Family {
    Rsa,
    /// ECDSA, with the length of one coordinate in bytes.
    Curve(usize),
    Ed25519,
}

pub(super) const P256: Family = Family::Curve(32);
pub(super) const P384: Family = Family::Curve(48);
pub(super) const P521: Family = Family::Curve(66);

/// A signature algorithm of RFC 7518 §3.1 or RFC 8037. There is none with a shared secret, and no `none`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Algorithm {
    name: &'static str,
    family: Family,
    scheme: SignatureScheme,
}

const fn algorithm(name: &'static str, family: Family, scheme: SignatureScheme) -> Algorithm {
    Algorithm { name, family, scheme }
}

const ALGORITHMS: [Algorithm; 10] = [
    algorithm("RS256", Family::Rsa, SignatureScheme::RSA_PKCS1_SHA256),
    algorithm("RS384", Family::Rsa, SignatureScheme::RSA_PKCS1_SHA384),
    algorithm("RS512", Family::Rsa, SignatureScheme::RSA_PKCS1_SHA512),
    algorithm("PS256", Family::Rsa, SignatureScheme::RSA_PSS_SHA256),
    algorithm("PS384", Family::Rsa, SignatureScheme::RSA_PSS_SHA384),
    algorithm("PS512", Family::Rsa, SignatureScheme::RSA_PSS_SHA512),
    algorithm("ES256", P256, SignatureScheme::ECDSA_NISTP256_SHA256),
    algorithm("ES384", P384, SignatureScheme::ECDSA_NISTP384_SHA384),
    algorithm("ES512", P521, SignatureScheme::ECDSA_NISTP521_SHA512),
    algorithm("EdDSA", Family::Ed25519, SignatureScheme::ED25519),
];

impl Algorithm {
    /// The algorithm with this exact name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        // Newer signers name the curve.
        let name = if name == "Ed25519" { "EdDSA" } else { name };
        ALGORITHMS.into_iter().find(|it| it.name == name)
    }

    /// Whether its keys are RSA keys.
    #[must_use]
    pub fn is_rsa(self) -> bool {
        self.family == Family::Rsa
    }

    /// The algorithm of a key that names none. Only an RSA key leaves a choice.
    pub(super) fn of(family: Family, rsa: Self) -> Self {
        let only = ALGORITHMS.into_iter().find(|it| it.family == family && !it.is_rsa());
        only.unwrap_or(rsa)
    }

    /// A scheme's first entry is the one whose curve it names (`rustls:src/webpki/verify.rs`).
    fn implementation(self) -> Option<&'static dyn SignatureVerificationAlgorithm> {
        let mapping = quorate_net::tls::provider().signature_verification_algorithms.mapping;
        mapping.iter().find(|(scheme, _)| *scheme == self.scheme)?.1.first().copied()
    }
}

/// A key that can check signatures.
#[derive(Clone, Debug)]
pub(super) struct PublicKey {
    /// The `kid` of a JWK. A key from PEM has none.
    pub(super) id: Option<String>,
    pub(super) algorithm: Algorithm,
    /// As in a certificate's `subjectPublicKey`.
    bytes: Vec<u8>,
    implementation: &'static dyn SignatureVerificationAlgorithm,
}

/// Keys are equal if they accept the same signatures, whatever their ids.
impl PartialEq for PublicKey {
    fn eq(&self, other: &Self) -> bool {
        self.algorithm == other.algorithm && self.bytes == other.bytes
    }
}

impl PublicKey {
    pub(super) fn new(
        family: Family,
        bytes: Vec<u8>,
        algorithm: Algorithm,
        id: Option<String>,
    ) -> Result<Self, &'static str> {
        if algorithm.family != family {
            return Err("its `alg` does not fit its type");
        }
        match family {
            Family::Rsa => check_size(&bytes)?,
            Family::Curve(size) if bytes.len() == 1 + 2 * size && bytes[0] == 4 => {}
            Family::Ed25519 if bytes.len() == 32 => {}
            Family::Curve(_) | Family::Ed25519 => return Err("its point is damaged or compressed"),
        }
        let implementation = algorithm
            .implementation()
            .ok_or("P-521 needs the binary of a release, or a build with `--features aws-lc-rs`")?;
        Ok(Self { id, algorithm, bytes, implementation })
    }

    /// The key of a certificate, or of a `PUBLIC KEY` in PEM.
    pub(super) fn of_info(
        info: &SubjectPublicKeyInfo<'_>,
        rsa: Algorithm,
    ) -> Result<Self, &'static str> {
        let curve = info.algorithm.parameters.as_ref().and_then(|it| it.as_oid().ok());
        let curve = curve.map(|oid| oid.to_id_string());
        let family = match (info.algorithm.algorithm.to_id_string().as_str(), curve.as_deref()) {
            ("1.2.840.113549.1.1.1", _) => Family::Rsa,
            (ELLIPTIC_CURVE, Some("1.2.840.10045.3.1.7")) => P256,
            (ELLIPTIC_CURVE, Some("1.3.132.0.34")) => P384,
            (ELLIPTIC_CURVE, Some("1.3.132.0.35")) => P521,
            ("1.3.101.112", _) => Family::Ed25519,
            _ => return Err(OTHER_TYPE),
        };
        Self::new(family, info.subject_public_key.data.to_vec(), Algorithm::of(family, rsa), None)
    }

    pub(super) fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        let signature = match self.algorithm.family {
            Family::Rsa | Family::Ed25519 => signature.to_vec(),
            // JOSE joins the two numbers at their full length (RFC 7518 §3.4).
            Family::Curve(size) if signature.len() == 2 * size => {
                integer_pair(&signature[..size], &signature[size..])
            }
            Family::Curve(_) => return false,
        };
        self.implementation.verify_signature(&self.bytes, message, &signature).is_ok()
    }

    /// The algorithm, and the id if there is one.
    pub(super) fn describe(&self) -> String {
        let id = self.id.as_ref().map(|id| format!(" {id:?}")).unwrap_or_default();
        format!("{}{id}", self.algorithm.name)
    }
}

fn check_size(rsa_key: &[u8]) -> Result<(), &'static str> {
    let (_, key) = RSAPublicKey::from_der(rsa_key).map_err(|_| DAMAGED)?;
    let modulus = without_zeros(key.modulus);
    let bits =
        modulus.first().map_or(0, |first| 8 * modulus.len() - first.leading_zeros() as usize);
    if RSA_BITS.contains(&bits) { Ok(()) } else { Err("an RSA key needs 2048 to 8192 bits") }
}

fn without_zeros(number: &[u8]) -> &[u8] {
    &number[number.iter().take_while(|byte| **byte == 0).count()..]
}

/// Two unsigned numbers as a sequence in DER: the form of an RSA key, and of an ECDSA signature.
pub(super) fn integer_pair(first: &[u8], second: &[u8]) -> Vec<u8> {
    let integers = [first, second].map(|number| {
        let digits = without_zeros(number);
        let sign: &[u8] = if digits.first().is_none_or(|byte| *byte >= 0x80) { &[0] } else { &[] };
        element(0x02, &[sign, digits].concat())
    });
    element(0x30, &integers.concat())
}

fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = content.len().to_be_bytes();
    let length = without_zeros(&length);
    let mut out = vec![tag];
    if content.len() >= 0x80 {
        out.push(0x80 + u8::try_from(length.len()).expect("a length has at most eight bytes"));
    }
    [&out[..], length, content].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One signature in 256 has a number that begins with a zero byte.
    #[test]
    fn numbers_get_their_shortest_form_and_stay_positive() {
        assert_eq!(integer_pair(&[0, 0, 0x7f], &[0, 0x80]), [0x30, 7, 2, 1, 0x7f, 2, 2, 0, 0x80]);
        assert_eq!(integer_pair(&[0, 0], &[]), [0x30, 6, 2, 1, 0, 2, 1, 0]);
        assert_eq!(integer_pair(&[1; 123], &[1])[..5], [0x30, 0x81, 0x80, 2, 123]);
        assert_eq!(integer_pair(&[0xff; 256], &[3])[..9], [0x30, 0x82, 1, 8, 2, 0x82, 1, 1, 0]);
    }
}

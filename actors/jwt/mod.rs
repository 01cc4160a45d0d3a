//! Logins by JWTs that another service signs (RFC 7519, with the advice of RFC 8725).
//!
//! A JWT grants nothing by itself: one of its claims names a token or a user, whose rights it gets.
//! So nothing here is replicated. The node that a client connects to verifies the JWT, and tells the
//! leader only the token's number. The keys come from files, and never from the network.
//!
//! ```text
//! key_file ─► public_key ─► issuer ─► verifier ◄─ cache
//!                                       │ once for each JWT: token (the signature), then rules (the claims)
//!                                       ▼
//!                       the gateway's `jwt_login`, at each check: the time, the key and the name
//! ```

mod cache;
mod issuer;
mod key_file;
mod public_key;
mod refusal;
mod rules;
#[cfg(test)]
mod tests;
mod token;
mod verifier;

pub use issuer::Issuer;
pub use public_key::Algorithm;
pub(crate) use refusal::{Refusal, Refused};
pub(crate) use rules::Claims;
pub use rules::{NameRule, Rules};
pub use token::LONGEST_BYTES;
pub(crate) use token::Token;
pub(crate) use verifier::Verdict;
pub use verifier::Verifier;

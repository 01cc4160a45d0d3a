//! The two kinds of keys that `age-keygen` makes: X25519 by default, and post-quantum with `-pq`.
//! Both are read in upper or lower case, as Bech32 allows. The crate reads only what `age` writes.

#![expect(deprecated, reason = "the crate deprecates X25519, which most users' keys are")]

use std::fmt;
use std::str::FromStr;

use age::{pq, x25519};

/// The text is neither kind of key. It is not repeated, because it may be a secret.
#[derive(Debug)]
pub struct NotAKey;

/// A public key.
#[derive(Clone)]
pub enum Recipient {
    /// `age1...`
    X25519(x25519::Recipient),
    /// `age1pq1...`
    PostQuantum(Box<pq::Recipient>),
}

impl Recipient {
    /// Whether the key resists quantum computers.
    #[must_use]
    pub const fn is_post_quantum(&self) -> bool {
        matches!(self, Self::PostQuantum(_))
    }

    pub(crate) fn as_age(&self) -> &dyn age::Recipient {
        match self {
            Self::X25519(key) => key,
            Self::PostQuantum(key) => &**key,
        }
    }
}

impl FromStr for Recipient {
    type Err = NotAKey;

    fn from_str(text: &str) -> Result<Self, NotAKey> {
        let text = text.to_ascii_lowercase();
        let post_quantum = || text.parse().ok().map(Box::new).map(Self::PostQuantum);
        text.parse().ok().map(Self::X25519).or_else(post_quantum).ok_or(NotAKey)
    }
}

impl fmt::Display for Recipient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::X25519(key) => key.fmt(f),
            Self::PostQuantum(key) => key.fmt(f),
        }
    }
}

/// A private key.
#[derive(Clone)]
pub enum Identity {
    /// `AGE-SECRET-KEY-1...`
    X25519(x25519::Identity),
    /// `AGE-SECRET-KEY-PQ-1...`
    PostQuantum(Box<pq::Identity>),
}

impl Identity {
    #[cfg(test)]
    pub(crate) fn generate() -> Self {
        Self::X25519(x25519::Identity::generate())
    }

    #[cfg(test)]
    pub(crate) fn to_public(&self) -> Recipient {
        match self {
            Self::X25519(key) => Recipient::X25519(key.to_public()),
            Self::PostQuantum(key) => Recipient::PostQuantum(key.to_public().into()),
        }
    }

    pub(crate) fn as_age(&self) -> &dyn age::Identity {
        match self {
            Self::X25519(key) => key,
            Self::PostQuantum(key) => &**key,
        }
    }
}

impl FromStr for Identity {
    type Err = NotAKey;

    fn from_str(text: &str) -> Result<Self, NotAKey> {
        let text = text.to_ascii_uppercase();
        let post_quantum = || text.parse().ok().map(Box::new).map(Self::PostQuantum);
        text.parse().ok().map(Self::X25519).or_else(post_quantum).ok_or(NotAKey)
    }
}

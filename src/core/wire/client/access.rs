//! Tokens: who may do what, how that is changed, and what is told of it.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::KeyRange;

/// The SHA-256 of a token. The token itself is its holder's alone.
pub type TokenHash = [u8; 32];

/// What somebody is for. Each may do all that those before it may. The log bears it as it is written here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Role {
    /// Reads and watches keys.
    #[serde(rename = "r")]
    Reader,
    /// Writes them, too.
    #[serde(rename = "w")]
    Writer,
    /// Looks after the cluster: members, leadership, backups.
    #[serde(rename = "o")]
    Operator,
    /// Gives and takes tokens.
    #[serde(rename = "a")]
    Admin,
}

/// What the holder of a token may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// What it is for.
    pub role: Role,
    /// Only with keys that begin with one of these; where there are none, with all keys.
    pub prefixes: Vec<Bytes>,
}

/// A token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// Its name, which no other has.
    pub name: String,
    /// What its holder may do.
    pub grant: Grant,
    /// From when on it is worth nothing, in seconds since 1970 by the clock of the node that is asked; 0 for never.
    pub ends_at: u64,
}

/// Whether tokens are asked for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// Nobody looks at them, and everybody may do everything.
    #[default]
    #[serde(rename = "o")]
    Off,
    /// A token counts; whoever shows none may do everything but give and take tokens.
    #[serde(rename = "a")]
    Accept,
    /// Nothing goes without one.
    #[serde(rename = "r")]
    Require,
}

/// How tokens are changed. The log bears it as it is written here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessOp {
    /// `token_create`.
    #[serde(rename = "c")]
    Create {
        /// The token.
        token: Token,
        /// Its hash.
        hash: TokenHash,
    },
    /// `token_revoke`: the one of that name is worth nothing from now on.
    #[serde(rename = "r")]
    Revoke(String),
    /// `access`.
    #[serde(rename = "m")]
    Set(Mode),
}

/// What `tokens` tells.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    /// Whether they are asked for.
    pub mode: Mode,
    /// All there are, in the order in which they were made.
    pub tokens: Vec<Token>,
}

impl Token {
    /// The longest name, in bytes.
    pub const NAME_BYTES: usize = 64;
    /// The most prefixes of a token.
    pub const PREFIXES: usize = 16;
    /// The longest prefix, in bytes.
    pub const PREFIX_BYTES: usize = 256;
}

impl Role {
    /// All there are.
    pub const ALL: [Self; 4] = [Self::Reader, Self::Writer, Self::Operator, Self::Admin];

    /// The word for it on the wire.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Reader => "reader",
            Self::Writer => "writer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }

    /// The role of that word.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.as_str() == text)
    }
}

impl Mode {
    /// All there are.
    pub const ALL: [Self; 3] = [Self::Off, Self::Accept, Self::Require];

    /// The word for it on the wire.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Accept => "accept",
            Self::Require => "require",
        }
    }

    /// The mode of that word.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.as_str() == text)
    }
}

impl Grant {
    /// Everything.
    #[must_use]
    pub fn all() -> Self {
        Self::of(Role::Admin)
    }

    /// That role, for all keys.
    #[must_use]
    pub fn of(role: Role) -> Self {
        Self { role, prefixes: Vec::new() }
    }

    /// Whether it is for all keys.
    #[must_use]
    pub fn is_for_all_keys(&self) -> bool {
        self.prefixes.is_empty()
    }

    /// Whether all keys of a range are among those that it is for. A range must lie within one prefix.
    #[must_use]
    pub fn has(&self, keys: &KeyRange) -> bool {
        self.is_for_all_keys() || self.prefixes.iter().any(|prefix| is_within_prefix(prefix, keys))
    }

    /// Whether a key is.
    #[must_use]
    pub fn has_key(&self, key: &[u8]) -> bool {
        self.is_for_all_keys() || self.prefixes.iter().any(|prefix| key.starts_with(prefix))
    }

    /// Whether it is at least as much as another one.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        let is_within = |prefix: &Bytes| self.has_key(prefix);
        let all = self.is_for_all_keys();
        self.role >= other.role
            && (all || !other.is_for_all_keys() && other.prefixes.iter().all(is_within))
    }
}

fn is_within_prefix(prefix: &Bytes, keys: &KeyRange) -> bool {
    if !keys.start().starts_with(prefix) {
        return false;
    }
    match keys {
        KeyRange::Prefix(_) => true,
        KeyRange::Between { end, .. } => match KeyRange::Prefix(prefix.clone()).end() {
            None => true,
            Some(last) => !end.is_empty() && *end <= last,
        },
    }
}

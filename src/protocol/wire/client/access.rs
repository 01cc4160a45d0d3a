//! Types for access control: tokens, roles, and the operations that manage them.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::KeyRange;
use super::rights::{Listing, Resource};

/// The SHA-256 of a token. The cluster never stores the token itself.
pub type TokenHash = [u8; 32];

/// A token's role. Each role includes the rights of those listed before it, except that a writer
/// takes no backups. This type is part of the log format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Role {
    /// Sees the status, the members, the metrics and the alarms, and no key.
    #[serde(rename = "m")]
    Monitor,
    /// Reads and watches keys.
    #[serde(rename = "r")]
    Reader,
    /// Reads all keys, and takes backups.
    #[serde(rename = "b")]
    Backup,
    /// Also writes keys.
    #[serde(rename = "w")]
    Writer,
    /// With rights to all keys, also manages the cluster: members, leadership and backups.
    #[serde(rename = "o")]
    Operator,
    /// Also creates and revokes tokens.
    #[serde(rename = "a")]
    Admin,
}

/// What the holder of a token may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The role, which decides the allowed operations.
    pub role: Role,
    /// The token may use only keys with one of these prefixes. An empty list means all keys, if the
    /// role reads keys. An entry from [`ResourceKind::only`](super::rights::ResourceKind::only)
    /// stands for one queue, lock or election.
    pub prefixes: Vec<Bytes>,
}

/// A token, without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The token's unique name.
    pub name: String,
    /// The token's rights.
    pub grant: Grant,
    /// When the token expires, in seconds since 1970, or 0 for never. Each node checks this against
    /// its own clock.
    pub ends_at: u64,
}

/// Whether clients need a token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mode {
    /// Tokens are ignored, and every client may do everything.
    #[default]
    #[serde(rename = "o")]
    Off,
    /// Tokens are checked. A client without one may do everything except manage tokens.
    #[serde(rename = "a")]
    Accept,
    /// Every client needs a token.
    #[serde(rename = "r")]
    Require,
}

/// A change to the tokens or the access mode. This type is part of the log format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccessOp {
    /// `token_create`: adds a token.
    #[serde(rename = "c")]
    Create {
        /// The token.
        token: Token,
        /// The hash of the token's secret.
        hash: TokenHash,
    },
    /// `token_revoke`: revokes the token with this name.
    #[serde(rename = "r")]
    Revoke(String),
    /// `access`: sets the access mode.
    #[serde(rename = "m")]
    Set(Mode),
    /// `token_grant`: adds to a token's rights.
    #[serde(rename = "g")]
    Grant {
        /// The token's name.
        name: String,
        /// Its new role, which must include the old one; `None` keeps that.
        role: Option<Role>,
        /// The entries to add to [`Grant::prefixes`].
        prefixes: Vec<Bytes>,
    },
    /// `token_rotate`: gives a token a new secret.
    #[serde(rename = "n")]
    Rotate {
        /// The token's name.
        name: String,
        /// The hash of the new secret.
        hash: TokenHash,
        /// When all earlier secrets end at the latest, in seconds since 1970; 0 for at once.
        old_ends_at: u64,
        /// The token's new [`Token::ends_at`]; 0 keeps the old one.
        ends_at: u64,
    },
}

/// The reply to `tokens`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tokens {
    /// Whether clients need a token.
    pub mode: Mode,
    /// The tokens within the caller's own grant, in order of creation.
    pub tokens: Vec<Token>,
}

impl Token {
    /// Whether a token may have this name.
    #[must_use]
    pub fn is_name(name: &str) -> bool {
        let is_strange = |letter: char| letter.is_control() || letter.is_whitespace();
        !name.is_empty() && name.len() <= Self::NAME_BYTES && !name.contains(is_strange)
    }

    /// The longest name, in bytes.
    pub const NAME_BYTES: usize = 64;
    /// The most prefixes that a token may have.
    pub const PREFIXES: usize = 16;
    /// The longest prefix, in bytes.
    pub const PREFIX_BYTES: usize = 256;
}

impl Role {
    /// All variants.
    pub const ALL: [Self; 6] =
        [Self::Monitor, Self::Reader, Self::Backup, Self::Writer, Self::Operator, Self::Admin];

    /// Whether this role allows everything that `other` allows.
    #[must_use]
    pub fn includes(self, other: Self) -> bool {
        self >= other && (self, other) != (Self::Writer, Self::Backup)
    }

    /// Whether a token with this role can be limited to some keys.
    #[must_use]
    pub fn takes_prefixes(self) -> bool {
        !matches!(self, Self::Monitor | Self::Backup)
    }

    /// The name used on the wire.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Monitor => "monitor",
            Self::Reader => "reader",
            Self::Backup => "backup",
            Self::Writer => "writer",
            Self::Operator => "operator",
            Self::Admin => "admin",
        }
    }

    /// Parses a role's name.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.as_str() == text)
    }
}

impl Mode {
    /// All variants.
    pub const ALL: [Self; 3] = [Self::Off, Self::Accept, Self::Require];

    /// The name used on the wire.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Accept => "accept",
            Self::Require => "require",
        }
    }

    /// Parses a mode's name.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|known| known.as_str() == text)
    }
}

impl Grant {
    /// Full rights: an admin for all keys.
    #[must_use]
    pub fn all() -> Self {
        Self::of(Role::Admin)
    }

    /// A grant of `role` for all keys.
    #[must_use]
    pub fn of(role: Role) -> Self {
        Self { role, prefixes: Vec::new() }
    }

    /// Whether the grant covers all keys.
    #[must_use]
    pub fn is_for_all_keys(&self) -> bool {
        self.prefixes.is_empty() && self.role != Role::Monitor
    }

    /// Whether the grant covers a whole range. The range must be within a single prefix.
    #[must_use]
    pub fn has(&self, keys: &KeyRange) -> bool {
        self.is_for_all_keys()
            || self.prefixes.iter().any(|prefix| is_within_prefix(prefix, keys))
            || self.resources().any(|resource| resource.has(keys))
    }

    /// Whether the grant covers `key`.
    #[must_use]
    pub fn has_key(&self, key: &[u8]) -> bool {
        self.is_for_all_keys()
            || self.prefixes.iter().any(|prefix| key.starts_with(prefix))
            || self.resources().any(|resource| resource.has_key(key))
    }

    /// Like [`Self::has_key`], as version 0.8.0 answers: see
    /// [`QueueKey::is_since_0_9`](super::QueueKey::is_since_0_9).
    #[must_use]
    pub fn had_key_in_0_8(&self, key: &[u8]) -> bool {
        self.is_for_all_keys()
            || self.prefixes.iter().any(|prefix| key.starts_with(prefix))
            || self.resources().any(|resource| resource.had_key_in_0_8(key))
    }

    /// The queues, locks and elections that the grant names.
    pub fn resources(&self) -> impl Iterator<Item = Resource<'_>> {
        self.prefixes.iter().filter_map(|prefix| Resource::parse(prefix))
    }

    /// What the holder sees of a range that it may read only because it lists a queue, lock or
    /// election. `None` for any other range.
    #[must_use]
    pub fn listing(&self, keys: &KeyRange) -> Option<Listing> {
        let resource = self.resources().find(|resource| resource.is_listed_by(keys))?;
        (!self.has(keys)).then(|| resource.listing())
    }

    /// Whether this grant allows everything that `other` allows.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        self.role.includes(other.role) && self.has_keys_of(other)
    }

    /// Whether this grant covers all that `other` covers, whatever their roles. A monitor counts as
    /// covering the whole cluster, so that no admin of some keys manages it.
    #[must_use]
    pub fn has_keys_of(&self, other: &Self) -> bool {
        let is_within = |prefix: &Bytes| {
            let start = Resource::parse(prefix).map_or(&prefix[..], |it| it.common_prefix());
            self.prefixes.iter().any(|own| own == prefix || start.starts_with(own))
        };
        self.prefixes.is_empty()
            || !other.prefixes.is_empty() && other.prefixes.iter().all(is_within)
    }

    /// Checks that a token can have this grant.
    ///
    /// # Errors
    /// The reason, in words.
    pub fn validate(&self) -> Result<(), String> {
        if !self.role.takes_prefixes() && !self.prefixes.is_empty() {
            let role = self.role.as_str();
            return Err(format!("the role {role} takes no prefix, queue, lock or election"));
        }
        if self.prefixes.len() > Token::PREFIXES {
            let most = Token::PREFIXES;
            return Err(format!(
                "a token has at most {most} prefixes, queues, locks and elections"
            ));
        }
        Ok(())
    }

    /// This grant with a higher role and more prefixes; see [`AccessOp::Grant`].
    ///
    /// # Errors
    /// The reason, if the result would lack a right that this grant has, or is not valid.
    pub fn widened(&self, role: Option<Role>, prefixes: &[Bytes]) -> Result<Self, String> {
        let mut wider = Self { role: role.unwrap_or(self.role), prefixes: self.prefixes.clone() };
        if !wider.role.includes(self.role) {
            let (old, new) = (self.role.as_str(), wider.role.as_str());
            return Err(format!(
                "rights can only be added, and the role {new} lacks some of {old}"
            ));
        }
        if self.is_for_all_keys() && !prefixes.is_empty() {
            return Err("rights can only be added, and the token covers all keys".to_owned());
        }
        for prefix in prefixes {
            if !wider.prefixes.contains(prefix) {
                wider.prefixes.push(prefix.clone());
            }
        }
        wider.validate().map(|()| wider)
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

//! Space accounting: how much each part of the replicated state counts towards a quota, and which
//! writes a full store or a full prefix still accepts.
//!
//! The figures estimate memory, including the temporary memory that a node needs to delete a key.
//! `src/store/tests/memory.rs` compares them with the allocator's count.

use quorate_protocol::types::TokenId;

use super::item::ENTRY_OVERHEAD_BYTES;

/// The extra bytes that each key counts, for the temporary memory that its removal needs.
/// Replicas must agree on this constant and the next two, so they must never change.
pub(super) const REMOVAL_BYTES: u64 = 320;

/// The most that one write may add from a reserve.
pub const SMALL_GROWTH_BYTES: u64 = 4 << 10;

/// The largest reserve.
const MOST_RESERVE_BYTES: u64 = 4 << 20;

/// The size of a store, by its parts. It is equal on replicas.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Account {
    /// The keys and their values, and the room that items of queues need to fail.
    pub keys: u64,
    /// The leases, without their keys.
    pub leases: u64,
    /// The sessions, without their replies.
    pub sessions: u64,
    /// The replies that sessions keep for retries.
    pub replies: u64,
    /// The tokens, users and roles.
    pub access: u64,
}

impl Account {
    /// The size that counts towards the quota.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.parts().iter().map(|(_, bytes)| bytes).sum()
    }

    /// Each part, with the name that it has in the status and the metrics.
    #[must_use]
    pub fn parts(&self) -> [(&'static str, u64); 5] {
        let Self { keys, leases, sessions, replies, access } = *self;
        [
            ("keys", keys),
            ("leases", leases),
            ("sessions", sessions),
            ("replies", replies),
            ("access", access),
        ]
    }
}

/// How many bytes a key with a value of this length counts towards a quota.
pub(super) fn key_bytes(key: &[u8], value_length: usize) -> u64 {
    (key.len() + value_length) as u64 + ENTRY_OVERHEAD_BYTES + REMOVAL_BYTES
}

/// How far overwrites may take a store or a prefix beyond its quota.
#[must_use]
pub fn reserve_bytes(quota_bytes: u64) -> u64 {
    (quota_bytes / 16).min(MOST_RESERVE_BYTES)
}

/// Whether a write that adds this much may use a reserve. Small overwrites may, because Kubernetes
/// adds a timestamp to an object before it deletes it. A program that keeps storing new data must
/// not use up the reserve.
pub(super) fn may_use_reserve(added_bytes: u64, is_overwrite: bool) -> bool {
    added_bytes == 0 || (is_overwrite && added_bytes <= SMALL_GROWTH_BYTES)
}

/// What a write would do to the size of the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Growth {
    /// The most that the write can add, whichever branches it takes. Bytes that it frees are not
    /// subtracted.
    pub most_bytes: u64,
    /// Whether the write may use the reserve: executed now, it would add nothing, or only a little
    /// to existing keys or to the tokens and users.
    pub is_small: bool,
    /// Whether it changes tokens or users.
    pub changes_access: bool,
}

/// What a write would add, and what its token holds already.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    /// What the write would add.
    pub growth: Growth,
    /// Its token.
    pub token: Option<TokenId>,
    /// How many leases that token has.
    pub leases: u64,
    /// That token's part of `all_overwrites`.
    pub overwrites: u64,
    /// The bytes that small overwrites have added since the store last took new data.
    pub all_overwrites: u64,
}

/// Formats a size for people to read, rounded down.
#[must_use]
pub fn in_words(bytes: u64) -> String {
    match bytes {
        ..10_240 => format!("{bytes} bytes"),
        10_240..10_485_760 => format!("{} KiB", bytes >> 10),
        _ => format!("{} MiB", bytes >> 20),
    }
}

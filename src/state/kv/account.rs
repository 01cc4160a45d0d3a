//! The account of space: what each part of the replicated state counts towards a quota, and which
//! writes a full store or a full prefix still takes.
//!
//! The figures estimate memory, including what a node needs for a moment to delete a key.
//! `src/store/tests/memory.rs` compares them with the allocator's count.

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
    /// The keys and their values.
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

/// Whether a write that adds this much may use a reserve. Kubernetes deletes an object by first
/// adding a time to it, but a program that goes on storing data must not use the reserve up.
pub(super) fn may_use_reserve(added_bytes: u64, is_overwrite: bool) -> bool {
    added_bytes == 0 || (is_overwrite && added_bytes <= SMALL_GROWTH_BYTES)
}

/// What a write would do to the size of the store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Growth {
    /// The most that it adds, whichever branches it takes and whatever it frees.
    pub most_bytes: u64,
    /// Whether it may use the reserve: it would add nothing now, or only a little to existing keys or
    /// to the tokens and users.
    pub is_small: bool,
    /// Whether it changes tokens or users.
    pub changes_access: bool,
}

/// A size for people, rounded down.
#[must_use]
pub fn in_words(bytes: u64) -> String {
    match bytes {
        ..10_240 => format!("{bytes} bytes"),
        10_240..10_485_760 => format!("{} KiB", bytes >> 10),
        _ => format!("{} MiB", bytes >> 20),
    }
}

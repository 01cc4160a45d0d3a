//! Sets room aside for each item's failure, since no quota may refuse that.
//!
//! A failure adds one key: a note, or a dead item's origin. That key takes the item's room, so a store
//! does not grow when all its items fail. Only a long error needs more.
//!
//! Replicas must agree on all constants here, so they must never change.

use quorate_protocol::wire::client::{QueueKey, QueuePart};

use crate::kv::space_accounting::key_bytes;

/// The room of an item, apart from its queue's name. An origin with a short error fits in it.
const ROOM_BYTES: i64 = 688;

/// How much of an error is always kept, and how much while there is room for more.
pub(in crate::kv) const SHORT_ERROR_BYTES: usize = 128;
pub(in crate::kv) const LONG_ERROR_BYTES: usize = 512;

/// How much all long errors of a store may take beyond the room of their items.
const MOST_EXCESS_BYTES: i64 = 4 << 20;

/// The sum over some keys. It follows from the keys alone, so it is neither stored nor hashed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::kv) struct FailureRoom {
    /// The room of the items, less what notes and origins have taken of it.
    unused: i64,
    /// What notes and origins take beyond that.
    excess: i64,
}

impl FailureRoom {
    /// The part of one key.
    #[inline]
    pub(in crate::kv) fn of(key: &[u8], value_length: usize) -> Self {
        let Some(QueueKey { queue, part, .. }) = QueueKey::parse(key) else {
            return Self::default();
        };
        // An origin has the name in its key and in its value.
        let room = ROOM_BYTES + 2 * (queue.len() as u64).cast_signed();
        let bytes = key_bytes(key, value_length).cast_signed();
        match part {
            QueuePart::Item | QueuePart::Delayed(_) => Self { unused: room, excess: 0 },
            QueuePart::Note | QueuePart::Origin => {
                Self { unused: -bytes.min(room), excess: (bytes - room).max(0) }
            }
            QueuePart::Claim => Self::default(),
        }
    }

    pub(in crate::kv) fn add(&mut self, other: Self) {
        self.unused += other.unused;
        self.excess += other.excess;
    }

    pub(in crate::kv) fn remove(&mut self, other: Self) {
        self.unused -= other.unused;
        self.excess -= other.excess;
    }

    /// What counts towards a quota. Notes without items earn nothing.
    pub(in crate::kv) fn unused_bytes(self) -> u64 {
        self.unused.max(0).cast_unsigned()
    }

    /// Whether these keys have more items than they had `before`.
    pub(in crate::kv) fn has_more_items_than(self, before: Self) -> bool {
        self.unused - before.unused >= ROOM_BYTES
    }

    pub(in crate::kv) fn takes_long_errors(self) -> bool {
        self.excess < MOST_EXCESS_BYTES
    }
}

/// How many bytes a key counts, with an item's room at the item.
pub(in crate::kv) fn counted_bytes(key: &[u8], value_length: usize) -> u64 {
    key_bytes(key, value_length).saturating_add_signed(FailureRoom::of(key, value_length).unused)
}

/// The beginning of an error that takes at most `bytes` in JSON.
pub(in crate::kv) fn start_of(error: &str, bytes: usize) -> String {
    let mut used = 0;
    let fits = |next: &char| {
        used += match next {
            '"' | '\\' | '\n' | '\r' | '\t' => 2,
            ..' ' => 6,
            _ => next.len_utf8(),
        };
        used <= bytes
    };
    error.chars().take_while(fits).collect()
}

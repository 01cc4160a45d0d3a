//! The hash and size of the state, updated incrementally.
//!
//! Each item of the state (a key, lease, session or cached reply) has a 64-bit hash. The state hash
//! is based on their wrapping sum, so it does not depend on insertion order, and an item is removed
//! by subtraction. Items cache their hash, so removing one does not read its value again.
//!
//! An item is hashed as a row of 64-bit words that starts with its kind. A byte string is
//! represented by its length and its own hash. All rows of one kind have the same length, so the
//! encoding is unambiguous. The hash detects faults, not deliberate tampering.

use quorate_protocol::types::{LeaseId, Membership, SessionId, StoreId, TokenId};
use quorate_protocol::wire::client::{Failure, KeyValue, OpResult, QueueItem, Success};
use xxhash_rust::xxh3::xxh3_64;

use super::copy::CopyState;
use super::record::{HistoryHead, encode};

/// The tags that start each row. They are part of the hash: never reuse or renumber one.
mod kind {
    pub(super) const ENTRY: u64 = 1;
    pub(super) const SESSION: u64 = 2;
    pub(super) const REPLY: u64 = 3;
    pub(super) const STATE: u64 = 4;
    pub(super) const STORE: u64 = 5;
    pub(super) const LEASE: u64 = 6;
    pub(super) const HISTORY: u64 = 7;
    pub(super) const OWNER: u64 = 8;
    pub(super) const COPY: u64 = 9;
    pub(super) const CHANGE: u64 = 10;
    pub(super) const LIMITS: u64 = 11;
    pub(super) const LEASE_OWNER: u64 = 12;
    pub(super) const EMPTY: u64 = 16;
    pub(super) const PUT: u64 = 17;
    pub(super) const APPEND: u64 = 18;
    pub(super) const DELETE: u64 = 19;
    pub(super) const COMPARE_AND_SWAP: u64 = 20;
    pub(super) const INCREMENT: u64 = 21;
    pub(super) const FAILURE: u64 = 22;
    pub(super) const GET: u64 = 23;
    pub(super) const RANGE: u64 = 24;
    pub(super) const DELETE_RANGE: u64 = 25;
    pub(super) const TRANSACTION: u64 = 26;
    pub(super) const LIST: u64 = 27;
    pub(super) const GRANT: u64 = 28;
    pub(super) const COMPACT: u64 = 29;
    pub(super) const QUEUE: u64 = 30;
    pub(super) const QUEUE_ITEM: u64 = 31;
}

/// The combined hash and size of a set of items.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Tally {
    /// The wrapping sum of the items' hashes.
    pub(super) hash: u64,
    /// The estimated total size of the items, in bytes.
    pub(super) bytes: u64,
}

impl Tally {
    /// Adds items to the tally.
    pub(super) fn add(&mut self, items: Tally) {
        self.hash = self.hash.wrapping_add(items.hash);
        self.bytes += items.bytes;
    }

    /// Subtracts items that were added earlier.
    pub(super) fn remove(&mut self, items: Tally) {
        assert!(items.bytes <= self.bytes, "an item leaves the tally that never entered it");
        self.hash = self.hash.wrapping_sub(items.hash);
        self.bytes -= items.bytes;
    }
}

/// The hash of a row of words.
fn row<const N: usize>(words: [u64; N]) -> u64 {
    xxh3_64(words.map(u64::to_le_bytes).as_flattened())
}

/// The numbers of an entry: `create_revision`, `mod_revision`, `version`, `lease`.
pub(super) type EntryNumbers = [u64; 4];

/// The hash of an entry, given the length and the hash of its value.
pub(super) fn entry(key: &[u8], [value_length, value]: [u64; 2], numbers: EntryNumbers) -> u64 {
    let [create, modified, version, lease] = numbers;
    let key_length = key.len() as u64;
    let key = xxh3_64(key);
    row([kind::ENTRY, key_length, key, value_length, value, create, modified, version, lease])
}

/// The hash of a session: its id, time to live, window, deadline and mark of forgotten ids.
pub(super) fn session(numbers: [u64; 5]) -> u64 {
    let [id, ttl_ms, window, deadline_ms, forgotten] = numbers;
    row([kind::SESSION, id, ttl_ms, window, deadline_ms, forgotten])
}

/// The token's part of a session's hash. Stored hashes need it to be 0 without a token.
pub(super) fn owner(session: SessionId, token: Option<TokenId>) -> u64 {
    token.map_or(0, |token| row([kind::OWNER, session.get(), token.get()]))
}

/// The hash of a lease: its number, time to live and deadline.
pub(super) fn lease(numbers: [u64; 3]) -> u64 {
    let [number, ttl_ms, deadline_ms] = numbers;
    row([kind::LEASE, number, ttl_ms, deadline_ms])
}

/// The token's part of a reserved lease's hash. Stored hashes need it to be 0 without a token.
pub(super) fn lease_owner(lease: LeaseId, token: Option<TokenId>) -> u64 {
    token.map_or(0, |token| row([kind::LEASE_OWNER, lease.get(), token.get()]))
}

/// The hash of a store id. Stored hashes need it to be 0 for a store without an id,
/// unless the state awaits its revision.
pub(super) fn store(number: StoreId, awaits_revision: bool) -> u64 {
    if number.is_known() || awaits_revision { row([kind::STORE, number.0]) } else { 0 }
}

/// The hash of a copy's state. Stored hashes need it to be 0 without a copy.
pub(super) fn copy(copy: Option<CopyState>) -> u64 {
    copy.map_or(0, |copy| row([kind::COPY, xxh3_64(&encode(&copy))]))
}

/// The hash of the limit on replies and of the quotas. Stored hashes need it to be 0 without them.
pub(super) fn limits(reply_bytes: u64, quotas: u64) -> u64 {
    if reply_bytes == 0 && quotas == 0 { 0 } else { row([kind::LIMITS, reply_bytes, quotas]) }
}

/// The hash of a history's metadata. It is not part of the state hash.
pub(super) fn history(head: &HistoryHead, bytes: u64) -> u64 {
    let HistoryHead { bound, first, chunks, complete_after, begun_after, .. } = *head;
    let plain = row([kind::HISTORY, bound, first, chunks, complete_after, begun_after, bytes]);
    let rule = head.retained.iter().flatten().map(|retained| xxh3_64(&encode(&retained.rule)));
    let timeline = head.timeline.iter().flatten().map(|timeline| xxh3_64(&encode(timeline)));
    rule.chain(timeline).fold(plain ^ u64::from(head.stores_prefixes), u64::wrapping_add)
}

/// Combines the hash of the `earlier` changes with one more change. `numbers` holds that change's
/// revision, kind, ended lease and replaced item.
pub(super) fn change(earlier: u64, key: &[u8], numbers: [u64; 4]) -> u64 {
    let [revision, is_gone, ended, before] = numbers;
    row([kind::CHANGE, earlier, key.len() as u64, xxh3_64(key), revision, is_gone, ended, before])
}

/// The hash of a cached reply.
pub(super) fn reply(session: SessionId, id: u64, reply: &OpResult) -> u64 {
    let digest = match reply {
        Ok(success) => success_digest(success),
        Err(failure) => failure_digest(failure),
    };
    row([kind::REPLY, session.get(), id, digest])
}

/// The hash of a whole state. It combines the items' sum, the applied index and its term, the
/// membership's hash, the revision and the cluster clock.
pub(super) fn state(words: [u64; 6]) -> u64 {
    let [items, index, term, members, revision, clock_ms] = words;
    row([kind::STATE, items, index, term, members, revision, clock_ms])
}

/// The hash of a membership; 0 for none. Stored hashes need it to leave out the names.
pub(super) fn membership(membership: Option<&Membership>) -> u64 {
    let encoded = membership.map(|membership| {
        rmp_serde::to_vec(&membership.without_names()).expect("writes into memory cannot fail")
    });
    encoded.map_or(0, |bytes| xxh3_64(&bytes).max(1))
}

fn success_digest(success: &Success) -> u64 {
    match success {
        Success::Empty => row([kind::EMPTY]),
        Success::Put { revision, index, previous } => {
            let [tag, digest] = previous_words(previous.as_ref());
            row([kind::PUT, *revision, *index, tag, digest])
        }
        Success::Append { revision, index, length } => {
            row([kind::APPEND, *revision, *index, *length])
        }
        Success::Delete { revision, index, deleted, previous } => {
            let [tag, digest] = previous_words(previous.as_ref());
            row([kind::DELETE, *revision, *index, *deleted, tag, digest])
        }
        Success::CompareAndSwap { revision, index, swapped, entry } => {
            let [tag, digest] = entry_words(entry.as_ref());
            row([kind::COMPARE_AND_SWAP, *revision, *index, u64::from(*swapped), tag, digest])
        }
        Success::Increment { revision, index, number } => {
            row([kind::INCREMENT, *revision, *index, number.cast_unsigned()])
        }
        Success::Get { revision, index, entry } => {
            let [tag, digest] = entry_words(entry.as_ref());
            row([kind::GET, *revision, *index, tag, digest])
        }
        Success::Range { revision, index, entries, count, more } => {
            let [length, digest] = list_words(entries.iter().map(key_value));
            row([kind::RANGE, *revision, *index, length, digest, *count, u64::from(*more)])
        }
        Success::DeleteRange { revision, index, deleted, previous } => {
            let asked = u64::from(previous.is_some());
            let [length, digest] = list_words(previous.iter().flatten().map(key_value));
            row([kind::DELETE_RANGE, *revision, *index, *deleted, asked, length, digest])
        }
        Success::Transaction { revision, index, succeeded, results } => {
            let [length, digest] = list_words(results.iter().map(success_digest));
            row([kind::TRANSACTION, *revision, *index, u64::from(*succeeded), length, digest])
        }
        Success::Queue { revision, index, item, dead, more } => {
            let item = item.as_deref().map_or(0, queue_item);
            row([kind::QUEUE, *revision, *index, item, *dead, u64::from(*more)])
        }
        Success::Lease(lease) => row([kind::GRANT, lease.lease, lease.ttl_ms]),
        Success::Compact { revision, index, oldest } => {
            row([kind::COMPACT, *revision, *index, *oldest])
        }
        Success::Hello(_)
        | Success::Status(_)
        | Success::Members(_)
        | Success::Tokens(_)
        | Success::Leases(_)
        | Success::Queues { .. }
        | Success::QueueItems { .. }
        | Success::Resolved(_)
        | Success::Wait(_)
        | Success::Watch { .. } => unreachable!("no write ends with {success:?}"),
    }
}

/// Hashes only the failure's code, so that versions running side by side may word the message
/// differently.
fn failure_digest(failure: &Failure) -> u64 {
    row([kind::FAILURE, xxh3_64(failure.code.as_str().as_bytes())])
}

/// Whether a previous entry was asked for, whether there was one, and its hash.
fn previous_words(previous: Option<&Option<KeyValue>>) -> [u64; 2] {
    match previous {
        None => [0, 0],
        Some(None) => [1, 0],
        Some(Some(previous)) => [2, key_value(previous)],
    }
}

/// Whether there is an entry, and its hash.
fn entry_words(entry: Option<&KeyValue>) -> [u64; 2] {
    entry.map_or([0, 0], |entry| [1, key_value(entry)])
}

/// How many items there are, and the hash of their hashes in order.
fn list_words(items: impl Iterator<Item = u64>) -> [u64; 2] {
    items.fold([0, 0], |[length, digest], item| [length + 1, row([kind::LIST, digest, item])])
}

fn key_value(from: &KeyValue) -> u64 {
    let numbers = [from.create_revision, from.mod_revision, from.version, from.lease];
    entry(&from.key, [from.value.len() as u64, xxh3_64(&from.value)], numbers)
}

fn queue_item(item: &QueueItem) -> u64 {
    let QueueItem { number, state, attempts, due_ms, fence, lease, error, origin, value } = item;
    let state = xxh3_64(state.as_str().as_bytes());
    let error = error.as_ref().map_or(0, |error| xxh3_64(error.as_bytes()));
    let origin = origin.as_ref().map_or(0, |origin| xxh3_64(&encode(origin)));
    let value = value.as_deref().map_or(0, xxh3_64);
    row([
        kind::QUEUE_ITEM,
        *number,
        state,
        *attempts,
        *due_ms,
        *fence,
        *lease,
        error,
        origin,
        value,
    ])
}

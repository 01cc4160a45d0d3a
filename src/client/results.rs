//! The result types of the client's calls.

use quorate_protocol::wire::client::{KeyValue, QueueCounts, QueueItem, Success};

use crate::txn::Committed;

/// The result of `put`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Written {
    /// The store's revision afterwards.
    pub revision: u64,
    /// The log index of the write.
    pub index: u64,
    /// The previous entry, if it was requested and the key existed.
    pub previous: Option<KeyValue>,
}

/// The result of `append`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The store's revision afterwards.
    pub revision: u64,
    /// The log index of the write.
    pub index: u64,
    /// The value's new length, in bytes.
    pub length: u64,
}

/// The result of `get`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read {
    /// The store's revision at the read.
    pub revision: u64,
    /// The log index of the read point.
    pub index: u64,
    /// The entry, if there is one.
    pub entry: Option<KeyValue>,
}

/// The result of `delete`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deleted {
    /// The store's revision afterwards.
    pub revision: u64,
    /// The log index of the write.
    pub index: u64,
    /// Whether there was an entry.
    pub deleted: bool,
    /// The previous entry, if it was requested and the key existed.
    pub previous: Option<KeyValue>,
}

/// The result of `compare_and_swap`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use = "a mismatch is not an error: check `swapped`"]
pub struct Swapped {
    /// The store's revision afterwards.
    pub revision: u64,
    /// The log index of the write.
    pub index: u64,
    /// Whether the entry was as expected, and has been written.
    pub swapped: bool,
    /// The entry after the operation, if the key exists.
    pub entry: Option<KeyValue>,
}

/// The result of `increment`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incremented {
    /// The store's revision afterwards.
    pub revision: u64,
    /// The log index of the write.
    pub index: u64,
    /// The value after the increment.
    pub number: i64,
}

/// The result of `range`: one page of entries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Found {
    /// The store's revision at the read.
    pub revision: u64,
    /// The log index of the read point.
    pub index: u64,
    /// The entries, in the order asked for.
    pub entries: Vec<KeyValue>,
    /// The number of keys in the range. At most 10,000 keys beyond this page are counted.
    pub count: u64,
    /// Whether the range has keys beyond the last entry: [`Range::beyond`](crate::Range::beyond)
    /// asks for them.
    pub more: bool,
}

/// The result of `delete_range`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedRange {
    /// The store's revision afterwards.
    pub revision: u64,
    /// The log index of the write.
    pub index: u64,
    /// The number of deleted entries.
    pub deleted: u64,
}

/// The result of a write to a queue.
pub(crate) struct QueueReply {
    pub(crate) item: Option<Box<QueueItem>>,
    /// How many items have moved to the dead-letter queue.
    pub(crate) dead: u64,
    /// Whether a take has stopped before it reached a ready item.
    pub(crate) more: bool,
}

impl QueueReply {
    /// The number of the item that was put.
    pub(crate) fn number(self) -> u64 {
        self.item.map_or(0, |item| item.number)
    }
}

/// Defines functions that convert a `Success` to an operation's result type. The core decodes each
/// reply according to its request, so any other variant is a bug.
macro_rules! reading {
    ($($function:ident: $pattern:pat => $made:expr, $type:ty;)*) => {
        $(pub(crate) fn $function(success: Success) -> $type {
            if let $pattern = success { $made } else { unreachable!("decoded by its operation") }
        })*
    };
}

reading! {
    written: Success::Put { revision, index, previous } =>
        Written { revision, index, previous: previous.flatten() }, Written;
    appended: Success::Append { revision, index, length } =>
        Appended { revision, index, length }, Appended;
    read: Success::Get { revision, index, entry } => Read { revision, index, entry }, Read;
    deleted: Success::Delete { revision, index, deleted, previous } =>
        Deleted { revision, index, deleted: deleted != 0, previous: previous.flatten() }, Deleted;
    swapped: Success::CompareAndSwap { revision, index, swapped, entry } =>
        Swapped { revision, index, swapped, entry }, Swapped;
    incremented: Success::Increment { revision, index, number } =>
        Incremented { revision, index, number }, Incremented;
    found: Success::Range { revision, index, entries, count, more } =>
        Found { revision, index, entries, count, more }, Found;
    deleted_range: Success::DeleteRange { revision, index, deleted, .. } =>
        DeletedRange { revision, index, deleted }, DeletedRange;
    committed: Success::Transaction { revision, index, succeeded, results } =>
        Committed { revision, index, succeeded, results }, Committed;
    queue: Success::Queue { item, dead, more, .. } => QueueReply { item, dead, more }, QueueReply;
    queues: Success::Queues { queues, more, .. } => (queues, more), (Vec<QueueCounts>, bool);
    queue_items: Success::QueueItems { items, more, .. } => (items, more), (Vec<QueueItem>, bool);
    lease: Success::Lease(lease) => lease, quorate_protocol::wire::client::Lease;
    leases: Success::Leases(leases) => leases, Vec<quorate_protocol::wire::client::Lease>;
    revoked: Success::Delete { deleted, .. } => deleted, u64;
    compacted: Success::Compact { oldest, .. } => oldest, u64;
    resolved: Success::Resolved(resolved) => *resolved, quorate_protocol::wire::client::Resolved;
    status: Success::Status(status) => *status, quorate_protocol::wire::client::Status;
    tokens: Success::Tokens(tokens) => tokens, quorate_protocol::wire::client::Tokens;
    members: Success::Members(members) => members, Vec<quorate_protocol::wire::client::MemberInfo>;
}

/// Estimates an entry's memory, including its share of the reply buffer that it points into.
pub(crate) fn memory_of(entry: &KeyValue) -> usize {
    2 * size_of::<KeyValue>() + entry.key.len() + entry.value.len()
}

//! The types of the client protocol, version 1, which `docs/reference/protocol.md` specifies.
//!
//! A websocket message carries one or more MessagePack values. Client to node, each is a
//! request `[id, op]` or `[id, op, acked]`; node to client, each is a reply `[id, result]`.

use std::time::Duration;

use bytes::Bytes;

use crate::types::NodeId;

mod access;
mod admin;
pub mod argument_names;
mod conveniences;
mod decode;
mod encode;
mod expiring;
mod failure;
mod lease;
mod op;
mod queue;
mod queue_keys;
mod range;
mod replies;
pub mod rights;
mod status;
mod transaction;
mod wait;
mod wait_queue_keys;
mod watch;

pub use access::{AccessOp, Grant, Mode, Role, Token, TokenHash, Tokens};
pub use admin::Admin;
pub use decode::{Decoded, Malformed, Requests};
pub use encode::{
    encode_answer, encode_event, encode_hello_answer, encode_notice, encode_progress,
    encode_queue_item, encode_reply, encode_request, encode_result, encode_watch_answer,
};
pub use expiring::Expiring;
pub use failure::{ErrorCode, Failure, OpResult, REFUSAL_BYTES, shortened};
pub use lease::{Lease, LeaseOp, Resolved};
pub use queue::{
    ItemState, Origin, QueueAction, QueueCounts, QueueItem, QueueItems, QueueOp, Queues, Retries,
};
pub use queue_keys::{QueueKey, QueuePart};
pub use range::{DeleteRange, KeyRange, Range};
pub use replies::{
    Introduction, RawReply, Replies, decode_event, decode_notice, decode_success, is_shared_report,
    store_of_reply,
};
pub use status::{
    ALARMS, ARCHIVE_LAGS, ArchiveStatus, CANNOT_RECONNECT, CANNOT_RESTART, CERTIFICATE_ENDS,
    CLOCKS_DIFFER, Conflict, CopyStatus, DAMAGE_FOUND, DIRECTORY_LOST, DISK_HANGS,
    DUPLICATE_MEMBER, GREEDY_CLIENT, LACKS_STATE, LOW_MEMORY, LOW_SPACE, MemberInfo, MemberLevel,
    NOT_MEMBERS, OtherStore, PeerStatus, QUOTA_REACHED, RoundTrip, SLOW_DISK, STATE_REPLACED,
    STATE_WRONG, STATES_DIFFER, StateHash, Status, Successor, THREAD_STUCK, UPKEEP_STUCK,
    VALUES_DAMAGED,
};
pub use transaction::{Compare, Relation, Target, Transaction};
pub use wait::{Wait, WaitState};
pub use wait_queue_keys::{is_wait_queue_key, name_and_slots, with_slots};
pub use watch::{Begin, Event, EventKind, Events, Watch, WatchOp, Watched};

/// The `revision` of a `compacted` after which a watch must not be resumed on another node.
pub const NO_RESUMING: u64 = 1;

/// The websocket path for sessions, on a node's client address.
pub const SESSION_PATH: &str = "/v1/session";

/// How the name of a program begins that frees a resource, such as `quorate del`. A node keeps a few
/// connections and sessions beyond its limits for it.
pub const REPAIR_PROGRAM: &str = "quorate-repair/";

/// Values nested deeper than this are refused.
pub const MAX_DEPTH: usize = 32;

/// The limits that a node enforces, and announces in its reply to `hello`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The longest key, in bytes; the shortest is 1.
    pub key_bytes: u64,
    /// The longest value, in bytes.
    pub value_bytes: u64,
    /// The longest request, in bytes of MessagePack; also the longest websocket message.
    pub request_bytes: u64,
    /// How many writes of a session may be unanswered.
    pub window: u64,
    /// How long a session may be idle before it expires, in milliseconds.
    pub session_ttl_ms: u64,
    /// How many operations, or comparisons, each list of a transaction may have.
    pub txn_ops: u64,
}

/// Every client accepts messages from a node up to this size.
pub const MESSAGE_BYTES: u64 = 64 << 20;

/// A cautious estimate of the bytes sent, decoded and stored per millisecond. It allows for nodes
/// that share a slow disk.
const BYTES_EACH_MS: u64 = 16 << 10;

impl Limits {
    /// How long the largest request may take to reach another machine and its disk. That machine
    /// seems silent in the meantime, so timeouts must allow for this.
    #[must_use]
    pub fn longest_transfer(&self) -> Duration {
        Duration::from_millis(self.request_bytes / BYTES_EACH_MS)
    }

    /// How often a node logs a keep-alive for a session that only reads or pings.
    #[must_use]
    pub fn keep_alive_interval(&self) -> Duration {
        Duration::from_millis(self.session_ttl_ms) / 4
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            key_bytes: 4_096,
            value_bytes: 1_572_864,
            request_bytes: 2_097_152,
            window: 1_024,
            session_ttl_ms: 60_000,
            txn_ops: 128,
        }
    }
}

/// One request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Request {
    /// The request id. The client chooses strictly increasing ids within a session; `hello` uses 0.
    pub id: u64,
    /// The requested operation.
    pub op: Op,
    /// The client has received the replies to all ids up to this one; 0 acknowledges nothing.
    pub acked: u64,
}

/// An operation and its arguments.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// The first request on a connection.
    Hello(Hello),
    /// Keeps the session alive.
    Ping,
    /// Ends the session.
    Bye,
    /// Sets a key.
    Put(Put),
    /// Adds bytes at the end of a key's value.
    Append(Append),
    /// Reads a key.
    Get(Get),
    /// Removes a key.
    Delete(Delete),
    /// Sets or removes a key if it is as expected.
    CompareAndSwap(CompareAndSwap),
    /// Adds to a decimal number.
    Increment(Increment),
    /// Reads the keys of a range.
    Range(Range),
    /// Removes the keys of a range.
    DeleteRange(DeleteRange),
    /// Checks conditions, and then atomically runs one of two lists of operations.
    Transaction(Transaction),
    /// Writes a key, and gives it a time to live.
    Expiring {
        /// The write, which gives the operation its name.
        write: Expiring,
        /// The time to live, in milliseconds.
        ttl_ms: u64,
    },
    /// Starts a key's time to live again. Its result is that of a put.
    Touch {
        /// The key.
        key: Bytes,
        /// The new time to live, in milliseconds. `None` keeps the present one.
        ttl_ms: Option<u64>,
    },
    /// Reads how long a key has left. Its result is the key's lease, or lease 0.
    Ttl {
        /// The key.
        key: Bytes,
    },
    /// Writes to a queue.
    Queue(Box<QueueOp>),
    /// Counts the items of queues.
    Queues(Queues),
    /// Lists the items of a queue.
    QueueItems(QueueItems),
    /// Grants, renews, revokes, describes or lists leases.
    Lease(LeaseOp),
    /// Reports the outcome of a write. If the write has not been executed, it never will be.
    Resolve {
        /// The write's session.
        session: u64,
        /// The write's request id within that session.
        id: u64,
    },
    /// Discards the history before a revision.
    Compact {
        /// The oldest revision to keep.
        revision: u64,
    },
    /// Returns this node's status.
    Status,
    /// Lists the cluster's members.
    Members,
    /// Runs an operator's command.
    Admin(Admin),
    /// Lists the tokens.
    Tokens,
    /// Creates or revokes a token, or sets the access mode.
    Access(AccessOp),
    /// Begins or ends a watch or a wait.
    Watch(WatchOp),
}

/// Arguments of `hello`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Hello {
    /// `None` opens a new session, 0 uses no session, and any other number resumes that session.
    pub session: Option<u64>,
    /// A bearer token.
    pub token: Option<String>,
    /// The client's `name/version`.
    pub client: Option<String>,
    /// When a follower should serve the connection itself. With `None`, it names the leader.
    pub relay: Option<Relay>,
}

/// When a client wants a follower to pass its requests on to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relay {
    /// Relay if that is faster than a direct connection to the leader.
    Near,
    /// Like `Near`, and also if the leader is the given node, which the client cannot reach.
    Unreachable(NodeId),
    /// Whenever the follower can.
    Always,
    /// Never: the client only wants keepalives. This is sent as `signs`.
    Never,
}

/// Formats the arguments without the token.
impl std::fmt::Debug for Hello {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Hello")
            .field("session", &self.session)
            .field("client", &self.client)
            .field("relay", &self.relay)
            .finish_non_exhaustive()
    }
}

/// Arguments of `put`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Put {
    /// The key.
    pub key: Bytes,
    /// The key's new value.
    pub value: Bytes,
    /// The lease to attach the key to, or 0 for none.
    pub lease: u64,
    /// Whether the reply includes the previous entry.
    pub return_previous: bool,
}

/// Arguments of `append`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Append {
    /// The key. A missing key counts as empty.
    pub key: Bytes,
    /// The bytes to add.
    pub value: Bytes,
}

/// How fresh a read must be.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// The read takes effect between its call and its reply (dissertation §6.4).
    #[default]
    Linearizable,
    /// Like `Linearizable`, but uses the leader's read lease if the cluster allows it.
    Lease,
    /// Reads this node's applied state, which may be out of date.
    Stale,
}

/// Arguments of `get`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Get {
    /// The key.
    pub key: Bytes,
    /// How fresh the read must be.
    pub consistency: Consistency,
    /// The revision to read at; 0 means the current one.
    pub revision: u64,
    /// For a `stale` read: the lowest acceptable revision.
    pub min_revision: u64,
    /// For a `stale` read: the maximum age of the node's state, in milliseconds.
    pub max_age_ms: Option<u64>,
}

/// Arguments of `delete`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delete {
    /// The key.
    pub key: Bytes,
    /// Whether the reply includes the previous entry.
    pub return_previous: bool,
}

/// What `compare_and_swap` expects to find.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expect {
    /// The key does not exist.
    Absent,
    /// The key has exactly this value.
    Value(Bytes),
    /// The key was last written at this revision; 0 means the same as `Absent`.
    ModRevision(u64),
}

/// Arguments of `compare_and_swap`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompareAndSwap {
    /// The key.
    pub key: Bytes,
    /// The condition that the current entry must meet.
    pub expect: Expect,
    /// The new value; `None` removes the key.
    pub value: Option<Bytes>,
}

/// Arguments of `increment`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Increment {
    /// The key. A missing key counts as 0.
    pub key: Bytes,
    /// The amount to add.
    pub by: i64,
}

/// A key with its value and metadata, as returned in replies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// The key's value.
    pub value: Bytes,
    /// The revision that created the key.
    pub create_revision: u64,
    /// The revision that last wrote the key.
    pub mod_revision: u64,
    /// How many times the key was written since it was created.
    pub version: u64,
    /// The lease that the key is attached to. 0 means none, and is omitted on the wire.
    pub lease: u64,
}

/// The result of a successful operation: the `ok` map of a reply.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Success {
    /// The result of `hello`.
    Hello(Welcome),
    /// The result of `ping` and `bye`.
    Empty,
    /// The result of `put`.
    Put {
        /// The store's revision after the write.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// The previous entry, if it was requested. `Some(None)` means that the key did not exist.
        previous: Option<Option<KeyValue>>,
    },
    /// The result of `append`.
    Append {
        /// The store's revision after the write.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// The value's new length in bytes.
        length: u64,
    },
    /// The result of `get`.
    Get {
        /// The store's revision at the read.
        revision: u64,
        /// The applied index at the read.
        index: u64,
        /// The entry, or `None` if the key does not exist.
        entry: Option<KeyValue>,
    },
    /// The result of `delete`.
    Delete {
        /// The store's revision after the write.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// How many keys were deleted: 0 or 1.
        deleted: u64,
        /// The previous entry, if it was requested. `Some(None)` means that the key did not exist.
        previous: Option<Option<KeyValue>>,
    },
    /// The result of `compare_and_swap`.
    CompareAndSwap {
        /// The store's revision after the write.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// Whether the key matched the expectation.
        swapped: bool,
        /// The current entry, or `None` if the key does not exist.
        entry: Option<KeyValue>,
    },
    /// The result of `increment`.
    Increment {
        /// The store's revision after the write.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// The new number.
        number: i64,
    },
    /// The result of `range`.
    Range {
        /// The store's revision at the read.
        revision: u64,
        /// The applied index at the read.
        index: u64,
        /// The entries, in the order asked for.
        entries: Vec<KeyValue>,
        /// How many keys were counted in the range, including keys beyond this page.
        count: u64,
        /// Whether the range has keys beyond the last entry.
        more: bool,
    },
    /// The result of `delete_range`.
    DeleteRange {
        /// The store's revision after the write.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// How many keys were deleted.
        deleted: u64,
        /// The deleted entries, if they were requested.
        previous: Option<Vec<KeyValue>>,
    },
    /// The result of `transaction`.
    Transaction {
        /// The store's revision after the write.
        revision: u64,
        /// The log index of the transaction.
        index: u64,
        /// Whether all comparisons held.
        succeeded: bool,
        /// The result of each operation in the branch that ran.
        results: Vec<Success>,
    },
    /// The result of a write to a queue.
    Queue {
        /// The store's revision after the write.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// The item afterwards, or `None` if there was no such item.
        item: Option<Box<QueueItem>>,
        /// How many items the write has moved to the queue for dead items.
        dead: u64,
        /// Whether a take has stopped before it reached a ready item, and should be sent again.
        more: bool,
    },
    /// The result of `queues`.
    Queues {
        /// The store's revision at the read.
        revision: u64,
        /// The applied index at the read.
        index: u64,
        /// The queues, in the order of their names.
        queues: Vec<QueueCounts>,
        /// Whether further queues follow.
        more: bool,
    },
    /// The result of `queue_items`.
    QueueItems {
        /// The store's revision at the read.
        revision: u64,
        /// The applied index at the read.
        index: u64,
        /// The items, in the order of their numbers.
        items: Vec<QueueItem>,
        /// Whether further items follow.
        more: bool,
    },
    /// The result of `lease_grant`, `lease_keep_alive`, `lease_info` and `ttl`.
    Lease(Lease),
    /// The result of `leases`.
    Leases(Vec<Lease>),
    /// The result of `resolve`.
    Resolved(Box<Resolved>),
    /// The result of `compact`.
    Compact {
        /// The store's revision.
        revision: u64,
        /// The log index of the request.
        index: u64,
        /// The oldest revision that is kept.
        oldest: u64,
    },
    /// The result of `status`.
    Status(Box<Status>),
    /// The result of `tokens`.
    Tokens(Tokens),
    /// The result of `members`.
    Members(Vec<MemberInfo>),
    /// The result of `watch`.
    Watch {
        /// The watch's id, which is that of the `watch` request. All its events carry this id.
        watch: u64,
        /// The node's revision when the watch began.
        revision: u64,
    },
    /// The result of `wait`.
    Wait(WaitState),
}

/// The reply to `hello`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// The session's number, or 0 without a session.
    pub session: u64,
    /// The node that answers.
    pub node: NodeId,
    /// The leader, if known.
    pub leader: Option<Leader>,
    /// The cluster's name.
    pub cluster: String,
    /// The node's version.
    pub version: String,
    /// The node's limits.
    pub limits: Limits,
    /// The store id, or 0 if the node does not report one.
    pub store: u64,
    /// For a resumed session, a request id above all ids executed in it. Otherwise 0.
    pub next_id: u64,
}

/// The leader's id and client address.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Leader {
    /// The node's id.
    pub id: NodeId,
    /// The leader's client address, `host:port`.
    pub address: String,
}

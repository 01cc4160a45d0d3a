//! The client's protocol, version 1, as types. `docs/protocol.md` is its contract.
//!
//! A websocket message carries one or more MessagePack values. Client to node, each is a
//! request `[id, op]` or `[id, op, acked]`; node to client, each is a reply `[id, result]`.

use std::time::Duration;

use bytes::Bytes;

use crate::types::NodeId;

mod access;
mod admin;
mod decode;
mod encode;
mod failure;
mod lease;
pub mod names;
mod op;
mod range;
mod replies;
pub mod rights;
mod status;
mod transaction;
mod values;
mod watch;

pub use access::{AccessOp, Grant, Mode, Role, Token, TokenHash, Tokens};
pub use admin::Admin;
pub use decode::{Decoded, Malformed, Requests};
pub use encode::{
    encode_answer, encode_event, encode_progress, encode_reply, encode_request, encode_result,
    encode_watch_answer,
};
pub use failure::{ErrorCode, Failure, OpResult};
pub use lease::{Lease, LeaseOp, Resolved};
pub use range::{DeleteRange, KeyRange, Range};
pub use replies::{RawReply, Replies, decode_event, decode_success, told_store};
pub use status::{
    CERTIFICATE_ENDS, Conflict, DISK_HANGS, LACKS_STATE, MemberInfo, PeerStatus, StateHash, Status,
};
pub use transaction::{Compare, Relation, Target, Transaction};
pub use watch::{Begin, Event, EventKind, Events, Watch, WatchOp, Watched};

/// The sub-protocol's path on the client address.
pub const SESSION_PATH: &str = "/v1/session";

/// Values nested deeper than this are refused.
pub const MAX_DEPTH: usize = 32;

/// The bounds that a node tells in `hello` and enforces.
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
    /// How long a session lives without a sign of its client, in milliseconds.
    pub session_ttl_ms: u64,
    /// How many operations, or comparisons, each list of a transaction may have.
    pub txn_ops: u64,
}

/// The longest message of a node that every client accepts.
pub const MESSAGE_BYTES: u64 = 64 << 20;

/// The bytes that are sent, decoded and stored in a millisecond, also where nodes share a slow disk.
const BYTES_EACH_MS: u64 = 16 << 10;

impl Limits {
    /// How long the longest request may be under way from one machine to the next, and to its disk.
    /// Nothing else is heard of that machine meanwhile, so whoever judges its silence has to bear it.
    #[must_use]
    pub fn longest_transfer(&self) -> Duration {
        Duration::from_millis(self.request_bytes / BYTES_EACH_MS)
    }

    /// How often a node puts a sign of life into the log for a session that only reads or pings.
    #[must_use]
    pub fn keep_alive_interval(&self) -> Duration {
        Duration::from_millis(self.session_ttl_ms) / 4
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            key_bytes: 4_096,
            value_bytes: 1_048_576,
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
    /// Chosen by the client, strictly rising within a session; 0 is `hello`'s.
    pub id: u64,
    /// What is asked.
    pub op: Op,
    /// Every id up to this one has been answered; 0 says nothing.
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
    /// Does several things at once, or others if something is not as expected.
    Transaction(Transaction),
    /// Makes, renews or ends a lease, or tells of some.
    Lease(LeaseOp),
    /// Tells what became of a write, and sees to it that this stays so.
    Resolve {
        /// Its session.
        session: u64,
        /// Its id there.
        id: u64,
    },
    /// Lets the history before a revision go.
    Compact {
        /// The oldest revision that is to be kept.
        revision: u64,
    },
    /// This node's state.
    Status,
    /// The cluster's members.
    Members,
    /// What an operator asks for.
    Admin(Admin),
    /// The tokens that there are.
    Tokens,
    /// Gives or takes one, or says whether they are asked for.
    Access(AccessOp),
    /// Begins or ends a watch.
    Watch(WatchOp),
}

/// Arguments of `hello`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Hello {
    /// `None` makes a session, 0 means sessionless, another number resumes.
    pub session: Option<u64>,
    /// A bearer token.
    pub token: Option<String>,
    /// The client's `name/version`.
    pub client: Option<String>,
}

/// Leaves out the token.
impl std::fmt::Debug for Hello {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.debug_struct("Hello")
            .field("session", &self.session)
            .field("client", &self.client)
            .finish_non_exhaustive()
    }
}

/// Arguments of `put`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Put {
    /// The key.
    pub key: Bytes,
    /// Its new value.
    pub value: Bytes,
    /// The lease it hangs on; 0 for none.
    pub lease: u64,
    /// Whether the reply bears the entry that was there before.
    pub return_previous: bool,
}

/// Arguments of `append`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Append {
    /// The key; one that is absent counts as empty.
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
    /// As linearizable, by a leader's lease where the cluster allows it.
    Lease,
    /// What this node has applied.
    Stale,
}

/// Arguments of `get`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Get {
    /// The key.
    pub key: Bytes,
    /// How fresh.
    pub consistency: Consistency,
    /// The revision to read at; 0 is now.
    pub revision: u64,
    /// With `stale`: not older than this revision.
    pub min_revision: u64,
    /// With `stale`: not older than this, in milliseconds.
    pub max_age_ms: Option<u64>,
}

/// Arguments of `delete`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Delete {
    /// The key.
    pub key: Bytes,
    /// Whether the reply bears the entry that was there before.
    pub return_previous: bool,
}

/// What `compare_and_swap` expects to find.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expect {
    /// No such key.
    Absent,
    /// Exactly this value.
    Value(Bytes),
    /// An entry written last at this revision; 0 is as `Absent`.
    ModRevision(u64),
}

/// Arguments of `compare_and_swap`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CompareAndSwap {
    /// The key.
    pub key: Bytes,
    /// What must be there.
    pub expect: Expect,
    /// The new value; `None` removes the key.
    pub value: Option<Bytes>,
}

/// Arguments of `increment`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Increment {
    /// The key; one that is absent counts as 0.
    pub key: Bytes,
    /// What is added.
    pub by: i64,
}

/// A key, its value and their numbers, as replies bear them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    /// The key.
    pub key: Bytes,
    /// Its value.
    pub value: Bytes,
    /// The revision that created it.
    pub create_revision: u64,
    /// The revision that last wrote it.
    pub mod_revision: u64,
    /// How often it was written since its creation.
    pub version: u64,
    /// The lease it hangs on; 0 for none (then absent on the wire).
    pub lease: u64,
}

/// What an operation gives when it succeeds: the map behind `ok`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Success {
    /// Of `hello`.
    Hello(Welcome),
    /// Of `ping` and `bye`.
    Empty,
    /// Of `put`.
    Put {
        /// The store's revision afterwards.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// Present where asked for: the entry before, or nil.
        previous: Option<Option<KeyValue>>,
    },
    /// Of `append`.
    Append {
        /// The store's revision afterwards.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// The value's new length in bytes.
        length: u64,
    },
    /// Of `get`.
    Get {
        /// The store's revision at the read.
        revision: u64,
        /// The log index of the read point.
        index: u64,
        /// The entry, or nil.
        entry: Option<KeyValue>,
    },
    /// Of `delete`.
    Delete {
        /// The store's revision afterwards.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// How many entries went: 0 or 1.
        deleted: u64,
        /// Present where asked for: the entry before, or nil.
        previous: Option<Option<KeyValue>>,
    },
    /// Of `compare_and_swap`.
    CompareAndSwap {
        /// The store's revision afterwards.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// Whether it was as expected.
        swapped: bool,
        /// The entry now, or nil.
        entry: Option<KeyValue>,
    },
    /// Of `increment`.
    Increment {
        /// The store's revision afterwards.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// The number now.
        number: i64,
    },
    /// Of `range`.
    Range {
        /// The store's revision at the read.
        revision: u64,
        /// The log index of the read point.
        index: u64,
        /// The entries, in the order asked for.
        entries: Vec<KeyValue>,
        /// How many keys the range has, also beyond the entries.
        count: u64,
        /// Whether the range has keys beyond the last entry.
        more: bool,
    },
    /// Of `delete_range`.
    DeleteRange {
        /// The store's revision afterwards.
        revision: u64,
        /// The log index of the write.
        index: u64,
        /// How many entries went.
        deleted: u64,
        /// Present where asked for: the entries before.
        previous: Option<Vec<KeyValue>>,
    },
    /// Of `transaction`.
    Transaction {
        /// The store's revision afterwards.
        revision: u64,
        /// The log index of the transaction.
        index: u64,
        /// Whether all was as expected.
        succeeded: bool,
        /// What each operation gave that was executed.
        results: Vec<Success>,
    },
    /// Of `lease_grant`, `lease_keep_alive` and `lease_info`.
    Lease(Lease),
    /// Of `leases`.
    Leases(Vec<Lease>),
    /// Of `resolve`.
    Resolved(Box<Resolved>),
    /// Of `compact`.
    Compact {
        /// The store's revision.
        revision: u64,
        /// The log index of the request.
        index: u64,
        /// The oldest revision that is kept.
        oldest: u64,
    },
    /// Of `status`.
    Status(Box<Status>),
    /// Of `tokens`.
    Tokens(Tokens),
    /// Of `members`.
    Members(Vec<MemberInfo>),
    /// Of `watch`.
    Watch {
        /// The watch's number: the id of the request that began it, and of its events.
        watch: u64,
        /// The revision of the node that watches, when the watch began.
        revision: u64,
    },
}

/// The reply to `hello`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// The session's number; 0 where sessionless.
    pub session: u64,
    /// The node that answers.
    pub node: NodeId,
    /// The leader, where known.
    pub leader: Option<Leader>,
    /// The cluster's name.
    pub cluster: String,
    /// The node's version.
    pub version: String,
    /// The node's limits.
    pub limits: Limits,
    /// The number of the node's store, which no other has; 0 where it tells none.
    pub store: u64,
    /// Of a session that was resumed: an id above all that were executed in it. Else 0.
    pub next_id: u64,
}

/// Who leads, and its client address.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Leader {
    /// Its id.
    pub id: NodeId,
    /// Its client address, `host:port`.
    pub address: String,
}

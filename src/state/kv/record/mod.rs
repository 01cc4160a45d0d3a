//! The stored form of the state: the records in checkpoints, snapshots and backups.
//!
//! ```text
//!   name                          value (MessagePack, compact)
//!   01                            the header: applied entry, membership, counts, hash
//!   02 key                        value, create_revision, mod_revision, version, lease
//!   03 session (8 bytes)          time to live, window, deadline, mark
//!   04 session, id (8 bytes each) a reply, and the hash of its request
//!   05 lease (8 bytes)            time to live, deadline, owner
//!   06 number (8 bytes)           a part of the history: its changes
//! ```
//!
//! Names sort in this order, so each record comes after the records that it depends on. Numbers in
//! names are big-endian. The header's format number applies to all records.

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_protocol::types::{LeaseId, Membership, Position, SessionId, StoreId};
use quorate_protocol::wire::client::KeyValue;
use quorate_protocol::wire::deserialize::whole;
use serde::{Deserialize, Serialize, Serializer};

use super::access::Access;
use super::command::write::is_zero;
use super::copy::CopyState;
use super::history::encoding::RetainedHead;
use super::history::timestamps::Timeline;

mod replies;

pub(super) use replies::{decode_cached_reply, encode_cached_reply};
pub use replies::{decode_reply, encode_reply};

/// The format that this version writes, and the only one that it reads.
pub(super) const FORMAT: u64 = 1;

/// The maximum size of a key's encoded record, apart from the value.
const NUMBERS_BYTES: usize = 48;

const HEADER: u8 = 1;
pub(super) const KEY: u8 = 2;
pub(super) const SESSION: u8 = 3;
pub(super) const REPLY: u8 = 4;
pub(super) const LEASE: u8 = 5;
const HISTORY: u8 = 6;

/// One record of a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The record's name, unique within a state.
    pub name: Bytes,
    /// The record's encoded contents.
    pub value: Bytes,
}

impl Record {
    /// The key and its value, if this is the record of a key in a snapshot or backup.
    #[must_use]
    pub fn entry(&self) -> Option<KeyValue> {
        let Name::Key(key) = Name::parse(&self.name)? else { return None };
        let KeyRecord { value, create_revision, mod_revision, version, lease } =
            decode(&self.value).ok()?;
        let key = Bytes::copy_from_slice(key);
        Some(KeyValue { key, value, create_revision, mod_revision, version, lease })
    }
}

/// An error from decoding records or building a state from them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordError(pub String);

impl fmt::Display for RecordError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for RecordError {}

/// A parsed record name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Name<'a> {
    Header,
    Key(&'a [u8]),
    Session(SessionId),
    Reply(SessionId, u64),
    Lease(LeaseId),
    History(u64),
}

impl<'a> Name<'a> {
    pub(super) fn parse(name: &'a [u8]) -> Option<Self> {
        let rest = name.get(1..)?;
        let number = |at: usize| {
            let bytes = rest.get(at..at + 8)?;
            Some(u64::from_be_bytes(bytes.try_into().ok()?))
        };
        match (*name.first()?, rest.len()) {
            (HEADER, 0) => Some(Name::Header),
            (KEY, _) => Some(Name::Key(rest)),
            (SESSION, 8) => Some(Name::Session(SessionId::new(number(0)?)?)),
            (HISTORY, 8) => Some(Name::History(number(0)?)),
            (LEASE, 8) => Some(Name::Lease(LeaseId::new(number(0)?)?)),
            (REPLY, 16) => Some(Name::Reply(SessionId::new(number(0)?)?, number(8)?)),
            (_, _) => None,
        }
    }
}

pub(super) const fn header_name() -> Bytes {
    Bytes::from_static(&[HEADER])
}

pub(super) fn key_name(key: &[u8]) -> Bytes {
    let mut name = BytesMut::with_capacity(1 + key.len());
    name.put_u8(KEY);
    name.extend_from_slice(key);
    name.freeze()
}

pub(super) fn session_name(session: SessionId) -> Bytes {
    numbered_name(SESSION, session.get())
}

pub(super) fn reply_name(session: SessionId, id: u64) -> Bytes {
    let mut name = BytesMut::with_capacity(17);
    name.put_u8(REPLY);
    name.put_u64(session.get());
    name.put_u64(id);
    name.freeze()
}

pub(super) fn lease_name(lease: LeaseId) -> Bytes {
    numbered_name(LEASE, lease.get())
}

pub(super) fn history_name(number: u64) -> Bytes {
    numbered_name(HISTORY, number)
}

fn numbered_name(kind: u8, number: u64) -> Bytes {
    let mut name = BytesMut::with_capacity(9);
    name.put_u8(kind);
    name.put_u64(number);
    name.freeze()
}

/// The first record, with the fields that describe the state as a whole.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Header {
    pub(super) format: u64,
    pub(super) applied: Position,
    pub(super) membership: Option<Membership>,
    pub(super) revision: u64,
    pub(super) clock_ms: u64,
    pub(super) keys: u64,
    pub(super) sessions: u64,
    pub(super) replies: u64,
    pub(super) hash: u64,
    /// Stored data needs this to be optional: a header may end before it. It is omitted if all its
    /// fields have their default.
    #[serde(default, skip_serializing_if = "HeaderExtension::is_nothing")]
    pub(super) later: HeaderExtension,
    /// The [overwrites](super::overwrite_budget) of each token.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) overwrites: Vec<(u64, u64)>,
}

impl Header {
    /// Encodes the header, as a map if it has `overwrites`; see [`LeaseRecord::encode`].
    pub(super) fn encode(&self) -> Bytes {
        /// Serde writes a flattened struct as a map. The structs inside it stay arrays.
        #[derive(Serialize)]
        struct AsMap<'a> {
            #[serde(flatten)]
            header: &'a Header,
        }
        if self.overwrites.is_empty() { encode(self) } else { encode(&AsMap { header: self }) }
    }
}

/// The optional fields of a header. Stored data needs their order and their defaults: the array may
/// end before any field that has one. Add new fields at the end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HeaderExtension {
    pub(super) store: StoreId,
    pub(super) leases: u64,
    pub(super) history: HistoryHead,
    #[serde(default)]
    pub(super) access: Access,
    /// True only between a restore and its first leader. A false value is stored only if a later
    /// field is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) awaits_revision: Option<bool>,
    /// `Some(None)` is a placeholder, stored only so that the next field can follow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) copy: Option<Option<CopyState>>,
    /// Absent if the log enforces no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) limits: Option<LimitsRecord>,
}

/// The limits that the log enforces.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LimitsRecord {
    /// See [`Command::LimitReplies`](super::Command::LimitReplies); 0 for none.
    pub(super) reply_bytes: u64,
    pub(super) quotas: Vec<QuotaRecord>,
}

/// The stored form of a prefix's quota.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct QuotaRecord {
    pub(super) prefix: Bytes,
    pub(super) quota_bytes: u64,
    pub(super) reserve_from: u64,
}

impl HeaderExtension {
    fn is_nothing(&self) -> bool {
        *self == Self::default()
    }
}

/// The metadata of a shared history, stored in the state's header.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct HistoryHead {
    /// If this is false, all other fields are 0.
    pub(super) is_shared: bool,
    pub(super) bound: u64,
    pub(super) first: u64,
    pub(super) chunks: u64,
    #[serde(rename = "complete_behind")]
    pub(super) complete_after: u64,
    #[serde(rename = "begun_behind")]
    pub(super) begun_after: u64,
    /// Stored data needs this to be optional: the array may end before it. `Some(None)` is a
    /// placeholder if a later field is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) retained: Option<Option<RetainedHead>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) timeline: Option<Option<Timeline>>,
    /// See [`Command::KeepHistory`](super::Command::KeepHistory).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) stores_prefixes: bool,
}

/// The stored form of a lease.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LeaseRecord {
    pub(super) ttl_ms: u64,
    /// The expiry time on the cluster clock, or 0 if the next clock advance will set it.
    pub(super) deadline_ms: u64,
    /// Whether the lease ends with its last key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) ends_when_empty: bool,
    /// The token that granted it; 0 for none.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) owner: u64,
    /// Whether the lease is reserved for that token while it has no keys.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_reserved: bool,
}

impl LeaseRecord {
    /// Encodes the record, as a map if it uses the optional fields. Stored data needs both forms to
    /// be read: an array of the first two fields, and a map.
    pub(super) fn encode(&self) -> Bytes {
        if !self.ends_when_empty && self.owner == 0 {
            return encode(self);
        }
        rmp_serde::to_vec_named(self).expect("a lease can always be encoded").into()
    }
}

/// The stored form of a key's value, revisions and lease.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct KeyRecord<Value> {
    pub(super) value: Value,
    pub(super) create_revision: u64,
    pub(super) mod_revision: u64,
    pub(super) version: u64,
    pub(super) lease: u64,
}

/// A borrowed slice that serializes exactly like [`Bytes`].
pub(super) struct RawBytes<'a>(pub(super) &'a [u8]);

impl Serialize for RawBytes<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// The stored form of a session, without its replies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SessionRecord {
    pub(super) ttl_ms: u64,
    pub(super) window: u64,
    pub(super) deadline_ms: u64,
    pub(super) forgotten: u64,
    /// The token that opened the session. 0 means none, and is not stored.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(super) token: u64,
}

/// Encodes a record's value.
pub(super) fn encode<T: Serialize>(value: &T) -> Bytes {
    encode_with_room(value, 0)
}

/// Encodes a record's value, reserving space for `bytes` bytes of payload.
pub(super) fn encode_with_room<T: Serialize>(value: &T, bytes: usize) -> Bytes {
    let mut out = Vec::with_capacity(NUMBERS_BYTES + bytes);
    rmp_serde::encode::write(&mut out, value).expect("writes into memory cannot fail");
    out.into()
}

/// Decodes a record's value. Trailing bytes are an error.
pub(super) fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, RecordError> {
    whole(bytes, 16, "a record").map_err(RecordError)
}

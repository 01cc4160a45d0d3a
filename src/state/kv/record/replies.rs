//! The stored form of a reply, as sessions keep it and as a leader sends it to a follower.

use bytes::{Bytes, BytesMut};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{
    ErrorCode, Failure, ItemState, KeyValue, Leader, Lease, OpResult, Origin, QueueItem, Success,
};
use quorate_protocol::wire::pack;
use quorate_protocol::wire::scan::{Reader, Token};
use serde::{Deserialize, Serialize};

use super::{RecordError, decode, encode};

/// The most levels of transactions in a reply. No command that can be decoded has that many.
const MOST_LEVELS: usize = 64;

/// A cached reply. Names and order are part of the format.
#[derive(Serialize, Deserialize)]
enum ReplyRecord {
    #[serde(rename = "e")]
    Empty,
    #[serde(rename = "p")]
    Put { revision: u64, index: u64, asked: bool, previous: Option<EntryRecord> },
    #[serde(rename = "a")]
    Append { revision: u64, index: u64, length: u64 },
    #[serde(rename = "d")]
    Delete { revision: u64, index: u64, deleted: u64, asked: bool, previous: Option<EntryRecord> },
    #[serde(rename = "c")]
    CompareAndSwap { revision: u64, index: u64, swapped: bool, entry: Option<EntryRecord> },
    #[serde(rename = "i")]
    Increment { revision: u64, index: u64, number: i64 },
    #[serde(rename = "g")]
    Get { revision: u64, index: u64, entry: Option<EntryRecord> },
    #[serde(rename = "r")]
    Range { revision: u64, index: u64, entries: Vec<EntryRecord>, count: u64, more: bool },
    #[serde(rename = "x")]
    DeleteRange { revision: u64, index: u64, deleted: u64, previous: Option<Vec<EntryRecord>> },
    /// Each result is encoded as a separate reply, which keeps the nesting shallow.
    #[serde(rename = "t")]
    Transaction { revision: u64, index: u64, succeeded: bool, results: Vec<Bytes> },
    #[serde(rename = "l")]
    Lease { lease: u64, ttl_ms: u64 },
    #[serde(rename = "m")]
    Compact { revision: u64, index: u64, oldest: u64 },
    #[serde(rename = "q")]
    Queue { revision: u64, index: u64, item: Option<ItemRecord>, dead: u64, more: bool },
    #[serde(rename = "f")]
    Failure { code: String, message: String, leader: Option<(u64, String)>, revision: Option<u64> },
}

/// The stored form of a key-value entry within a reply.
#[derive(Serialize, Deserialize)]
struct EntryRecord {
    key: Bytes,
    value: Bytes,
    numbers: [u64; 4],
}

impl From<&KeyValue> for EntryRecord {
    fn from(from: &KeyValue) -> Self {
        let numbers = [from.create_revision, from.mod_revision, from.version, from.lease];
        Self { key: from.key.clone(), value: from.value.clone(), numbers }
    }
}

impl From<EntryRecord> for KeyValue {
    fn from(EntryRecord { key, value, numbers }: EntryRecord) -> Self {
        let [create_revision, mod_revision, version, lease] = numbers;
        Self { key, value, create_revision, mod_revision, version, lease }
    }
}

/// The stored form of a queue's item within a reply.
#[derive(Serialize, Deserialize)]
struct ItemRecord {
    state: ItemState,
    numbers: [u64; 5],
    error: Option<String>,
    origin: Option<Origin>,
    value: Option<Bytes>,
}

impl From<QueueItem> for ItemRecord {
    fn from(from: QueueItem) -> Self {
        let QueueItem { number, state, attempts, due_ms, fence, lease, error, origin, value } =
            from;
        Self { state, numbers: [number, attempts, due_ms, fence, lease], error, origin, value }
    }
}

impl From<ItemRecord> for QueueItem {
    fn from(ItemRecord { state, numbers, error, origin, value }: ItemRecord) -> Self {
        let [number, attempts, due_ms, fence, lease] = numbers;
        Self { number, state, attempts, due_ms, fence, lease, error, origin, value }
    }
}

/// The field that a cached reply has in addition to those of its [`ReplyRecord`].
#[derive(Deserialize)]
struct RequestRecord {
    request: u64,
}

/// The offset of a reply's fields. They follow the header of a one-entry map and a one-letter name.
const FIELDS_AT: usize = 3;

/// Encodes a reply with the hash of its request, unless that is 0.
///
/// With a hash, the fields are a map instead of an array. Stored data needs both forms to be read,
/// and a node of 0.9.0 refuses an array with an extra element.
pub(in crate::kv) fn encode_cached_reply(request: u64, reply: &OpResult) -> Bytes {
    if request == 0 {
        return encode_reply(reply);
    }
    let named = rmp_serde::to_vec_named(&reply_record(reply));
    let mut out = BytesMut::from(Bytes::from(named.expect("writes into memory cannot fail")));
    // The first byte of a small map holds the number of its entries.
    let Some(entries) = out.get_mut(FIELDS_AT) else { return out.freeze() };
    *entries += 1;
    pack::text(&mut out, "request");
    pack::uint(&mut out, request);
    out.freeze()
}

/// Decodes the output of [`encode_cached_reply`].
pub(in crate::kv) fn decode_cached_reply(bytes: &[u8]) -> Result<(u64, OpResult), RecordError> {
    let fields = bytes.get(FIELDS_AT..).unwrap_or_default();
    let is_named = matches!(Reader::new(fields).token(), Ok(Token::Map(_)));
    let request = if is_named { decode::<RequestRecord>(fields)?.request } else { 0 };
    Ok((request, decode_reply(bytes)?))
}

/// Encodes a reply alone.
pub fn encode_reply(reply: &OpResult) -> Bytes {
    encode(&reply_record(reply))
}

fn reply_record(reply: &OpResult) -> ReplyRecord {
    let item = |entry: &KeyValue| EntryRecord::from(entry);
    match reply {
        Ok(Success::Empty) => ReplyRecord::Empty,
        Ok(Success::Put { revision, index, previous }) => ReplyRecord::Put {
            revision: *revision,
            index: *index,
            asked: previous.is_some(),
            previous: previous.iter().flatten().next().map(item),
        },
        Ok(Success::Append { revision, index, length }) => {
            ReplyRecord::Append { revision: *revision, index: *index, length: *length }
        }
        Ok(Success::Delete { revision, index, deleted, previous }) => ReplyRecord::Delete {
            revision: *revision,
            index: *index,
            deleted: *deleted,
            asked: previous.is_some(),
            previous: previous.iter().flatten().next().map(item),
        },
        Ok(Success::CompareAndSwap { revision, index, swapped, entry }) => {
            ReplyRecord::CompareAndSwap {
                revision: *revision,
                index: *index,
                swapped: *swapped,
                entry: entry.as_ref().map(item),
            }
        }
        Ok(Success::Increment { revision, index, number }) => {
            ReplyRecord::Increment { revision: *revision, index: *index, number: *number }
        }
        Ok(Success::Get { revision, index, entry }) => {
            let entry = entry.as_ref().map(item);
            ReplyRecord::Get { revision: *revision, index: *index, entry }
        }
        Ok(Success::Range { revision, index, entries, count, more }) => ReplyRecord::Range {
            revision: *revision,
            index: *index,
            entries: entries.iter().map(item).collect(),
            count: *count,
            more: *more,
        },
        Ok(Success::DeleteRange { revision, index, deleted, previous }) => {
            ReplyRecord::DeleteRange {
                revision: *revision,
                index: *index,
                deleted: *deleted,
                previous: previous.as_ref().map(|list| list.iter().map(item).collect()),
            }
        }
        Ok(Success::Transaction { revision, index, succeeded, results }) => {
            ReplyRecord::Transaction {
                revision: *revision,
                index: *index,
                succeeded: *succeeded,
                results: results.iter().map(|result| encode_reply(&Ok(result.clone()))).collect(),
            }
        }
        Ok(Success::Queue { revision, index, item, dead, more }) => ReplyRecord::Queue {
            revision: *revision,
            index: *index,
            item: item.as_deref().cloned().map(Into::into),
            dead: *dead,
            more: *more,
        },
        Ok(Success::Lease(Lease { lease, ttl_ms, .. })) => {
            ReplyRecord::Lease { lease: *lease, ttl_ms: *ttl_ms }
        }
        Ok(Success::Compact { revision, index, oldest }) => {
            ReplyRecord::Compact { revision: *revision, index: *index, oldest: *oldest }
        }
        Ok(
            other @ (Success::Hello(_)
            | Success::Leases(_)
            | Success::Queues { .. }
            | Success::QueueItems { .. }
            | Success::Resolved(_)
            | Success::Status(_)
            | Success::Members(_)
            | Success::Tokens(_)
            | Success::Wait(_)
            | Success::Watch { .. }),
        ) => unreachable!("no write ends with {other:?}"),
        Err(Failure { code, message, leader, revision }) => ReplyRecord::Failure {
            code: code.as_str().to_owned(),
            message: message.clone(),
            leader: leader.as_ref().map(|leader| (leader.id.0, leader.address.clone())),
            revision: *revision,
        },
    }
}

/// Decodes the output of [`encode_reply`].
///
/// # Errors
/// If the bytes are not a reply.
pub fn decode_reply(bytes: &[u8]) -> Result<OpResult, RecordError> {
    decode_within(bytes, MOST_LEVELS)
}

fn decode_within(bytes: &[u8], levels: usize) -> Result<OpResult, RecordError> {
    let asked = |asked: bool, item: Option<EntryRecord>| asked.then(|| item.map(KeyValue::from));
    Ok(match decode::<ReplyRecord>(bytes)? {
        ReplyRecord::Empty => Ok(Success::Empty),
        ReplyRecord::Put { revision, index, asked: was, previous } => {
            Ok(Success::Put { revision, index, previous: asked(was, previous) })
        }
        ReplyRecord::Append { revision, index, length } => {
            Ok(Success::Append { revision, index, length })
        }
        ReplyRecord::Delete { revision, index, deleted, asked: was, previous } => {
            Ok(Success::Delete { revision, index, deleted, previous: asked(was, previous) })
        }
        ReplyRecord::CompareAndSwap { revision, index, swapped, entry } => {
            Ok(Success::CompareAndSwap { revision, index, swapped, entry: entry.map(Into::into) })
        }
        ReplyRecord::Increment { revision, index, number } => {
            Ok(Success::Increment { revision, index, number })
        }
        ReplyRecord::Get { revision, index, entry } => {
            Ok(Success::Get { revision, index, entry: entry.map(Into::into) })
        }
        ReplyRecord::Range { revision, index, entries, count, more } => {
            let entries = entries.into_iter().map(Into::into).collect();
            Ok(Success::Range { revision, index, entries, count, more })
        }
        ReplyRecord::DeleteRange { revision, index, deleted, previous } => {
            let previous = previous.map(|list| list.into_iter().map(Into::into).collect());
            Ok(Success::DeleteRange { revision, index, deleted, previous })
        }
        ReplyRecord::Transaction { revision, index, succeeded, results } => {
            let failed = || RecordError("a successful transaction holds a failure".to_owned());
            let too_deep = || RecordError("a reply is nested too deeply".to_owned());
            let levels = levels.checked_sub(1).ok_or_else(too_deep)?;
            let result = |bytes: &Bytes| decode_within(bytes, levels)?.map_err(|_| failed());
            let results = results.iter().map(result).collect::<Result<_, _>>()?;
            Ok(Success::Transaction { revision, index, succeeded, results })
        }
        ReplyRecord::Queue { revision, index, item, dead, more } => {
            let item = item.map(|item| Box::new(item.into()));
            Ok(Success::Queue { revision, index, item, dead, more })
        }
        ReplyRecord::Lease { lease, ttl_ms } => {
            Ok(Success::Lease(Lease { lease, ttl_ms, ..Lease::default() }))
        }
        ReplyRecord::Compact { revision, index, oldest } => {
            Ok(Success::Compact { revision, index, oldest })
        }
        ReplyRecord::Failure { code, message, leader, revision } => {
            let unknown =
                || RecordError(format!("a stored reply has the unknown error code {code:?}"));
            let code = ErrorCode::parse(&code).ok_or_else(unknown)?;
            let leader = leader.map(|(id, address)| Leader { id: NodeId(id), address });
            Err(Failure { code, message, leader, revision })
        }
    })
}

//! Describes a long answer of the native protocol. The bytes are those of `encode_answer`.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_protocol::wire::client::{
    KeyValue, Lease, OpResult, QueueItem, Resolved, Success, encode_queue_item, encode_reply,
    encode_result,
};
use quorate_protocol::wire::pack;

use super::body::SHORT_BYTES;
use super::{Body, Form};

/// How a successful result begins: a map with the one key `ok`.
const OK: &[u8] = b"\x81\xa2ok";
/// The memory of an entry in a result, without its key and its value.
const ENTRY_BYTES: usize = size_of::<KeyValue>() + 64;

/// The memory of a result, if that is so little that the result can wait as it is. A failure
/// always can.
pub(crate) fn short_bytes(result: &OpResult) -> Option<usize> {
    let bytes = match result {
        Ok(success) => Some(weight(success)).filter(|bytes| *bytes <= SHORT_BYTES)?,
        Err(failure) => failure.message.len(),
    };
    Some(bytes + size_of::<OpResult>())
}

/// Estimates a result's memory. Above [`SHORT_BYTES`], the figure means nothing.
fn weight(success: &Success) -> usize {
    let of = |entries: &[KeyValue]| -> usize {
        let some = entries.iter().take(SHORT_BYTES / ENTRY_BYTES + 1);
        some.map(|entry| ENTRY_BYTES + entry.key.len() + entry.value.len()).sum()
    };
    match success {
        Success::Get { entry, .. } | Success::CompareAndSwap { entry, .. } => of(entry.as_slice()),
        Success::Put { previous, .. } | Success::Delete { previous, .. } => {
            previous.as_ref().map_or(0, |entry| of(entry.as_slice()))
        }
        Success::Range { entries, .. } => of(entries),
        Success::DeleteRange { previous, .. } => previous.as_deref().map_or(0, of),
        Success::Transaction { results, .. } => {
            results.iter().map(|result| size_of::<Success>() + weight(result)).sum()
        }
        Success::Queue { item, .. } => {
            item.as_ref().map_or(0, |item| size_of::<QueueItem>() + item.payload_bytes())
        }
        Success::Lease(Lease { keys: Some(_), .. })
        | Success::Leases(_)
        | Success::Queues { .. }
        | Success::QueueItems { .. }
        | Success::Resolved(_)
        | Success::Status(_)
        | Success::Tokens(_)
        | Success::Members(_) => SHORT_BYTES + 1,
        Success::Hello(_)
        | Success::Empty
        | Success::Append { .. }
        | Success::Increment { .. }
        | Success::Lease(_)
        | Success::Compact { .. }
        | Success::Wait(_)
        | Success::Watch { .. } => 0,
    }
}

/// The reply `[id, result]`.
pub(crate) fn answer(id: u64, result: OpResult) -> Body {
    let mut out = Body::default();
    encode_reply(&mut out.encoded, id, &[]);
    put_result(&mut out, result);
    out
}

/// The reply with a watch's encoded events, which all their watchers share.
pub(crate) fn event(id: u64, event: &Bytes) -> Body {
    let mut out = Body::default();
    encode_reply(&mut out.encoded, id, &[]);
    out.bytes(event, Form::Raw);
    out
}

#[expect(clippy::disallowed_methods, reason = "only for results without entries")]
fn whole(result: &OpResult) -> Bytes {
    encode_result(result)
}

fn put_result(out: &mut Body, result: OpResult) {
    match result {
        Ok(success) => {
            out.put(OK);
            put_success(out, success);
        }
        failure @ Err(_) => out.put(whole(&failure)),
    }
}

fn put_success(out: &mut Body, success: Success) {
    match success {
        Success::Put { revision, index, previous: Some(Some(previous)) } => {
            place(&mut out.encoded, 1, revision, index);
            put_entry(out, "previous", &previous);
        }
        Success::Get { revision, index, entry: Some(entry) } => {
            place(&mut out.encoded, 1, revision, index);
            put_entry(out, "entry", &entry);
        }
        Success::Delete { revision, index, deleted, previous: Some(Some(previous)) } => {
            place(&mut out.encoded, 2, revision, index);
            uint(&mut out.encoded, "deleted", deleted);
            put_entry(out, "previous", &previous);
        }
        Success::CompareAndSwap { revision, index, swapped, entry: Some(entry) } => {
            place(&mut out.encoded, 2, revision, index);
            boolean(&mut out.encoded, "swapped", swapped);
            put_entry(out, "entry", &entry);
        }
        Success::Range { revision, index, entries, count, more } => {
            place(&mut out.encoded, 3, revision, index);
            put_entries(out, "entries", entries);
            uint(&mut out.encoded, "count", count);
            boolean(&mut out.encoded, "more", more);
        }
        Success::DeleteRange { revision, index, deleted, previous: Some(previous) } => {
            place(&mut out.encoded, 2, revision, index);
            uint(&mut out.encoded, "deleted", deleted);
            put_entries(out, "previous", previous);
        }
        Success::Transaction { revision, index, succeeded, results } => {
            place(&mut out.encoded, 2, revision, index);
            boolean(&mut out.encoded, "succeeded", succeeded);
            pack::text(&mut out.encoded, "results");
            pack::array(&mut out.encoded, results.len());
            results.into_iter().for_each(|result| put_success(out, result));
        }
        Success::Queue { revision, index, item: Some(item), dead, more } => {
            put_without_last_byte(out, Success::Queue { revision, index, item: None, dead, more });
            put_item(out, *item);
        }
        Success::QueueItems { revision, index, items, more } => {
            put_without_last_byte(
                out,
                Success::QueueItems { revision, index, items: Vec::new(), more },
            );
            pack::array(&mut out.encoded, items.len());
            items.into_iter().for_each(|item| put_item(out, item));
        }
        Success::Lease(Lease { lease, ttl_ms, left_ms, keys: Some(keys) }) => {
            pack::map(&mut out.encoded, 3 + usize::from(left_ms.is_some()));
            uint(&mut out.encoded, "lease", lease);
            uint(&mut out.encoded, "ttl_ms", ttl_ms);
            left_ms.into_iter().for_each(|left| uint(&mut out.encoded, "left_ms", left));
            put_keys(out, keys);
        }
        Success::Resolved(resolved) if matches!(*resolved, Resolved::Executed(_)) => {
            pack::map(&mut out.encoded, 2);
            for text in ["state", resolved.as_str(), "reply"] {
                pack::text(&mut out.encoded, text);
            }
            if let Resolved::Executed(reply) = *resolved {
                put_result(out, reply);
            }
        }
        other => out.put(&whole(&Ok(other))[OK.len()..]),
    }
}

/// Writes a result whose last field is nil or an empty list, without that field's value.
fn put_without_last_byte(out: &mut Body, success: Success) {
    let encoded = whole(&Ok(success));
    out.put(&encoded[OK.len()..encoded.len() - 1]);
}

/// Writes an item of a queue. A long value, which is its last field, is shared.
fn put_item(out: &mut Body, mut item: QueueItem) {
    /// The length of an empty `bin`.
    const EMPTY_BYTES: usize = 2;
    let value = item.value.as_mut().map(std::mem::take);
    encode_queue_item(&mut out.encoded, &item);
    if let Some(value) = value {
        out.encoded.truncate(out.encoded.len() - EMPTY_BYTES);
        put_binary(out, &value);
    }
}

fn put_entry(out: &mut Body, name: &str, entry: &KeyValue) {
    pack::text(&mut out.encoded, name);
    put_key_value(entry, out);
}

fn put_entries(out: &mut Body, name: &str, entries: Vec<KeyValue>) {
    pack::text(&mut out.encoded, name);
    pack::array(&mut out.encoded, entries.len());
    out.owns(entries.capacity() * size_of::<KeyValue>());
    for entry in &entries {
        out.keeps(&entry.key);
        out.keeps(&entry.value);
    }
    let length = entries.iter().map(entry_length).sum();
    out.list(entries.into_iter(), length, |entry, out| put_key_value(&entry, out));
}

fn put_keys(out: &mut Body, keys: Vec<Bytes>) {
    pack::text(&mut out.encoded, "keys");
    pack::array(&mut out.encoded, keys.len());
    out.owns(keys.capacity() * size_of::<Bytes>());
    keys.iter().for_each(|key| out.keeps_once(key));
    let length = keys.iter().map(|key| binary_length(key)).sum();
    out.list(keys.into_iter(), length, |key, out| put_binary(out, &key));
}

fn put_key_value(entry: &KeyValue, out: &mut Body) {
    pack::map(&mut out.encoded, 5 + usize::from(entry.lease != 0));
    pack::text(&mut out.encoded, "key");
    pack::binary(&mut out.encoded, &entry.key);
    pack::text(&mut out.encoded, "value");
    put_binary(out, &entry.value);
    uint(&mut out.encoded, "create_revision", entry.create_revision);
    uint(&mut out.encoded, "mod_revision", entry.mod_revision);
    uint(&mut out.encoded, "version", entry.version);
    if entry.lease != 0 {
        uint(&mut out.encoded, "lease", entry.lease);
    }
}

/// The length of what [`put_key_value`] writes. Measuring it by writing would double a page's cost.
fn entry_length(entry: &KeyValue) -> usize {
    let field = |name: &str, length| 1 + name.len() + length;
    1 + field("key", binary_length(&entry.key))
        + field("value", binary_length(&entry.value))
        + field("create_revision", uint_length(entry.create_revision))
        + field("mod_revision", uint_length(entry.mod_revision))
        + field("version", uint_length(entry.version))
        + if entry.lease == 0 { 0 } else { field("lease", uint_length(entry.lease)) }
}

fn binary_length(bytes: &[u8]) -> usize {
    bytes.len() + uint_length(bytes.len() as u64).max(2)
}

fn uint_length(number: u64) -> usize {
    match number {
        0..0x80 => 1,
        0x80..0x100 => 2,
        0x100..0x1_0000 => 3,
        0x1_0000..0x1_0000_0000 => 5,
        _ => 9,
    }
}

fn put_binary(out: &mut Body, bytes: &Bytes) {
    if bytes.len() <= SHORT_BYTES {
        return pack::binary(&mut out.encoded, bytes);
    }
    if let Ok(length) = u16::try_from(bytes.len()) {
        out.encoded.put_u8(0xc5);
        out.encoded.put_u16(length);
    } else {
        out.encoded.put_u8(0xc6);
        out.encoded.put_u32(u32::try_from(bytes.len()).expect("limits keep values below 4 GiB"));
    }
    out.bytes(bytes, Form::Raw);
}

/// Starts a map with `revision`, `index` and `more` further fields.
fn place(out: &mut BytesMut, more: usize, revision: u64, index: u64) {
    pack::map(out, 2 + more);
    uint(out, "revision", revision);
    uint(out, "index", index);
}

fn uint(out: &mut BytesMut, name: &str, number: u64) {
    pack::text(out, name);
    pack::uint(out, number);
}

fn boolean(out: &mut BytesMut, name: &str, truth: bool) {
    pack::text(out, name);
    pack::boolean(out, truth);
}

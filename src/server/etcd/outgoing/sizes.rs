//! The encoded size of entries and events, without reading their values. gRPC and HTTP send a
//! response's length first.

use prost::Message;
use prost::encoding::encoded_len_varint;
use quorate_etcd::json;
use quorate_etcd::messages::{Event, KeyValue};

use crate::etcd::Encoding;

/// The size of `entry` as an element of a list, once it has a value of `value` bytes.
pub(super) fn entry(encoding: Encoding, entry: &KeyValue, value: usize) -> usize {
    match encoding {
        Encoding::Json => json::encode(entry).len() + json_value(value),
        Encoding::Protobuf => field(entry.encoded_len() + protobuf_value(value)),
    }
}

/// The size of `event` as an element of a list, once its new and previous entry have values of
/// these sizes.
pub(super) fn event(encoding: Encoding, event: &Event, values: [usize; 2]) -> usize {
    if encoding == Encoding::Json {
        return json::encode(event).len() + values.map(json_value).iter().sum::<usize>();
    }
    let entries = [&event.kv, &event.prev_kv].into_iter().zip(values);
    let entries = entries.filter_map(|(it, value)| Some(entry(encoding, it.as_ref()?, value)));
    let kind = Event { r#type: event.r#type, kv: None, prev_kv: None }.encoded_len();
    field(kind + entries.sum::<usize>())
}

/// A field whose number is below 16: its tag, its length and its bytes.
fn field(bytes: usize) -> usize {
    1 + encoded_len_varint(bytes as u64) + bytes
}

/// Both encodings leave out an empty value.
fn protobuf_value(bytes: usize) -> usize {
    if bytes == 0 { 0 } else { field(bytes) }
}

/// An entry has a revision, so a comma separates the value from another field.
fn json_value(bytes: usize) -> usize {
    if bytes == 0 { 0 } else { r#","value":"""#.len() + bytes.div_ceil(3) * 4 }
}

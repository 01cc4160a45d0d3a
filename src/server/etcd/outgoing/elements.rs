//! Writes the elements of lists, in either encoding: entries, events and keys.

use std::fmt::Write;

use bytes::{BufMut, BytesMut};
use prost::Message;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, int64};
use quorate_actors::gateway::answer::{Body, Form};
use quorate_etcd::messages::{Event, KeyValue};
use quorate_state::kv::Value;

use crate::etcd::Encoding;

/// A field's number in protocol buffers, which is below 16, and its name in JSON.
#[derive(Clone, Copy)]
pub(super) struct Field(pub(super) u32, pub(super) &'static str);

/// Writes what precedes a message or a string of bytes: its key and length, or a comma.
pub(super) fn begin_element(
    encoding: Encoding,
    Field(number, _): Field,
    position: usize,
    length: impl FnOnce() -> usize,
    out: &mut Body,
) {
    match encoding {
        Encoding::Protobuf => put_length(number, length(), &mut out.encoded),
        Encoding::Json => out.encoded.put_bytes(b',', usize::from(position > 0)),
    }
}

fn put_length(number: u32, length: usize, out: &mut BytesMut) {
    encode_key(number, WireType::LengthDelimited, out);
    encode_varint(length as u64, out);
}

/// The size of a field with its key and its length.
pub(super) fn delimited(bytes: usize) -> usize {
    1 + encoded_len_varint(bytes as u64) + bytes
}

/// An entry, and its value if it lacks that.
type Entry<'a> = (&'a KeyValue, Option<&'a Value>);

pub(super) fn entry_length((entry, value): Entry<'_>) -> usize {
    entry.encoded_len() + value.map(Value::len).filter(|it| *it > 0).map_or(0, delimited)
}

pub(super) fn put_entry(
    encoding: Encoding,
    field: Field,
    position: usize,
    pair: Entry<'_>,
    out: &mut Body,
) {
    begin_element(encoding, field, position, || entry_length(pair), out);
    let (entry, value) = pair;
    let mut fields = Scalars { encoding, is_empty: true, out };
    fields.bytes(Field(1, "key"), entry.key.len(), |out, form| out.bytes(&entry.key, form));
    fields.number(Field(2, "create_revision"), entry.create_revision);
    fields.number(Field(3, "mod_revision"), entry.mod_revision);
    fields.number(Field(4, "version"), entry.version);
    let length = value.map_or(entry.value.len(), Value::len);
    fields.bytes(Field(5, "value"), length, |out, form| match value {
        Some(value) => out.value(value, form),
        None => out.bytes(&entry.value, form),
    });
    fields.number(Field(6, "lease"), entry.lease);
    fields.end();
}

/// Writes an element of a list of events. `values` are those that its two entries lack.
pub(super) fn put_event(
    encoding: Encoding,
    field: Field,
    position: usize,
    (event, values): (&Event, [Option<&Value>; 2]),
    out: &mut Body,
) {
    let entries = [(Field(2, "kv"), &event.kv), (Field(3, "prev_kv"), &event.prev_kv)];
    let entries = entries.into_iter().zip(values);
    let entries = entries.filter_map(|((field, it), value)| Some((field, (it.as_ref()?, value))));
    let kind = Event { r#type: event.r#type, kv: None, prev_kv: None };
    let lengths = entries.clone().map(|(_, entry)| delimited(entry_length(entry)));
    begin_element(encoding, field, position, || kind.encoded_len() + lengths.sum::<usize>(), out);
    let mut fields = Scalars { encoding, is_empty: event.r#type == 0, out };
    if !fields.is_empty {
        let kind = encoding.encode(&kind);
        fields.out.put(&kind[..kind.len() - usize::from(encoding == Encoding::Json)]);
    }
    for (field, entry) in entries {
        fields.name(field);
        put_entry(encoding, field, 0, entry, fields.out);
    }
    fields.end();
}

/// Writes a string of bytes, after [`begin_element`].
pub(super) fn put_string(encoding: Encoding, out: &mut Body, write: impl FnOnce(&mut Body, Form)) {
    if encoding == Encoding::Protobuf {
        return write(out, Form::Raw);
    }
    out.put("\"");
    write(out, Form::Base64);
    out.put("\"");
}

/// The fields of an entry or an event. Both encodings leave out zero, and empty bytes.
struct Scalars<'a> {
    encoding: Encoding,
    is_empty: bool,
    out: &'a mut Body,
}

impl Scalars<'_> {
    fn name(&mut self, Field(_, name): Field) {
        if self.encoding == Encoding::Json {
            self.out.put(if std::mem::take(&mut self.is_empty) { "{\"" } else { ",\"" });
            self.out.put(name);
            self.out.put("\":");
        }
    }

    fn number(&mut self, field: Field, number: i64) {
        if number != 0 {
            self.name(field);
            match self.encoding {
                Encoding::Protobuf => int64::encode(field.0, &number, &mut self.out.encoded),
                Encoding::Json => _ = write!(self.out.encoded, r#""{number}""#),
            }
        }
    }

    fn bytes(&mut self, field: Field, length: usize, write: impl FnOnce(&mut Body, Form)) {
        if length > 0 {
            self.name(field);
            begin_element(self.encoding, field, 0, || length, self.out);
            put_string(self.encoding, self.out, write);
        }
    }

    fn end(self) {
        if self.encoding == Encoding::Json {
            self.out.put(if self.is_empty { "{}" } else { "}" });
        }
    }
}

//! Writes a message field by field, in either encoding. The bytes are those of the whole encoders,
//! provided that the fields are written in their order.

use std::fmt::Write;

use bytes::{BufMut, Bytes};
use prost::Message;
use quorate_actors::gateway::answer::Body;
use quorate_etcd::messages::KeyValue;
use quorate_state::kv::Value;
use serde::Serialize;

use super::elements::{Field, begin_element, delimited, entry_length, put_entry};
use super::left_out::{LeftOut, with_values};
use super::responses::InPieces;
use crate::etcd::Encoding;

/// The fields of one message.
pub(in crate::etcd) struct Fields<'a> {
    encoding: Encoding,
    left_out: &'a mut LeftOut,
    /// Whether entries are written at once, because the whole response is short.
    is_short: bool,
    out: Body,
}

impl<'a> Fields<'a> {
    pub(super) fn new(encoding: Encoding, left_out: &'a mut LeftOut, is_short: bool) -> Self {
        Self { encoding, left_out, is_short, out: Body::default() }
    }

    pub(super) fn end(mut self) -> Body {
        if self.encoding == Encoding::Json {
            self.out.put(if self.out.length() == 0 { "{}" } else { "}" });
        }
        self.out
    }

    /// Writes what precedes a field in JSON.
    fn separate(&mut self) {
        self.out.put(if self.out.length() == 0 { "{" } else { "," });
    }

    fn name(&mut self, Field(_, name): Field) {
        if self.encoding == Encoding::Json {
            self.separate();
            let _ = write!(self.out.encoded, r#""{name}":"#);
        }
    }

    /// Writes the fields that are set in `part`, which is short.
    pub(super) fn some(&mut self, part: &(impl Message + Serialize)) {
        let encoded = self.encoding.encode(part);
        match (self.encoding, &encoded[..]) {
            (Encoding::Protobuf, fields) => self.out.put(fields),
            (Encoding::Json, [_, fields @ .., _]) if !fields.is_empty() => {
                self.separate();
                self.out.put(fields);
            }
            (Encoding::Json, _) => {}
        }
    }

    pub(super) fn message(&mut self, field: Field, message: Option<impl InPieces>) {
        if let Some(message) = message {
            self.name(field);
            self.nested(field, 0, message);
        }
    }

    /// Writes a list of few messages, each of which may be long.
    pub(super) fn messages(&mut self, field: Field, all: Vec<impl InPieces>) {
        self.array(field, all.is_empty(), |this| {
            all.into_iter().enumerate().for_each(|(at, message)| this.nested(field, at, message));
        });
    }

    fn nested(&mut self, field: Field, position: usize, message: impl InPieces) {
        let mut fields = Fields::new(self.encoding, self.left_out, self.is_short);
        message.write(&mut fields);
        let nested = fields.end();
        begin_element(self.encoding, field, position, || nested.length(), &mut self.out);
        self.out.append(nested);
    }

    fn array(&mut self, field: Field, is_empty: bool, write: impl FnOnce(&mut Self)) {
        if !is_empty {
            let brackets = usize::from(self.encoding == Encoding::Json);
            self.name(field);
            self.out.encoded.put_bytes(b'[', brackets);
            write(self);
            self.out.encoded.put_bytes(b']', brackets);
        }
    }

    pub(super) fn entry(&mut self, field: Field, entry: Option<KeyValue>) {
        if let Some(entry) = entry {
            let values = self.left_out.take(std::slice::from_ref(&entry));
            self.name(field);
            let value = values.first().map(|(_, value)| value);
            put_entry(self.encoding, field, 0, (&entry, value), &mut self.out);
        }
    }

    pub(super) fn entries(&mut self, field: Field, all: Vec<KeyValue>) {
        let values = self.left_out.take(&all);
        let encoding = self.encoding;
        self.array(field, all.is_empty(), move |Self { out, is_short, .. }| {
            let paired = with_values(&all, &values);
            if *is_short {
                return paired
                    .enumerate()
                    .for_each(|(at, it)| put_entry(encoding, field, at, it, out));
            }
            let length = match encoding {
                Encoding::Protobuf => paired.map(|it| delimited(entry_length(it))).sum(),
                Encoding::Json => Body::measure(paired.enumerate(), |(at, it), out| {
                    put_entry(encoding, field, at, it, out);
                }),
            };
            out.owns(all.capacity() * size_of::<KeyValue>());
            out.owns(values.capacity() * size_of::<(usize, Value)>());
            for entry in &all {
                out.keeps_once(&entry.key);
                out.keeps(&entry.value);
            }
            let mut values = values.into_iter().peekable();
            out.list(all.into_iter().enumerate(), length, move |(position, entry), out| {
                let value = values.next_if(|(at, _)| *at == position).map(|(_, value)| value);
                put_entry(encoding, field, position, (&entry, value.as_ref()), out);
            });
        });
    }

    /// Writes a list of any other kind. `write` gets each element with its position, and `held`
    /// returns the bytes that an element keeps alive.
    pub(super) fn list<T: Send + 'static>(
        &mut self,
        field: Field,
        all: Vec<T>,
        held: impl Fn(&T) -> Vec<&Bytes>,
        write: impl Fn(Encoding, Field, usize, &T, &mut Body) + Send + 'static,
    ) {
        let encoding = self.encoding;
        self.array(field, all.is_empty(), move |Self { out, .. }| {
            out.owns(all.capacity() * size_of::<T>());
            all.iter().flat_map(held).for_each(|bytes| out.keeps_once(bytes));
            let length = Body::measure(all.iter().enumerate(), |(at, it), out| {
                write(encoding, field, at, it, out);
            });
            let all = all.into_iter().enumerate();
            out.list(all, length, move |(at, it), out| write(encoding, field, at, &it, out));
        });
    }
}

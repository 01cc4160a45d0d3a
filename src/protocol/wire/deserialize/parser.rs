//! The one visitor for which rmp-serde's parser is compiled.

use std::{fmt, io};

use rmp_serde::decode::Error::InvalidMarkerRead;
use serde::de::value::Error;
use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde::de::{Deserialize, Error as _};

use super::item::{Callback, Item, Items, Source};

/// Parses one value, and passes it to `callback`.
pub(super) fn parse<'de>(
    bytes: &'de [u8],
    depth: usize,
    thing: &str,
    callback: Callback<'_, 'de>,
) -> Result<(), String> {
    let mut reader = rmp_serde::Deserializer::from_read_ref(bytes);
    let visitor = ItemVisitor { input: bytes, depth, callback };
    visitor.deserialize(&mut reader).map_err(|error| error.to_string())?;
    // The input must end here. Decoding `()` checks that cheaply: it reports the end of the input,
    // and never descends into a trailing value.
    match <()>::deserialize(&mut reader) {
        Err(InvalidMarkerRead(error)) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(()),
        Ok(()) | Err(_) => Err(format!("extra bytes after {thing}")),
    }
}

/// Whether `value`, which is a part of `input`, follows the header of binary data. rmp-serde passes a
/// string that is not UTF-8 to the same method (`read_str_data`).
fn is_binary(input: &[u8], value: &[u8]) -> bool {
    let before = input.get(..value.as_ptr().addr() - input.as_ptr().addr()).unwrap_or_default();
    match u32::try_from(value.len()).unwrap_or(u32::MAX).to_be_bytes() {
        [0, 0, 0, low] if before.ends_with(&[0xc4, low]) => true,
        [0, 0, high, low] if before.ends_with(&[0xc5, high, low]) => true,
        length => before.strip_suffix(&length).is_some_and(|rest| rest.ends_with(&[0xc6])),
    }
}

struct ItemVisitor<'a, 'de> {
    input: &'de [u8],
    depth: usize,
    callback: Callback<'a, 'de>,
}

impl<'de> ItemVisitor<'_, 'de> {
    fn pass<E: de::Error>(self, item: Item<'_, 'de>) -> Result<(), E> {
        (self.callback)(item).map_err(E::custom)
    }
}

impl<'de> DeserializeSeed<'de> for ItemVisitor<'_, 'de> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<(), D::Error> {
        reader.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ItemVisitor<'_, 'de> {
    type Value = ();

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("a MessagePack value without an extension type")
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        self.pass(Item::Nil)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<(), E> {
        self.pass(Item::Bool(value))
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<(), E> {
        self.pass(Item::Unsigned(value))
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<(), E> {
        self.pass(Item::Signed(value))
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<(), E> {
        self.pass(Item::Float(value))
    }

    fn visit_borrowed_str<E: de::Error>(self, value: &'de str) -> Result<(), E> {
        self.pass(Item::Text(value))
    }

    fn visit_borrowed_bytes<E: de::Error>(self, value: &'de [u8]) -> Result<(), E> {
        let is_binary = is_binary(self.input, value);
        self.pass(if is_binary { Item::Bytes(value) } else { Item::InvalidText(value) })
    }

    fn visit_seq<A: SeqAccess<'de>>(self, access: A) -> Result<(), A::Error> {
        let len = access.size_hint().unwrap_or(0);
        let source = &mut Array { access, input: self.input };
        let items = Items { source, len, depth: self.depth };
        self.pass(Item::Array(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, access: A) -> Result<(), A::Error> {
        let len = access.size_hint().unwrap_or(0);
        let source = &mut Map { access, input: self.input, has_key: false };
        let items = Items { source, len, depth: self.depth };
        self.pass(Item::Map(items))
    }
}

struct Array<'de, A> {
    access: A,
    input: &'de [u8],
}

impl<'de, A: SeqAccess<'de>> Source<'de> for Array<'de, A> {
    fn next(&mut self, depth: usize, callback: Callback<'_, 'de>) -> Result<(), Error> {
        let visitor = ItemVisitor { input: self.input, depth, callback };
        self.access.next_element_seed(visitor).map(drop).map_err(Error::custom)
    }
}

/// Yields keys and values in turn.
struct Map<'de, A> {
    access: A,
    input: &'de [u8],
    has_key: bool,
}

impl<'de, A: MapAccess<'de>> Source<'de> for Map<'de, A> {
    fn next(&mut self, depth: usize, callback: Callback<'_, 'de>) -> Result<(), Error> {
        let visitor = ItemVisitor { input: self.input, depth, callback };
        if std::mem::take(&mut self.has_key) {
            return self.access.next_value_seed(visitor).map_err(Error::custom);
        }
        self.has_key = self.access.next_key_seed(visitor).map_err(Error::custom)?.is_some();
        Ok(())
    }
}

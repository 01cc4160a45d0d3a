//! A parsed value as a serde deserializer. It maps values to types as rmp-serde 1.3 does
//! (`rmp-serde:src/decode.rs`), but refuses 128-bit numbers, extension types and binary names.

use std::marker::PhantomData;

use serde::de::value::Error;
use serde::de::{DeserializeSeed, Deserializer, Error as _, Expected, Unexpected, Visitor};
use serde::de::{EnumAccess, MapAccess, SeqAccess, VariantAccess};

/// Receives a value while the parser is at it.
pub(super) type Callback<'a, 'de> = &'a mut dyn FnMut(Item<'_, 'de>) -> Result<(), Error>;

/// The parser, inside an array or a map.
pub(super) trait Source<'de> {
    /// Passes the next value to `callback`, if there is one.
    fn next(&mut self, depth: usize, callback: Callback<'_, 'de>) -> Result<(), Error>;
}

/// Binary data may stand for an array of numbers.
impl<'de> Source<'de> for std::slice::Iter<'de, u8> {
    fn next(&mut self, _: usize, callback: Callback<'_, 'de>) -> Result<(), Error> {
        Iterator::next(self).map_or(Ok(()), |byte| callback(Item::Unsigned((*byte).into())))
    }
}

/// A value. The contents of an array or a map are not parsed yet.
pub(super) enum Item<'a, 'de> {
    Nil,
    Bool(bool),
    Unsigned(u64),
    Signed(i64),
    Float(f64),
    Text(&'de str),
    Bytes(&'de [u8]),
    /// A string that is not UTF-8. It can be read as bytes, but never as an array.
    InvalidText(&'de [u8]),
    Array(Items<'a, 'de>),
    Map(Items<'a, 'de>),
}

/// The contents of an array or a map.
pub(super) struct Items<'a, 'de> {
    pub(super) source: &'a mut dyn Source<'de>,
    /// How many elements or pairs the input announces.
    pub(super) len: usize,
    /// The limit on further nesting. The map around an enum's variant does not count as a level.
    pub(super) depth: usize,
}

impl Item<'_, '_> {
    #[cold]
    fn mismatch(&self, expected: &dyn Expected) -> Error {
        let found = match *self {
            Self::Nil => Unexpected::Unit,
            Self::Bool(value) => Unexpected::Bool(value),
            Self::Unsigned(value) => Unexpected::Unsigned(value),
            Self::Signed(value) => Unexpected::Signed(value),
            Self::Float(value) => Unexpected::Float(value),
            Self::Text(value) => Unexpected::Str(value),
            Self::Bytes(value) | Self::InvalidText(value) => Unexpected::Bytes(value),
            Self::Array(_) => Unexpected::Seq,
            Self::Map(_) => Unexpected::Map,
        };
        Error::invalid_type(found, expected)
    }
}

/// The methods that each struct and enum uses call few of the visitor's, so that only those are
/// compiled.
#[cfg_attr(
    not(test),
    expect(clippy::wildcard_enum_match_arm, reason = "all other values are alike")
)]
impl<'de> Deserializer<'de> for Item<'_, 'de> {
    type Error = Error;

    fn is_human_readable(&self) -> bool {
        false
    }

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Nil => visitor.visit_unit(),
            Self::Bool(value) => visitor.visit_bool(value),
            Self::Unsigned(value) => visitor.visit_u64(value),
            Self::Signed(value) => visitor.visit_i64(value),
            Self::Float(value) => visitor.visit_f64(value),
            Self::Text(value) => visitor.visit_borrowed_str(value),
            Self::Bytes(value) | Self::InvalidText(value) => visitor.visit_borrowed_bytes(value),
            Self::Array(_) | Self::Map(_) => self.deserialize_seq(visitor),
        }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Array(items) => visitor.visit_seq(items.nested()?),
            Self::Map(items) => visitor.visit_map(items.nested()?),
            Self::Bytes(bytes) => {
                visitor.visit_seq(Items { source: &mut bytes.iter(), len: bytes.len(), depth: 0 })
            }
            other => Err(other.mismatch(&visitor)),
        }
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Unsigned(number) => visitor.visit_u64(number),
            Self::Text(name) => visitor.visit_borrowed_str(name),
            other => Err(other.mismatch(&"a name")),
        }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if matches!(self, Self::Nil) { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self {
            Self::Nil | Self::Array(Items { len: 0, .. }) => visitor.visit_unit(),
            other => Err(other.mismatch(&visitor)),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_seq(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_enum(self)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf unit map
        tuple_struct ignored_any
    }
}

impl Items<'_, '_> {
    fn nested(self) -> Result<Self, Error> {
        if self.depth <= 1 {
            return Err(Error::custom("depth limit exceeded"));
        }
        Ok(Self { depth: self.depth - 1, ..self })
    }
}

impl<'de> SeqAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let mut seed = Some(seed);
        let mut value = None;
        self.source.next(self.depth, &mut |item| {
            if let Some(seed) = seed.take() {
                value = Some(seed.deserialize(item)?);
            }
            Ok(())
        })?;
        Ok(value)
    }

    fn size_hint(&self) -> Option<usize> {
        Some(self.len)
    }
}

impl<'de> MapAccess<'de> for Items<'_, 'de> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        self.next_element_seed(seed)?.ok_or_else(missing)
    }
}

/// A variant is a map from its name to its contents, or only its name.
impl<'a, 'de> EnumAccess<'de> for Item<'a, 'de> {
    type Error = Error;
    type Variant = Contents<'a, 'de>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Self::Variant), Error> {
        let Self::Map(mut items) = self else {
            return Ok((seed.deserialize(self)?, Contents(None)));
        };
        Ok((items.next_value_seed(seed)?, Contents(Some(items))))
    }
}

/// What follows the name of a variant.
pub(super) struct Contents<'a, 'de>(Option<Items<'a, 'de>>);

impl<'de> VariantAccess<'de> for Contents<'_, 'de> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.0.map_or(Ok(()), |mut items| items.next_value_seed(PhantomData))
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        self.0.ok_or_else(missing)?.next_value_seed(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, Error> {
        self.newtype_variant_seed(Fields(visitor))
    }

    fn struct_variant<V: Visitor<'de>>(self, _: &[&str], visitor: V) -> Result<V::Value, Error> {
        self.newtype_variant_seed(Fields(visitor))
    }
}

/// Decodes the fields of a variant.
struct Fields<V>(V);

impl<'de, V: Visitor<'de>> DeserializeSeed<'de> for Fields<V> {
    type Value = V::Value;

    fn deserialize<D: Deserializer<'de>>(self, item: D) -> Result<V::Value, D::Error> {
        item.deserialize_seq(self.0)
    }
}

#[cold]
fn missing() -> Error {
    Error::custom("a value is missing")
}

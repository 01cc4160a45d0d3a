//! The JSON form of the messages' fields. The messages name these functions in serde attributes.

use std::fmt;

use base64::engine::{DecodePaddingMode, GeneralPurpose, general_purpose};
use base64::{DecodeError, Engine, alphabet};
use bytes::Bytes;
use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// How the error for invalid base64 begins.
pub(super) const BAD_BASE64: &str = "illegal base64 data";

/// Like Go's decoder, this ignores the unused bits of the last character.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    general_purpose::PAD
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent),
);
/// A floating-point number is exact up to here.
const EXACT: f64 = (1_u64 << 53) as f64;

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Reads a list, which may be `null`.
pub(crate) fn list<'de, T: Deserialize<'de>, D: Deserializer<'de>>(
    from: D,
) -> Result<Vec<T>, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// Reads a password, which may be `null`.
pub(crate) fn password<'de, D: Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    from.deserialize_any(PasswordVisitor)
}

/// Writes and reads a [`Scalar`] field, which may be `null`.
pub(crate) mod scalar {
    use super::{Deserialize, Deserializer, Json, Scalar, Serializer};

    pub(crate) fn serialize<T: Scalar, S: Serializer>(value: &T, to: S) -> Result<S::Ok, S::Error> {
        value.write(to)
    }

    pub(crate) fn deserialize<'de, T: Scalar, D: Deserializer<'de>>(
        from: D,
    ) -> Result<T, D::Error> {
        Ok(Option::deserialize(from)?.map_or_else(T::default, |Json(value)| value))
    }
}

/// A field that contains neither messages nor enums. By default it has serde's usual form.
pub(crate) trait Scalar: Default + Serialize + for<'de> Deserialize<'de> {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.serialize(to)
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Self::deserialize(from)
    }
}

impl Scalar for bool {}
impl Scalar for u32 {}
impl Scalar for String {}

impl Scalar for i64 {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        integer(from)
    }
}

impl Scalar for u64 {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        integer(from)
    }
}

impl Scalar for Bytes {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(&base64::display::Base64Display::new(self, &BASE64))
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_str(Base64Visitor)
    }
}

impl<T: Scalar> Scalar for Option<T> {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.as_ref().map(Json).serialize(to)
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        T::read(from).map(Some)
    }
}

impl<T: Scalar> Scalar for Vec<T> {
    fn write<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(self.iter().map(Json))
    }

    fn read<'de, D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        Ok(list(from)?.into_iter().map(|Json(value)| value).collect())
    }
}

/// Lets serde's containers hold a [`Scalar`].
struct Json<T>(T);

impl<T: Scalar> Serialize for Json<&T> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        self.0.write(to)
    }
}

impl<'de, T: Scalar> Deserialize<'de> for Json<T> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        T::read(from).map(Json)
    }
}

fn integer<'de, T: TryFrom<i128>, D: Deserializer<'de>>(from: D) -> Result<T, D::Error> {
    let number = from.deserialize_any(IntegerVisitor)?;
    T::try_from(number).map_err(|_| Error::custom(format_args!("{number} is out of range")))
}

struct IntegerVisitor;

impl Visitor<'_> for IntegerVisitor {
    type Value = i128;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a 64-bit integer")
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<i128, E> {
        Ok(number.into())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<i128, E> {
        Ok(number.into())
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<i128, E> {
        let text = text.trim_ascii();
        let as_float = |_| self.visit_f64(text.parse().unwrap_or(f64::NAN));
        text.parse().or_else(as_float)
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<i128, E> {
        let is_whole = number.fract() == 0.0 && number.abs() < EXACT;
        #[expect(clippy::cast_possible_truncation, reason = "it has no fraction")]
        is_whole.then_some(number as i128).ok_or_else(|| E::custom("expected a 64-bit integer"))
    }
}

/// The usual error for a wrong type would quote the password.
struct PasswordVisitor;

const NO_STRING: &str = "the password must be a string";

impl<'de> Visitor<'de> for PasswordVisitor {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<String, E> {
        Ok(text.to_owned())
    }

    fn visit_unit<E: Error>(self) -> Result<String, E> {
        Ok(String::new())
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<String, E> {
        Err(E::custom(NO_STRING))
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<String, E> {
        Err(E::custom(NO_STRING))
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<String, E> {
        Err(E::custom(NO_STRING))
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<String, E> {
        Err(E::custom(NO_STRING))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, _: A) -> Result<String, A::Error> {
        Err(A::Error::custom(NO_STRING))
    }

    fn visit_map<A: MapAccess<'de>>(self, _: A) -> Result<String, A::Error> {
        Err(A::Error::custom(NO_STRING))
    }
}

struct Base64Visitor;

impl Visitor<'_> for Base64Visitor {
    type Value = Bytes;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a base64 string")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Bytes, E> {
        // Many encoders break their output into lines, and some use the alphabet for URLs.
        let standard = || text.replace(['\r', '\n'], "").replace('-', "+").replace('_', "/");
        BASE64.decode(text).or_else(|_| BASE64.decode(standard())).map(Bytes::from).map_err(
            |error| {
                let position = match error {
                    DecodeError::InvalidByte(offset, _)
                    | DecodeError::InvalidLastSymbol { offset, .. } => offset,
                    DecodeError::InvalidLength(_) | DecodeError::InvalidPadding => {
                        text.len() / 4 * 4
                    }
                };
                E::custom(format_args!("{BAD_BASE64} at input byte {position}"))
            },
        )
    }
}

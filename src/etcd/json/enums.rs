//! The JSON form of enums.

use std::fmt;

use serde::Serializer;
use serde::de::{Error, Visitor};

/// How the error for an unknown name begins.
pub(super) const UNKNOWN: &str = "unknown value";

/// The names of one enum's values. As a visitor, it reads a name or a number.
pub(crate) struct Names {
    /// The enum's own name, as etcd's errors spell it.
    pub(crate) of: &'static str,
    pub(crate) values: &'static [(i32, &'static str)],
}

impl Names {
    pub(crate) fn write<S: Serializer>(&self, number: i32, to: S) -> Result<S::Ok, S::Error> {
        match self.values.iter().find(|(known, _)| *known == number) {
            Some((_, name)) => to.serialize_str(name),
            None => to.serialize_i32(number),
        }
    }

    fn unknown<E: Error>(&self, value: impl fmt::Debug) -> E {
        E::custom(format_args!("{UNKNOWN} {value:?} for enum {}", self.of))
    }
}

impl Visitor<'_> for Names {
    type Value = i32;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a name or number of enum {}", self.of)
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<i32, E> {
        let found = self.values.iter().find(|(_, known)| *known == name);
        found.map(|(number, _)| *number).ok_or_else(|| self.unknown(name))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<i32, E> {
        number.try_into().map_err(|_| self.unknown(number))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<i32, E> {
        number.try_into().map_err(|_| self.unknown(number))
    }

    fn visit_unit<E: Error>(self) -> Result<i32, E> {
        Ok(0)
    }
}

//! Convenience methods for reading and building values.

use bytes::Bytes;

use super::{Expect, KeyValue};

impl KeyValue {
    /// The value as text, or `None` if it is not valid UTF-8.
    #[must_use]
    pub fn text(&self) -> Option<&str> {
        std::str::from_utf8(&self.value).ok()
    }

    /// The value as a decimal integer, as `increment` writes it, or `None` if it does not parse.
    #[must_use]
    pub fn number(&self) -> Option<i64> {
        self.text()?.parse().ok()
    }
}

impl Expect {
    /// Expects the key to have exactly this value.
    #[must_use]
    pub fn value(value: impl AsRef<[u8]>) -> Self {
        Self::Value(Bytes::copy_from_slice(value.as_ref()))
    }
}

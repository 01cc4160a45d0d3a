//! Operations on all keys of a range.

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::Consistency;

/// A contiguous range of keys, in byte order. This type is part of the log format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyRange {
    /// The keys that start with this prefix. An empty prefix matches all keys.
    #[serde(rename = "p")]
    Prefix(Bytes),
    /// The keys in `[start, end)`.
    #[serde(rename = "b")]
    Between {
        /// The inclusive start. This key need not exist.
        start: Bytes,
        /// The exclusive end. If it is empty, the range has no upper bound.
        end: Bytes,
    },
}

impl KeyRange {
    /// All keys.
    #[must_use]
    pub fn all() -> Self {
        Self::Prefix(Bytes::new())
    }

    /// The keys that start with `prefix`.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        Self::Prefix(prefix.into())
    }

    /// The keys from `start` (inclusive) to `end` (exclusive).
    pub fn between(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self::Between { start: start.into(), end: end.into() }
    }

    /// The inclusive start of the range.
    #[must_use]
    pub fn start(&self) -> &Bytes {
        match self {
            Self::Prefix(start) | Self::Between { start, .. } => start,
        }
    }

    /// The exclusive end of the range, or `None` if it has no upper bound.
    #[must_use]
    pub fn end(&self) -> Option<Bytes> {
        match self {
            Self::Between { end, .. } => Some(end.clone()).filter(|end| !end.is_empty()),
            Self::Prefix(prefix) => {
                // Drop trailing 0xff bytes, and increment the last remaining byte.
                let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
                let (head, tail) = prefix.split_at_checked(last)?;
                let raised = tail.first()?.checked_add(1)?;
                Some([head, &[raised]].concat().into())
            }
        }
    }

    /// The part of the range after `key`, which must be in the range.
    #[must_use]
    pub fn behind(&self, key: &[u8]) -> Self {
        let mut start = BytesMut::with_capacity(key.len() + 1);
        start.extend_from_slice(key);
        start.put_u8(0);
        Self::Between { start: start.freeze(), end: self.end().unwrap_or_default() }
    }

    /// The part of the range after `key`, which may be any key.
    #[must_use]
    pub fn after(&self, key: &[u8]) -> Self {
        match self.end() {
            _ if key < &self.start()[..] => self.clone(),
            // Keep the empty result inside this range: the caller may have no right to other keys.
            Some(end) if key >= &end[..] => {
                let start =
                    Some(self.start().clone()).filter(|start| !start.is_empty()).unwrap_or(end);
                Self::Between { start: start.clone(), end: start }
            }
            Some(_) | None => self.behind(key),
        }
    }

    /// The part of the range before `key`, which must be in the range.
    #[must_use]
    pub fn before(&self, key: &[u8]) -> Self {
        Self::Between { start: self.start().clone(), end: Bytes::copy_from_slice(key) }
    }
}

/// Converts a string or bytes to the range of keys with that prefix.
macro_rules! from_text {
    ($($text:ty),*) => {
        $(impl From<$text> for KeyRange {
            fn from(prefix: $text) -> Self {
                let bytes: &[u8] = prefix.as_ref();
                Self::Prefix(Bytes::copy_from_slice(bytes))
            }
        })*
    };
}

from_text!(&str, String, &String, &[u8], Vec<u8>, Bytes, &Bytes);

/// Arguments of `range`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    /// The keys that the operation covers.
    pub keys: KeyRange,
    /// The maximum number of entries; 0 means a full page.
    pub limit: u64,
    /// Whether to return the keys in descending order.
    pub reverse: bool,
    /// Whether to leave the values empty.
    pub keys_only: bool,
    /// Whether to return only the count, without entries.
    pub count_only: bool,
    /// How fresh the read must be.
    pub consistency: Consistency,
    /// The revision to read at; 0 means the current one.
    pub revision: u64,
    /// For a `stale` read: the lowest acceptable revision.
    pub min_revision: u64,
    /// For a `stale` read: the maximum age of the node's state, in milliseconds.
    pub max_age_ms: Option<u64>,
}

impl Range {
    /// A read of `keys` at the current revision, with default options.
    #[must_use]
    pub fn of(keys: KeyRange) -> Self {
        Self {
            keys,
            limit: 0,
            reverse: false,
            keys_only: false,
            count_only: false,
            consistency: Consistency::default(),
            revision: 0,
            min_revision: 0,
            max_age_ms: None,
        }
    }

    /// The request for the next page, given the `last` key of the previous page.
    #[must_use]
    pub fn beyond(&self, last: &[u8]) -> Self {
        let keys = if self.reverse { self.keys.before(last) } else { self.keys.behind(last) };
        Self { keys, ..self.clone() }
    }
}

/// Arguments of `delete_range`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteRange {
    /// The keys that the operation covers.
    pub keys: KeyRange,
    /// Whether the reply includes the deleted entries.
    pub return_previous: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_prefix_is_the_first_key_after_all_that_have_it() {
        let end = |prefix: &'static [u8]| KeyRange::prefix(prefix).end();
        assert_eq!(end(b"a/"), Some(Bytes::from_static(b"a0")));
        assert_eq!(end(b"a\xff\xff"), Some(Bytes::from_static(b"b")));
        assert_eq!(end(b"\xff"), None);
        assert_eq!(end(b""), None);
        assert_eq!(KeyRange::between("a", "").end(), None);
    }

    #[test]
    fn before_the_first_key_of_a_range_without_a_start_there_is_nothing() {
        // An empty end would mean that there is no upper bound.
        let range = Range { reverse: true, ..Range::of(KeyRange::all()) };
        assert_eq!(range.beyond(b"a").keys, KeyRange::between("", "a"));
    }
}

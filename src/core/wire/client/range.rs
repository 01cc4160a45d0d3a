//! Operations on all keys of a range.

use bytes::{BufMut, Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use super::Consistency;

/// Keys that lie together in the order of their bytes. The log bears it as it is written here.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeyRange {
    /// Those that begin so; all of them where it is empty.
    #[serde(rename = "p")]
    Prefix(Bytes),
    /// `[start, end)`.
    #[serde(rename = "b")]
    Between {
        /// The first key that may be in it; there need not be such a key.
        start: Bytes,
        /// The first one behind it; where it is empty, the range goes to the last key.
        end: Bytes,
    },
}

impl KeyRange {
    /// All keys.
    #[must_use]
    pub fn all() -> Self {
        Self::Prefix(Bytes::new())
    }

    /// The keys that begin so.
    pub fn prefix(prefix: impl Into<Bytes>) -> Self {
        Self::Prefix(prefix.into())
    }

    /// The keys from `start` on, up to `end`, which is not in it.
    pub fn between(start: impl Into<Bytes>, end: impl Into<Bytes>) -> Self {
        Self::Between { start: start.into(), end: end.into() }
    }

    /// The first key that may be in it.
    #[must_use]
    pub fn start(&self) -> &Bytes {
        match self {
            Self::Prefix(start) | Self::Between { start, .. } => start,
        }
    }

    /// The first key behind it; `None` where it goes to the last key.
    #[must_use]
    pub fn end(&self) -> Option<Bytes> {
        match self {
            Self::Between { end, .. } => Some(end.clone()).filter(|end| !end.is_empty()),
            Self::Prefix(prefix) => {
                // What follows all that begin so: the last byte that can be raised is.
                let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
                let (head, tail) = prefix.split_at_checked(last)?;
                let raised = tail.first()?.checked_add(1)?;
                Some([head, &[raised]].concat().into())
            }
        }
    }

    /// The part of it behind a key that is in it.
    #[must_use]
    pub fn behind(&self, key: &[u8]) -> Self {
        let mut start = BytesMut::with_capacity(key.len() + 1);
        start.extend_from_slice(key);
        start.put_u8(0);
        Self::Between { start: start.freeze(), end: self.end().unwrap_or_default() }
    }

    /// The part of it before a key that is in it.
    #[must_use]
    pub fn before(&self, key: &[u8]) -> Self {
        Self::Between { start: self.start().clone(), end: Bytes::copy_from_slice(key) }
    }
}

/// A text stands for the keys that begin so.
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
    /// Which keys.
    pub keys: KeyRange,
    /// The most entries; 0 is as many as a page holds.
    pub limit: u64,
    /// The last key first.
    pub reverse: bool,
    /// Entries with empty values.
    pub keys_only: bool,
    /// No entries, only how many there are.
    pub count_only: bool,
    /// How fresh.
    pub consistency: Consistency,
    /// The revision to read at; 0 is now.
    pub revision: u64,
    /// With `stale`: not older than this revision.
    pub min_revision: u64,
    /// With `stale`: not older than this, in milliseconds.
    pub max_age_ms: Option<u64>,
}

impl Range {
    /// All that there is of these keys, as of now.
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

    /// The same for what lies beyond the last entry of a page.
    #[must_use]
    pub fn beyond(&self, last: &[u8]) -> Self {
        let keys = if self.reverse { self.keys.before(last) } else { self.keys.behind(last) };
        Self { keys, ..self.clone() }
    }
}

/// Arguments of `delete_range`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeleteRange {
    /// Which keys.
    pub keys: KeyRange,
    /// Whether the reply bears the entries that were there before.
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
        // An empty end would be the last key.
        let range = Range { reverse: true, ..Range::of(KeyRange::all()) };
        assert_eq!(range.beyond(b"a").keys, KeyRange::between("", "a"));
    }
}

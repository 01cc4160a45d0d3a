//! A byte string that stores short keys and values inline.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;

/// An immutable byte string. Short strings are stored inline, so they need no allocation and are
/// compared without following a pointer. Copying a page of them also avoids updating reference
/// counts scattered across memory.
#[derive(Clone, Debug)]
pub(in crate::kv) enum Inline<const SHORT: usize> {
    Short(u8, [u8; SHORT]),
    /// One allocation. [`Bytes`] is twice as wide, and allocates again when it is first shared.
    Long(Arc<[u8]>),
}

/// A key. It takes 40 bytes, of which two hold the tag and the length. A UUID fits inline.
pub(in crate::kv) type SmallBytes = Inline<38>;

impl<const SHORT: usize> Inline<SHORT> {
    /// Copies `bytes`.
    pub(in crate::kv) fn copied(bytes: &[u8]) -> Self {
        Self::short(bytes).unwrap_or_else(|| Self::Long(bytes.into()))
    }

    /// Copies `head` followed by `tail`.
    pub(in crate::kv) fn joined(head: &[u8], tail: &[u8]) -> Self {
        let mut all: Arc<[u8]> = std::iter::repeat_n(0, head.len() + tail.len()).collect();
        let (start, end) = Arc::make_mut(&mut all).split_at_mut(head.len());
        start.copy_from_slice(head);
        end.copy_from_slice(tail);
        Self::short(&all).unwrap_or(Self::Long(all))
    }

    fn short(bytes: &[u8]) -> Option<Self> {
        let mut short = [0; SHORT];
        short.get_mut(..bytes.len())?.copy_from_slice(bytes);
        Some(Self::Short(u8::try_from(bytes.len()).ok()?, short))
    }

    /// The size of its allocation, unless `other` has the same one.
    pub(in crate::kv) fn bytes_beyond(&self, other: Option<&Self>) -> usize {
        match (self, other) {
            (Self::Short(..), _) => 0,
            (Self::Long(own), Some(Self::Long(other))) if Arc::ptr_eq(own, other) => 0,
            (Self::Long(own), _) => own.len(),
        }
    }

    /// Converts to [`Bytes`]. Long strings are shared, not copied.
    pub(in crate::kv) fn bytes(&self) -> Bytes {
        match self {
            Self::Short(..) => Bytes::copy_from_slice(self),
            Self::Long(bytes) => Bytes::from_owner(Arc::clone(bytes)),
        }
    }
}

impl<const SHORT: usize> Deref for Inline<SHORT> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Short(length, short) => short.get(..usize::from(*length)).unwrap_or_default(),
            Self::Long(bytes) => bytes,
        }
    }
}

impl Borrow<[u8]> for SmallBytes {
    fn borrow(&self) -> &[u8] {
        self
    }
}

impl PartialEq for SmallBytes {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for SmallBytes {}

impl PartialOrd for SmallBytes {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for SmallBytes {
    fn cmp(&self, other: &Self) -> Ordering {
        (**self).cmp(&**other)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_of_any_length_round_trip_and_inline_space_is_fully_used() {
        assert_eq!(size_of::<SmallBytes>(), 40);
        assert_eq!(size_of::<crate::kv::Value>(), 24);
        let whole = Bytes::from((0..100).collect::<Vec<u8>>());
        for length in 0..100 {
            let part = whole.slice(..length);
            let (head, tail) = part.split_at(length / 3);
            for held in [SmallBytes::joined(head, tail), SmallBytes::copied(&part)] {
                assert_eq!((&*held, held.bytes()), (&part[..], part.clone()));
                assert_eq!(matches!(held, SmallBytes::Short(..)), length <= 38);
            }
        }
    }

    #[test]
    fn a_copy_keeps_nothing_else_alive() {
        let whole = Bytes::from(vec![7; 1_000]);
        let held = SmallBytes::copied(&whole.slice(..500));
        assert!(whole.is_unique());
        assert_eq!(held.len(), 500);
    }

    #[test]
    fn they_are_in_the_order_of_their_bytes() {
        let long = SmallBytes::copied(&[1; 40]);
        let short = SmallBytes::copied(&[2]);
        assert!(long < short && SmallBytes::copied(&[]) < long);
    }
}

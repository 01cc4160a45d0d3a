//! A byte string that stores short keys and values inline.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::ops::Deref;

use bytes::Bytes;

/// An immutable byte string. Short strings are stored inline, so they need no allocation and are
/// compared without following a pointer. Copying a page of them also avoids updating reference
/// counts scattered across memory.
#[derive(Clone, Debug)]
pub(super) enum SmallBytes {
    Short(u8, [u8; SHORT]),
    Long(Bytes),
}

/// The longest inline string. The enum takes 40 bytes anyway, and two hold the tag and the length.
const SHORT: usize = 38;

impl SmallBytes {
    /// Takes `bytes` without copying if they are long. They must not be a slice of a larger buffer,
    /// which would then stay in memory.
    pub(super) fn of(bytes: Bytes) -> Self {
        Self::short(&bytes).unwrap_or(SmallBytes::Long(bytes))
    }

    /// Copies `bytes`.
    pub(super) fn copied(bytes: &[u8]) -> Self {
        Self::short(bytes).unwrap_or_else(|| SmallBytes::Long(Bytes::copy_from_slice(bytes)))
    }

    fn short(bytes: &[u8]) -> Option<Self> {
        let mut short = [0; SHORT];
        short.get_mut(..bytes.len())?.copy_from_slice(bytes);
        Some(SmallBytes::Short(u8::try_from(bytes.len()).ok()?, short))
    }

    /// Converts to [`Bytes`]. Long strings are shared, not copied.
    pub(super) fn bytes(&self) -> Bytes {
        match self {
            SmallBytes::Short(..) => Bytes::copy_from_slice(self),
            SmallBytes::Long(bytes) => bytes.clone(),
        }
    }
}

impl Deref for SmallBytes {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            SmallBytes::Short(length, short) => {
                short.get(..usize::from(*length)).unwrap_or_default()
            }
            SmallBytes::Long(bytes) => bytes,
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
        assert_eq!(size_of::<SmallBytes>(), SHORT + 2);
        let whole = Bytes::from((0..100).collect::<Vec<u8>>());
        for length in 0..100 {
            let part = whole.slice(..length);
            for held in [SmallBytes::of(part.clone()), SmallBytes::copied(&part)] {
                assert_eq!((&*held, held.bytes()), (&part[..], part.clone()));
                assert_eq!(matches!(held, SmallBytes::Short(..)), length <= SHORT);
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

//! Sets of keys that are made of ranges.

use bytes::Bytes;

use crate::wire::client::KeyRange;

/// The keys that one role may read, and those that it may write. Neither implies the other.
#[derive(Debug, PartialEq, Eq)]
pub struct RoleKeys {
    /// The keys that may be read.
    pub readable: KeySet,
    /// The keys that may be written.
    pub writable: KeySet,
}

/// Sorted ranges that do not touch each other.
#[derive(Debug, PartialEq, Eq)]
pub struct KeySet(Vec<(Bytes, End)>);

/// The exclusive end of a range.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum End {
    Before(Bytes),
    Unbounded,
}

impl End {
    fn of(keys: &KeyRange) -> Self {
        keys.end().map_or(Self::Unbounded, Self::Before)
    }

    fn is_after(&self, key: &[u8]) -> bool {
        match self {
            Self::Before(end) => key < end,
            Self::Unbounded => true,
        }
    }
}

impl KeySet {
    /// The keys in any of these ranges.
    pub fn new(ranges: impl Iterator<Item = KeyRange>) -> Self {
        let mut ranges: Vec<_> =
            ranges.map(|keys| (keys.start().clone(), End::of(&keys))).collect();
        ranges.retain(|(start, end)| end.is_after(start));
        ranges.sort_unstable();
        let mut merged: Vec<(Bytes, End)> = Vec::new();
        for (start, end) in ranges {
            match merged.last_mut() {
                Some((_, last)) if End::Before(start.clone()) <= *last => {
                    *last = end.max(last.clone());
                }
                Some(_) | None => merged.push((start, end)),
            }
        }
        Self(merged)
    }

    pub(super) fn has(&self, key: &[u8]) -> bool {
        self.end_of_range_with(key).is_some()
    }

    fn end_of_range_with(&self, key: &[u8]) -> Option<&End> {
        let after = self.0.partition_point(|(start, _)| start <= key);
        let (_, end) = self.0.get(after.checked_sub(1)?)?;
        end.is_after(key).then_some(end)
    }
}

/// Whether the sets together contain a range without a gap. For an empty range, they must contain
/// its start key.
pub(super) fn cover<'a>(
    sets: &(impl Iterator<Item = &'a KeySet> + Clone),
    keys: &KeyRange,
) -> bool {
    let wanted = End::of(keys);
    let mut next = keys.start();
    loop {
        match sets.clone().filter_map(|set| set.end_of_range_with(next)).max() {
            None => return false,
            Some(End::Before(end)) if wanted.is_after(end) => next = end,
            Some(_) => return true,
        }
    }
}

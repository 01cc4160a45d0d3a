//! Finds the watches of a key without scanning all watches.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_protocol::wire::client::{KeyRange, Watched};

use super::interval_tree::{End, Range, Ranges};
use super::{Group, WatchId};

/// The keys that a watch covers. The bytes are copied, so that the request's buffer can be freed.
#[derive(Clone, Debug)]
pub(super) enum Keys {
    One(Bytes),
    Range(Range),
}

impl Keys {
    pub(super) fn of(watched: &Watched) -> Self {
        let copy = |bytes: &Bytes| Bytes::copy_from_slice(bytes);
        match watched {
            Watched::Key(key) => Keys::One(copy(key)),
            Watched::Prefix(prefix) => Keys::Range((copy(prefix), prefix_end(prefix))),
            Watched::Range { start, end } if end.is_empty() => {
                Keys::Range((copy(start), End::Open))
            }
            Watched::Range { start, end } => Keys::Range((copy(start), End::Before(copy(end)))),
        }
    }

    /// The lowest key that may be covered.
    pub(super) fn start(&self) -> &[u8] {
        match self {
            Keys::One(start) | Keys::Range((start, _)) => start,
        }
    }

    /// The keys as a range.
    pub(super) fn range(&self) -> Range {
        match self {
            Keys::One(key) => (key.clone(), End::Before([key, &[0][..]].concat().into())),
            Keys::Range(range) => range.clone(),
        }
    }

    /// Like [`Self::range`], in the protocol's form.
    pub(super) fn key_range(&self) -> KeyRange {
        match self.range() {
            (start, End::Before(end)) => KeyRange::between(start, end),
            (start, End::Open) => KeyRange::between(start, Bytes::new()),
        }
    }

    pub(super) fn contain(&self, key: &[u8]) -> bool {
        match self {
            Keys::One(one) => *key == **one,
            Keys::Range((start, end)) => **start <= *key && end.is_after(key),
        }
    }
}

/// The exclusive end of the keys that start with `prefix`. It is found by dropping trailing `0xff`
/// bytes and incrementing the last remaining byte.
pub(super) fn prefix_end(prefix: &[u8]) -> End {
    let mut end = prefix.to_vec();
    while let Some(last) = end.pop() {
        if let Some(higher) = last.checked_add(1) {
            end.push(higher);
            return End::Before(end.into());
        }
    }
    End::Open
}

/// Watches, indexed by their keys.
#[derive(Debug, Default)]
pub(super) struct Index {
    keys: BTreeMap<Bytes, Group>,
    ranges: Ranges,
    len: usize,
}

impl Index {
    pub(super) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn insert(&mut self, keys: &Keys, name: WatchId) {
        self.len += 1;
        match keys {
            Keys::One(key) => drop(self.keys.entry(key.clone()).or_default().insert(name)),
            Keys::Range(range) => self.ranges.insert(range, name),
        }
    }

    /// Removes a watch, which must be in the index.
    pub(super) fn remove(&mut self, keys: &Keys, name: WatchId) {
        self.len -= 1;
        match keys {
            Keys::Range(range) => self.ranges.remove(range, name),
            Keys::One(key) => {
                let Some(names) = self.keys.get_mut(key) else { return };
                names.remove(&name);
                if names.is_empty() {
                    self.keys.remove(key);
                }
            }
        }
    }

    /// Calls `found` once for each group of watches that covers `key`.
    pub(super) fn watching<'a>(&'a self, key: &[u8], mut found: impl FnMut(&'a Group)) {
        self.keys.get(key).into_iter().for_each(&mut found);
        self.ranges.containing(key, &mut found);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_range_ends_after_the_last_key_with_that_prefix() {
        for (prefix, end) in [(&b"a"[..], &b"b"[..]), (b"a\xff", b"b"), (b"a/", b"a0")] {
            assert_eq!(prefix_end(prefix), End::Before(Bytes::copy_from_slice(end)));
        }
        for prefix in [&b""[..], b"\xff", b"\xff\xff"] {
            assert_eq!(prefix_end(prefix), End::Open);
        }
    }
}

//! A summary of the removals that the history has evicted. Each existing key records its own last
//! write. Together, these let a node determine whether a range of keys has changed.
//!
//! The summary lists ranges of keys, each with the newest revision at which a key in it was removed.
//! When there are too many, the neighbours with the longest common prefixes are merged. It may then
//! report a removal where there was none, but it never misses one.

use std::ops::Bound;

use bytes::Bytes;
use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use super::History;
use crate::kv::key_map::common_prefix;
use crate::kv::repack::mover::Mover;
use crate::kv::repack::trees;

/// The most ranges in a summary. The ranges are stored in each checkpoint's header.
const MOST_RANGES: usize = 2_048;
/// Longer keys are cut to this length, which keeps their order.
const KEY_BYTES: usize = 128;

/// The evicted removals. They may differ between replicas that were loaded at different times.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(in crate::kv) struct Forgotten {
    /// Removals up to this revision are not listed.
    after: u64,
    /// The last key and the newest revision of each range, by its first key. None overlap.
    ranges: OrdMap<Bytes, (Bytes, u64)>,
    /// The sum of `after` and the hashes of the ranges. It is not stored.
    hash: u64,
}

#[derive(Serialize, Deserialize)]
struct Stored(u64, Vec<(Bytes, (Bytes, u64))>);

impl From<Stored> for Forgotten {
    fn from(Stored(after, ranges): Stored) -> Self {
        let loaded = Self { after, ranges: ranges.into_iter().collect(), hash: 0 };
        Self { hash: loaded.rehashed(), ..loaded }
    }
}

impl From<Forgotten> for Stored {
    fn from(Forgotten { after, ranges, .. }: Forgotten) -> Self {
        Self(after, ranges.into_iter().collect())
    }
}

impl Forgotten {
    /// A summary that begins after `revision`.
    pub(super) fn after(revision: u64) -> Self {
        Self { after: revision, ranges: OrdMap::new(), hash: revision }
    }

    fn rehashed(&self) -> u64 {
        let ranges = self.ranges.iter();
        let hashes = ranges.map(|(first, (last, revision))| hash_of(first, last, *revision));
        hashes.fold(self.after, u64::wrapping_add)
    }

    pub(super) fn is_intact(&self) -> bool {
        self.hash == self.rehashed()
    }

    /// Records the removal of a key. Revisions must not decrease from one call to the next.
    pub(super) fn add(&mut self, key: &[u8], revision: u64) {
        if revision <= self.after {
            return;
        }
        let key = cut(key);
        match self.ranges.get_prev_mut(key) {
            Some((_, (last, newest))) if *key <= **last => {
                self.hash = self.hash.wrapping_sub(*newest).wrapping_add(revision);
                *newest = revision;
            }
            Some(_) | None => {
                self.hash = self.hash.wrapping_add(hash_of(key, key, revision));
                let key = Bytes::copy_from_slice(key);
                self.ranges.insert(key.clone(), (key, revision));
            }
        }
        if self.ranges.len() > MOST_RANGES {
            // Any difference is carried over, so that earlier damage still shows.
            let difference = self.hash.wrapping_sub(self.rehashed());
            self.halve();
            self.hash = self.rehashed().wrapping_add(difference);
        }
    }

    fn halve(&mut self) {
        let ranges: Vec<_> = std::mem::take(&mut self.ranges).into_iter().collect();
        let pairs = ranges.iter().zip(ranges.iter().skip(1));
        let shared = pairs.map(|((_, (last, _)), (first, _))| common_prefix(last, first));
        let mut gaps: Vec<(usize, usize)> = shared.zip(1..).collect();
        gaps.sort_unstable();
        let mut starts: Vec<usize> = gaps.iter().take(MOST_RANGES / 2).map(|(_, at)| *at).collect();
        starts.extend([0, ranges.len()]);
        starts.sort_unstable();
        for (start, end) in starts.iter().zip(starts.iter().skip(1)) {
            let merged = ranges.get(*start..*end).unwrap_or_default();
            let newest = merged.iter().map(|(_, (_, revision))| *revision).max().unwrap_or(0);
            if let Some(((first, _), (_, (last, _)))) = merged.first().zip(merged.last()) {
                self.ranges.insert(first.clone(), (last.clone(), newest));
            }
        }
    }

    /// Returns a revision after which the summary has no removal in `[start, end)`.
    fn newest(&self, start: &[u8], end: Option<&[u8]>) -> u64 {
        self.overlapping(start, end).map(|(_, (_, revision))| *revision).fold(self.after, u64::max)
    }

    /// The keys of `[start, end)` whose last removal was at `revision`. `None` if the summary does
    /// not know them exactly.
    fn removed_at(&self, start: &[u8], end: Option<&[u8]>, revision: u64) -> Option<Vec<Bytes>> {
        if revision <= self.after || !self.is_intact() {
            return None;
        }
        let recent = self.overlapping(start, end).filter(|(_, (_, newest))| *newest >= revision);
        recent
            .map(|(first, (last, newest))| {
                let is_one_key = first == last && first.len() < KEY_BYTES;
                (is_one_key && *newest == revision).then(|| first.clone())
            })
            .collect()
    }

    /// The ranges that may have a key of `[start, end)`.
    fn overlapping<'a>(
        &'a self,
        start: &'a [u8],
        end: Option<&'a [u8]>,
    ) -> impl Iterator<Item = (&'a Bytes, &'a (Bytes, u64))> {
        let start = cut(start);
        let before = self.ranges.get_prev(start).filter(|(_, (last, _))| *start <= **last);
        let later = self.ranges.range::<_, [u8]>((Bound::Excluded(start), Bound::Unbounded));
        // A shortened key never sorts after the original key.
        let is_within = move |(first, _): &(&Bytes, _)| end.is_none_or(|end| ***first < *end);
        before.into_iter().chain(later.take_while(is_within))
    }
}

impl History {
    /// See [`trees`].
    pub(in crate::kv) fn rebuild_forgotten(
        &mut self,
        end: &mut Option<Bytes>,
        mover: &mut Mover,
    ) -> bool {
        trees::rebuild_map(&mut self.forgotten.ranges, end, mover, |first, (last, revision)| {
            (Bytes::copy_from_slice(first), (Bytes::copy_from_slice(last), *revision))
        })
    }

    /// Returns a revision after which no key of `[start, end)` was removed, looking only up to `to`.
    pub(in crate::kv) fn newest_removal(&self, start: &[u8], end: Option<&[u8]>, to: u64) -> u64 {
        // The oldest retained chunk may begin within a revision that is no longer complete.
        let retained = self.removals(start, end, false).map(|(_, revision)| revision);
        let incomplete = retained.filter(|revision| *revision <= to);
        incomplete.fold(self.forgotten.newest(start, end), u64::max)
    }

    /// The keys of `[start, end)` that were removed at `revision`, if they are known exactly. No key
    /// may have been removed between it and the oldest retained revision.
    pub(in crate::kv) fn removed_at(
        &self,
        start: &[u8],
        end: Option<&[u8]>,
        revision: u64,
    ) -> Option<Vec<Bytes>> {
        let mut keys = self.forgotten.removed_at(start, end, revision)?;
        let retained = self.removals(start, end, false).filter(|(_, at)| *at == revision);
        keys.extend(retained.map(|(key, _)| key.bytes()));
        Some(keys)
    }

    /// The revision after which recording began. Earlier revisions may belong to the store before a
    /// restore.
    pub(in crate::kv) fn begun_after_revision(&self) -> u64 {
        self.begun_after
    }
}

fn hash_of(first: &[u8], last: &[u8], revision: u64) -> u64 {
    xxh3_64_with_seed(last, xxh3_64(first)).wrapping_add(revision)
}

fn cut(key: &[u8]) -> &[u8] {
    key.get(..KEY_BYTES).unwrap_or(key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::random::Random;

    #[test]
    fn no_removal_is_missed_however_many_there_are() {
        let mut random = Random::new(50);
        let mut forgotten = Forgotten::default();
        let key = |random: &mut Random| {
            let padding = usize::try_from(random.below(3)).unwrap() * 63;
            format!("{}/{}{}", random.below(40), "x".repeat(padding), random.below(9_000))
        };
        let removed: Vec<(String, u64)> = (1..20_000).map(|at| (key(&mut random), at)).collect();
        removed.iter().for_each(|(key, revision)| forgotten.add(key.as_bytes(), *revision));
        assert!(forgotten.ranges.len() <= MOST_RANGES);
        assert!(
            forgotten.is_intact() && Forgotten::from(Stored::from(forgotten.clone())).is_intact()
        );
        let mut damaged = forgotten.clone();
        damaged.ranges.get_prev_mut(&b"z"[..]).unwrap().1.1 ^= 1;
        (0..MOST_RANGES).for_each(|number| damaged.add(format!("z{number}").as_bytes(), 20_000));
        assert!(!damaged.is_intact());
        for (key, revision) in removed {
            let next = format!("{key}\0");
            assert!(forgotten.newest(key.as_bytes(), Some(next.as_bytes())) >= revision, "{key}");
        }
    }

    #[test]
    fn a_merged_or_shortened_key_is_never_reported_as_removed() {
        let mut forgotten = Forgotten::default();
        forgotten.add(b"a", 5);
        forgotten.add(&[b'b'; KEY_BYTES + 1], 5);
        assert_eq!(forgotten.removed_at(b"a", Some(b"b"), 5), Some(vec!["a".into()]));
        assert_eq!(forgotten.removed_at(b"a", Some(b"b"), 4), None);
        assert_eq!(forgotten.removed_at(b"b", Some(b"c"), 5), None);
        (0..MOST_RANGES).for_each(|number| forgotten.add(format!("c{number}").as_bytes(), 6));
        assert_eq!(forgotten.removed_at(b"c", None, 6), None);
    }

    #[test]
    fn many_removals_under_some_prefixes_leave_those_between_them_quiet() {
        let mut random = Random::new(50);
        let mut forgotten = Forgotten::default();
        for revision in 1..100_000 {
            let key = format!("/pods/n{}/{:x}", 2 * random.below(5), random.below(u64::MAX));
            forgotten.add(key.as_bytes(), revision);
        }
        assert_eq!(forgotten.newest(b"/pods/n3/", Some(b"/pods/n30")), 0);
        assert_eq!(forgotten.newest(b"/config", Some(b"/config\0")), 0);
        assert!(forgotten.newest(b"/pods/n4/", Some(b"/pods/n40")) > 99_000);
    }
}

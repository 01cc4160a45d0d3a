//! Remembers a bounded number of results, by the hashes of their JWTs. Reading never waits.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use quorate_protocol::wire::client::TokenHash;
use quorate_sync::Published;

/// The entries of one bucket. An insertion copies that many pointers.
const BUCKET: usize = 40;

/// A hash chooses its bucket. A full bucket drops the entry that was used least recently.
#[derive(Debug)]
pub(super) struct Cache<T> {
    buckets: Vec<Published<Vec<Arc<Entry<T>>>>>,
    /// The number of insertions, which serves as the time.
    clock: AtomicU64,
}

#[derive(Debug)]
struct Entry<T> {
    hash: TokenHash,
    value: T,
    used_at: AtomicU64,
}

impl<T: Clone> Cache<T> {
    /// A cache of at most `most` entries, which must be enough for one bucket.
    pub(super) fn new(most: usize) -> Self {
        let buckets = (0..most / BUCKET).map(|_| Published::new(Vec::new())).collect();
        Self { buckets, clock: AtomicU64::new(0) }
    }

    pub(super) fn get(&self, hash: &TokenHash) -> Option<T> {
        let entries = self.bucket(hash).get();
        let entry = entries.iter().find(|entry| entry.hash == *hash)?;
        entry.used_at.store(self.clock.load(Relaxed), Relaxed);
        Some(entry.value.clone())
    }

    pub(super) fn insert(&self, hash: TokenHash, value: T) {
        let used_at = AtomicU64::new(self.clock.fetch_add(1, Relaxed));
        let new = Arc::new(Entry { hash, value, used_at });
        self.bucket(&hash).update(|entries| {
            entries.retain(|entry| entry.hash != hash);
            let oldest = (0..entries.len()).min_by_key(|at| entries[*at].used_at.load(Relaxed));
            if let Some(oldest) = oldest.filter(|_| entries.len() >= BUCKET) {
                entries.swap_remove(oldest);
            }
            entries.push(Arc::clone(&new));
        });
    }

    fn bucket(&self, hash: &TokenHash) -> &Published<Vec<Arc<Entry<T>>>> {
        &self.buckets[usize::from(u16::from_le_bytes([hash[0], hash[1]])) % self.buckets.len()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_is_bounded_and_keeps_what_is_in_use() {
        let cache = Cache::new(2 * BUCKET);
        for number in 0..=255 {
            cache.insert([number; 32], number);
            assert_eq!(cache.get(&[0; 32]), Some(0));
        }
        let kept = (0..=255).filter(|number| cache.get(&[*number; 32]).is_some());
        assert_eq!(kept.count(), 2 * BUCKET);
        cache.insert([255; 32], 7);
        assert_eq!([cache.get(&[1; 32]), cache.get(&[255; 32])], [None, Some(7)]);
    }
}

//! State hashes that can be compared between nodes under load.
//!
//! Busy nodes are never scraped at the same index. So each keeps its hash at the latest multiple
//! of several strides. At any write rate, one of those stays the same for several scrapes.

use std::collections::BTreeMap;

use quorate_core::types::Index;

/// The smallest stride above 1. Applying pauses at its multiples to record the hash.
pub(crate) const HASH_STRIDE: u64 = 1 << 10;

const STRIDES: [u64; 6] = [1, HASH_STRIDE, 1 << 14, 1 << 18, 1 << 22, 1 << 26];

/// Prometheus stores floats, which hold these bits exactly.
const EXACT_BITS: u64 = (1 << 52) - 1;

/// The latest index and hash for each stride.
#[derive(Debug, Default)]
pub(super) struct Hashes(pub(super) BTreeMap<u64, (Index, u64)>);

impl Hashes {
    /// The index is mixed in, so that more distinct hashes than indexes means different states.
    pub(super) fn record(&mut self, index: Index, hash: u64) {
        for stride in STRIDES.into_iter().filter(|stride| index.0.is_multiple_of(*stride)) {
            self.0.insert(stride, (index, (hash ^ index.0) & EXACT_BITS));
        }
    }
}

//! Counts how much of each region of memory is in use. Safe Rust cannot ask an allocator for that, so
//! this works from the addresses and sizes of the blocks.

use std::collections::BTreeMap;
use std::sync::Arc;

/// The largest block of each kind, and the size of its region. These are mimalloc's small and medium
/// pages. jemalloc's are smaller. Both give a larger block pages of its own.
const KINDS: [(usize, usize); 2] = [(10 << 10, 64 << 10), (80 << 10, 512 << 10)];

/// A region is dense from this many sixteenths on. A full page may use only fourteen.
const DENSE_SIXTEENTHS: usize = 13;

/// A region is divided into this many places. No two blocks begin in the same one.
const PLACES: usize = 2_048;

/// One allocation.
#[derive(Clone, Copy, Debug)]
pub(in crate::kv) struct Block {
    address: usize,
    pub(super) bytes: usize,
}

impl Block {
    pub(super) fn of<T: ?Sized>(shared: &Arc<T>) -> Self {
        let counts = 2 * size_of::<usize>();
        Self::at(Arc::as_ptr(shared).addr(), size_of_val(&**shared) + counts)
    }

    /// Rounds the size up as the allocators do: they have four sizes between powers of two.
    fn at(address: usize, bytes: usize) -> Self {
        Self { address, bytes: bytes.next_multiple_of((bytes.next_power_of_two() / 8).max(16)) }
    }

    /// The size and the number of its region, unless it has pages of its own.
    fn region(self) -> Option<(usize, usize)> {
        let (_, size) = KINDS.into_iter().find(|(largest, _)| self.bytes <= *largest)?;
        Some((size, self.address / size))
    }
}

/// The regions that have counted blocks.
#[derive(Default)]
pub(super) struct Regions(BTreeMap<(usize, usize), Region>);

#[derive(Default)]
struct Region {
    used_bytes: usize,
    /// A bit for each place where a counted block begins, so that a shared block counts once.
    starts: [u64; PLACES / 64],
}

impl Regions {
    /// Records whether a block is in use.
    pub(super) fn set(&mut self, block: Block, is_used: bool) {
        let Some((size, number)) = block.region() else { return };
        let Region { used_bytes, starts } = self.0.entry((size, number)).or_default();
        let place = block.address % size / (size / PLACES);
        let bit = 1 << (place % 64);
        if let Some(word) = starts.get_mut(place / 64).filter(|it| (**it & bit != 0) != is_used) {
            *word ^= bit;
            *used_bytes = match is_used {
                true => *used_bytes + block.bytes,
                false => used_bytes.saturating_sub(block.bytes),
            };
        }
    }

    /// Whether the block should move. A region without a count is newer than the counts.
    pub(super) fn is_sparse(&self, block: Block) -> bool {
        let found = block.region().and_then(|region| self.0.get_key_value(&region));
        found.is_some_and(|((size, _), region)| region.used_bytes < size / 16 * DENSE_SIXTEENTHS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_region_is_sparse_until_different_blocks_nearly_fill_it() {
        for (bytes, rounded, dense) in [(39, 48, 1_110), (1_800, 2_048, 26), (30_000, 32_768, 13)] {
            let block = |number: usize| Block::at((1 << 20) + number * rounded, bytes);
            let mut regions = Regions::default();
            (1..dense).chain(1..dense).for_each(|number| regions.set(block(number), true));
            assert!(regions.is_sparse(block(1)));
            regions.set(block(0), true);
            assert!(!regions.is_sparse(block(1)));
            regions.set(block(0), false);
            assert!(regions.is_sparse(block(1)));
        }
    }

    #[test]
    fn a_block_with_pages_of_its_own_stays() {
        let mut regions = Regions::default();
        regions.set(Block::at(0, 100_000), true);
        assert!(!regions.is_sparse(Block::at(0, 100_000)));
    }
}

//! Flips a bit as faulty memory would, for tests and the simulator. Every bit of the visited data is
//! equally likely. Pointers, lengths and padding are out of its reach.

use quorate_protocol::types::LeaseId;

use super::item::Item;

/// Walks over data, and flips the bit at one position.
pub(super) struct BitFlip {
    target: u64,
    passed: u64,
}

impl BitFlip {
    /// Flips one of the bits that `visit` passes. `bit` wraps around. Returns whether there is any.
    pub(super) fn among(bit: u64, mut visit: impl FnMut(&mut Self)) -> bool {
        let mut counter = Self { target: u64::MAX, passed: 0 };
        visit(&mut counter);
        let Some(target) = bit.checked_rem(counter.passed) else { return false };
        visit(&mut Self { target, passed: 0 });
        true
    }

    /// Passes this many bits, and returns which of them flips.
    pub(super) fn pass(&mut self, bits: u64) -> Option<u64> {
        let bit = self.target.checked_sub(self.passed).filter(|bit| *bit < bits);
        self.passed += bits;
        bit
    }

    pub(super) fn number(&mut self, number: &mut u64) {
        *number ^= self.pass(64).map_or(0, |bit| 1 << bit);
    }

    pub(super) fn lease(&mut self, lease: &mut Option<LeaseId>) {
        let mut number = LeaseId::or_zero(*lease);
        self.number(&mut number);
        *lease = LeaseId::new(number);
    }

    /// The damaged bytes, if the bit is among them.
    pub(super) fn bytes(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let bit = self.pass(bytes.len() as u64 * 8)?;
        let mut bytes = bytes.to_vec();
        *bytes.get_mut(usize::try_from(bit / 8).ok()?)? ^= 1 << (bit % 8);
        Some(bytes)
    }

    /// `owns_value` is false if a large value is shared with another item.
    pub(super) fn item(&mut self, item: &mut Item, owns_value: bool) {
        let Item { value, create_revision, mod_revision, version, lease, hash } = item;
        for number in [create_revision, mod_revision, version] {
            self.number(number);
        }
        self.lease(lease);
        self.number(hash);
        let own = value.in_memory().filter(|_| owns_value || value.as_small().is_some());
        if let Some(bytes) = own.and_then(|bytes| self.bytes(&bytes)) {
            *value = value.with_damage(&bytes);
        }
    }
}

//! 128-bit fingerprints. In a search of 10^8 states the probability of a collision is about 10^-23,
//! which is less than that of a hardware error.

use std::hash::{Hash, Hasher};

use xxhash_rust::xxh3::xxh3_128;

/// A fingerprint.
pub(super) type Print = u128;

/// The fingerprint of whatever `write` hashes.
pub(super) fn print_of(write: impl FnOnce(&mut Written)) -> Print {
    let mut written = Written(Vec::with_capacity(512));
    write(&mut written);
    xxh3_128(&written.0)
}

/// The fingerprint of one value.
pub(super) fn print(value: &impl Hash) -> Print {
    print_of(|into| value.hash(into))
}

/// The fingerprint of a sequence of fingerprints.
pub(super) fn print_all(prints: impl IntoIterator<Item = Print>) -> Print {
    let mut bytes = Vec::with_capacity(512);
    for print in prints {
        bytes.extend_from_slice(&print.to_le_bytes());
    }
    xxh3_128(&bytes)
}

/// A hasher that collects its input, so that it can be hashed in one call.
pub(super) struct Written(Vec<u8>);

impl Hasher for Written {
    fn finish(&self) -> u64 {
        xxhash_rust::xxh3::xxh3_64(&self.0)
    }

    fn write(&mut self, bytes: &[u8]) {
        self.0.extend_from_slice(bytes);
    }
}

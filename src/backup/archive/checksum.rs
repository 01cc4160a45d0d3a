//! The checksum of a file's stored bytes, which can be compared without its private key.

use std::io::{self, Write};

use xxhash_rust::xxh3::Xxh3;

/// A writer that computes the checksum of what passes through it.
pub(super) struct Checksummed<W> {
    pub(super) to: W,
    hash: Xxh3,
}

impl<W> Checksummed<W> {
    pub(super) fn new(to: W) -> Self {
        Self { to, hash: Xxh3::new() }
    }

    pub(super) fn sum(&self) -> u32 {
        u32::try_from(self.hash.digest() >> 32).unwrap_or(0)
    }
}

impl<W: Write> Write for Checksummed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.to.write(bytes)?;
        self.hash.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}

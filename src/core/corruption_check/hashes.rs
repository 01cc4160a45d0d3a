//! A node's recent state hashes, and the report in which it sends some of them to a peer.
//!
//! Busy nodes are never at the same index, so they prefer *round* indexes: multiples of a high power
//! of two. The roundest index of any period is the same on all nodes, at any rate of writes.

use std::sync::atomic::{AtomicU64, Ordering};

use quorate_protocol::types::Index;

/// How many degrees of roundness are kept apart, and how many hashes are kept of each.
const DEGREES: u32 = 24;
const KEPT: u64 = 16;
/// How many hashes of round indexes a report has. A ping has room for only 125 bytes (RFC 6455 §5.5).
const REPORTED: u64 = 8;
/// The widest distance between the recorded indexes of one batch.
pub const WIDEST_STRIDE: u64 = 1 << 10;

/// The lower half of a state's hash. It is never 0.
pub(super) type Hash = u32;

/// While a batch of this many entries is applied, the hash is recorded at the multiples of this.
#[must_use]
pub fn stride(entries: usize) -> u64 {
    1 << (entries as u64).clamp(2, WIDEST_STRIDE).ilog2()
}

/// The rounder an index is, the longer its hash is kept. Each slot holds a hash together with the
/// index that it belongs to, so a reader never sees one without the other.
#[derive(Debug)]
pub(super) struct Hashes {
    slots: Vec<AtomicU64>,
    latest: AtomicU64,
}

impl Default for Hashes {
    fn default() -> Self {
        let slots = (0..u64::from(DEGREES) * KEPT).map(|_| AtomicU64::new(0)).collect();
        Self { slots, latest: AtomicU64::new(0) }
    }
}

impl Hashes {
    pub(super) fn record(&self, index: Index, hash: u64) {
        if let Some((slot, tag)) = self.slot(index) {
            slot.store((u64::from(tag) << 32) + u64::from(low(hash).max(1)), Ordering::Release);
            self.latest.store(index.0, Ordering::Release);
        }
    }

    pub(super) fn get(&self, index: Index) -> Option<Hash> {
        let (slot, tag) = self.slot(index)?;
        let found = slot.load(Ordering::Acquire);
        (found >> 32 == u64::from(tag)).then_some(low(found))
    }

    pub(super) fn latest(&self) -> Index {
        Index(self.latest.load(Ordering::Acquire))
    }

    pub(super) fn clear(&self) {
        self.slots.iter().for_each(|slot| slot.store(0, Ordering::Release));
    }

    fn slot(&self, index: Index) -> Option<(&AtomicU64, u32)> {
        let degree = index.0.trailing_zeros().min(DEGREES - 1);
        let tag = Some(low(index.0 >> degree)).filter(|tag| *tag != 0)?;
        let place = u64::from(degree) * KEPT + u64::from(tag) / 2 % KEPT;
        Some((self.slots.get(usize::try_from(place).ok()?)?, tag))
    }
}

#[expect(clippy::cast_possible_truncation, reason = "that is its purpose")]
pub(super) fn low(number: u64) -> u32 {
    number as u32
}

/// What a node says about its state. Later versions may add bytes at its end.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Report {
    /// A hash of the node's version.
    pub(super) version: u32,
    pub(super) is_quarantined: bool,
    /// The index of the last snapshot that the node has installed.
    pub(super) copied_at: Index,
    pub(super) latest: Index,
    /// The round indexes are the multiples of two to this power.
    degree: u8,
    /// One for each of [`Self::indexes`]; 0 if the node has none.
    hashes: Vec<Hash>,
}

impl Report {
    /// Covers the entries that were applied after the index of the previous report.
    pub(super) fn of(own: &Hashes, after: Index) -> Self {
        let latest = own.latest();
        let stride = latest.0.saturating_sub(after.0).div_ceil(REPORTED).next_power_of_two();
        let degree = u8::try_from(stride.ilog2()).unwrap_or_default();
        let report = Self { latest, degree, ..Self::default() };
        let hashes = report.indexes().map(|index| own.get(index).unwrap_or(0)).collect();
        Self { hashes, ..report }
    }

    fn indexes(&self) -> impl Iterator<Item = Index> {
        let round = (0..=self.latest.0 >> self.degree).rev().zip(0..REPORTED);
        [self.latest].into_iter().chain(round.map(|(number, _)| Index(number << self.degree)))
    }

    pub(super) fn hashes(&self) -> impl Iterator<Item = (Index, Hash)> {
        self.indexes().zip(self.hashes.iter().copied()).filter(|(_, hash)| *hash != 0)
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = self.version.to_be_bytes().to_vec();
        bytes.extend([u8::from(self.is_quarantined), self.degree]);
        bytes.extend(self.copied_at.0.to_be_bytes());
        bytes.extend(self.latest.0.to_be_bytes());
        bytes.extend(self.hashes.iter().flat_map(|hash| hash.to_be_bytes()));
        // Unlike Raft's messages, a ping has no checksum of its own.
        [&checksum(&bytes)[..], &bytes].concat()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let (_, rest) = bytes.split_first_chunk().filter(|(sum, rest)| **sum == checksum(rest))?;
        let (version, rest) = rest.split_first_chunk()?;
        let (&[is_quarantined, degree], rest) = rest.split_first_chunk()?;
        let (copied_at, rest) = rest.split_first_chunk()?;
        let (latest, rest) = rest.split_first_chunk()?;
        (u32::from(degree) < u64::BITS).then(|| Self {
            version: u32::from_be_bytes(*version),
            is_quarantined: is_quarantined != 0,
            copied_at: Index(u64::from_be_bytes(*copied_at)),
            latest: Index(u64::from_be_bytes(*latest)),
            degree,
            hashes: rest.as_chunks().0.iter().map(|hash| u32::from_be_bytes(*hash)).collect(),
        })
    }
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    low(xxhash_rust::xxh3::xxh3_64(bytes)).to_be_bytes()
}

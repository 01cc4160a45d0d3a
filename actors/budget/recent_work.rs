//! Charges a connection's next writes for the work that its last ones really took. An estimate sees only
//! the state of the moment, and a single write gets none.

use std::sync::atomic::{AtomicU64, Ordering};

use super::LONG_WRITE_BYTES;

/// A write with less work than this takes no turn.
const FREE_BYTES: u64 = 64 << 10;

/// Each cheaper answer lowers the charge by one part in this many. So a client cannot hide its
/// expensive writes among a few cheap ones.
const DECAY_SHARE: u64 = 8;

/// The work of a connection's recent writes, in bytes touched.
#[derive(Debug, Default)]
pub(crate) struct RecentWork(AtomicU64);

impl RecentWork {
    /// Notes the work of an answered request.
    pub(crate) fn note(&self, work: u64) {
        let last = self.0.load(Ordering::Relaxed);
        let work = work.min(LONG_WRITE_BYTES as u64);
        self.0.store(work.max(last - last / DECAY_SHARE), Ordering::Relaxed);
    }

    /// The charge for a write with this estimate; 0 if it needs no turn.
    pub(crate) fn charge(&self, estimate: u64) -> usize {
        let work = estimate.max(self.0.load(Ordering::Relaxed));
        if work < FREE_BYTES { 0 } else { usize::try_from(work).unwrap_or(LONG_WRITE_BYTES) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_writes_pay_for_an_expensive_one_until_many_were_cheap() {
        let recent = RecentWork::default();
        assert_eq!([0, 1_000, 1 << 20].map(|it| recent.charge(it)), [0, 0, 1 << 20]);
        recent.note(8 << 20);
        assert_eq!(recent.charge(0), 8 << 20);
        recent.note(0);
        assert_eq!(recent.charge(0), 7 << 20);
        (0..40).for_each(|_| recent.note(0));
        assert_eq!(recent.charge(0), 0);
        recent.note(u64::MAX);
        assert_eq!(recent.charge(0), LONG_WRITE_BYTES);
    }
}

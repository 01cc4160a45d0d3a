//! An amount that nobody waits for. It has no lock, because the state's thread may be the last to
//! drop the events that hold a share.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

/// An amount, and how much of it is held.
#[derive(Debug)]
pub(super) struct Shares {
    total: usize,
    held: Arc<AtomicUsize>,
}

/// A part of an amount, which is held until this value is dropped.
#[derive(Debug)]
pub struct Share {
    amount: usize,
    held: Arc<AtomicUsize>,
}

impl Shares {
    pub(super) fn of(total: usize) -> Self {
        Self { total, held: Arc::default() }
    }

    /// Grants up to half of the total, if at least half of `amount` is free.
    pub(super) fn take(&self, amount: usize) -> Option<Share> {
        let fits = |held| amount <= self.total.div_ceil(2) && held + amount / 2 <= self.total;
        self.held.try_update(Relaxed, Relaxed, |held| fits(held).then(|| held + amount)).ok()?;
        Some(Share { amount, held: Arc::clone(&self.held) })
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.held.fetch_sub(self.amount, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_are_bounded_and_return_without_a_lock() {
        quorate_sync::forbid_locks();
        let shares = Shares::of(100);
        assert!(shares.take(51).is_none());
        let held: Vec<Share> = (0..5).filter_map(|_| shares.take(50)).collect();
        assert_eq!(held.len(), 2);
        drop(held);
        assert!(shares.take(50).is_some());
    }
}

//! Limits the work of a read by counting steps, so that no clock is needed.

use std::cell::Cell;

/// The steps that a read may still take. A step visits one key or one change.
#[derive(Debug)]
pub(super) struct Allowance(Cell<u64>);

impl Allowance {
    pub(super) fn of(steps: u64) -> Self {
        Self(Cell::new(steps))
    }

    pub(super) fn unlimited() -> Self {
        Self::of(u64::MAX)
    }

    pub(super) fn spend(&self, steps: u64) {
        self.0.set(self.0.get().saturating_sub(steps));
    }

    /// Spends a step on each item, and ends early when none is left.
    pub(super) fn limit<I: Iterator>(&self, items: I) -> impl Iterator<Item = I::Item> {
        items.take_while(|_| {
            self.spend(1);
            !self.is_spent()
        })
    }

    pub(super) fn left(&self) -> u64 {
        self.0.get()
    }

    /// Whether no step is left. What was read may then be incomplete, and must be discarded.
    pub(super) fn is_spent(&self) -> bool {
        self.0.get() == 0
    }
}

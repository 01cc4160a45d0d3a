//! Decides when new calls wait for more, so that they share a batch.
//!
//! etcd's clients send each request on its own. A node that keeps up with them would replicate and
//! sync every few requests, which costs far more than the requests do.

use std::time::Duration;

/// How long a call waits for others if no answer arrives first.
pub const LONGEST_WAIT: Duration = Duration::from_millis(1);
/// With fewer calls in flight, the node has time to spare and no call waits.
const BUSY: usize = 8;

/// Counts the unanswered calls.
#[derive(Debug, Default)]
pub struct Batching {
    /// The calls that arrived since the last drain.
    new: usize,
    in_flight: usize,
}

impl Batching {
    /// Counts new calls.
    pub fn arrived(&mut self, calls: usize) {
        self.new += calls;
    }

    /// The new calls have been sent, and this many were answered since the last drain.
    pub fn drained(&mut self, finished: usize) {
        self.in_flight += std::mem::take(&mut self.new);
        self.in_flight -= finished;
    }

    /// Whether all calls are answered.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.new + self.in_flight == 0
    }

    /// Whether the new calls should wait for more. Once they are as many as the calls in flight,
    /// they are sent at once, to keep the disks busy.
    #[must_use]
    pub fn should_wait(&self) -> bool {
        self.in_flight >= BUSY && self.new < self.in_flight
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calls_wait_only_while_many_more_are_in_flight() {
        let mut batching = Batching::default();
        batching.arrived(BUSY);
        assert!(!batching.should_wait());
        batching.drained(0);
        batching.arrived(1);
        assert!(batching.should_wait());
        batching.arrived(BUSY - 1);
        assert!(!batching.should_wait(), "the batch is full");
        batching.drained(BUSY + 1);
        batching.arrived(1);
        assert!(!batching.should_wait(), "the node has time to spare");
    }
}

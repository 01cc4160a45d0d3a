//! Measures outages: periods in which a client wants to write and no write is acknowledged.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A shorter wait is ordinary latency.
const SHORTEST: Duration = Duration::from_millis(100);

/// The current, last and longest outage.
#[derive(Default)]
pub(super) struct Outages {
    /// Since when each client has been trying to write.
    waiting: BTreeMap<u64, Instant>,
    last: Option<Duration>,
    longest: Option<Duration>,
    /// The longest since the last call of `take_cost`.
    cost: Option<Duration>,
}

impl Outages {
    /// A client tries to write. After a failed write, its wait continues.
    pub(super) fn begin_wait(&mut self, client: u64, now: Instant) {
        self.waiting.entry(client).or_insert(now);
    }

    /// A client's write was acknowledged, or the client has stopped trying.
    pub(super) fn end_wait(&mut self, client: u64, now: Instant) {
        let ended = self.current(now);
        if self.waiting.remove(&client).is_none() {
            return;
        }
        self.waiting.values_mut().for_each(|since| *since = now);
        self.last = ended.or(self.last);
        self.longest = self.longest.max(ended);
        self.cost = self.cost.max(ended);
    }

    pub(super) fn current(&self, now: Instant) -> Option<Duration> {
        let since = self.waiting.values().min()?;
        Some(now.duration_since(*since)).filter(|length| *length > SHORTEST)
    }

    /// The last outage that has ended.
    pub(super) fn last(&self) -> Option<Duration> {
        self.last
    }

    /// The longest outage, including the current one.
    pub(super) fn longest(&self, now: Instant) -> Option<Duration> {
        self.longest.max(self.current(now))
    }

    /// The longest outage since the last call, including the current one.
    pub(super) fn take_cost(&mut self, now: Instant) -> Option<Duration> {
        self.cost.take().max(self.current(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_outage_is_kept_and_idle_time_is_not_an_outage() {
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        let length = |ms| Some(Duration::from_millis(ms));
        let mut outages = Outages::default();
        outages.begin_wait(0, at(0));
        outages.begin_wait(1, at(10));
        outages.begin_wait(0, at(500));
        assert_eq!(outages.current(at(900)), length(900));
        outages.end_wait(1, at(2_000));
        outages.end_wait(0, at(2_005));
        assert_eq!(outages.current(at(9_000)), None);
        outages.begin_wait(0, at(9_000));
        outages.end_wait(0, at(9_125));
        assert_eq!(outages.take_cost(at(9_200)), length(2_000));
        assert_eq!(outages.take_cost(at(9_200)), None);
        assert_eq!(outages.last(), length(125));
        assert_eq!(outages.longest(at(9_200)), length(2_000));
    }
}

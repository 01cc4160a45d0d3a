//! Recent latencies, for the web UI. The histograms of `GET /metrics` cover the long term.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use quorate_protocol::types::Moment;

/// The most samples that are kept.
const KEPT: usize = 512;
/// Samples older than this are ignored.
const LATELY: Duration = Duration::from_secs(5);

/// The latencies that a node samples.
#[derive(Debug, Default)]
pub struct Latencies {
    /// The time from a command's arrival at the leader to its commit, sampled one command at a
    /// time.
    pub writes: RecentLatency,
    /// Syncs of the log.
    pub syncs: RecentLatency,
}

/// The latest samples of one latency, which one thread adds.
#[derive(Debug)]
pub struct RecentLatency {
    added: AtomicUsize,
    /// A ring. Each sample has the moment at which it expires, and its microseconds.
    samples: Vec<(AtomicU64, AtomicU64)>,
}

impl Default for RecentLatency {
    fn default() -> Self {
        Self { added: 0.into(), samples: (0..KEPT).map(|_| (0.into(), 0.into())).collect() }
    }
}

impl RecentLatency {
    /// Adds a sample.
    pub fn record(&self, now: Moment, took: Duration) {
        let (expires, micros) = &self.samples[self.added.fetch_add(1, Ordering::Relaxed) % KEPT];
        micros.store(u64::try_from(took.as_micros()).unwrap_or(u64::MAX), Ordering::Relaxed);
        expires.store((now + LATELY).0, Ordering::Release);
    }

    /// The median and 99th percentile of the last five seconds, in microseconds; `None` without
    /// samples.
    #[must_use]
    pub fn percentiles(&self, now: Moment) -> Option<[u64; 2]> {
        let percentiles =
            self.samples.iter().filter(|(expires, _)| now.0 < expires.load(Ordering::Acquire));
        let mut times: Vec<_> =
            percentiles.map(|(_, micros)| micros.load(Ordering::Relaxed)).collect();
        times.sort_unstable();
        let at = |percent: usize| {
            times.get((times.len() * percent).div_ceil(100).checked_sub(1)?).copied()
        };
        Some([at(50)?, at(99)?])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_seconds_count() {
        let latency = RecentLatency::default();
        assert_eq!(latency.percentiles(Moment(0)), None);
        latency.record(Moment(0), Duration::from_secs(9));
        for number in 1..=100 {
            latency.record(Moment(4_000_000), Duration::from_micros(number));
        }
        assert_eq!(latency.percentiles(Moment(6_000_000)), Some([50, 99]));
        assert_eq!(latency.percentiles(Moment(9_000_001)), None);
    }
}

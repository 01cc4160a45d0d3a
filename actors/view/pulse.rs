//! Recent latencies, for the web UI. The histograms of `GET /metrics` cover the long term.

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use quorate_protocol::types::Moment;

/// The most samples that are kept.
const KEPT: usize = 512;
/// Samples older than this are ignored.
const LATELY: Duration = Duration::from_secs(5);

/// The latencies that a node samples.
#[derive(Debug, Default)]
pub struct Pulses {
    /// The time from a command's arrival at the leader to its commit, sampled one command at a
    /// time.
    pub writes: Pulse,
    /// Syncs of the log.
    pub syncs: Pulse,
}

/// The latest samples of one latency.
#[derive(Debug, Default)]
pub struct Pulse(Mutex<VecDeque<(Moment, Duration)>>);

impl Pulse {
    /// Adds a sample.
    pub fn beat(&self, now: Moment, took: Duration) {
        let mut kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if kept.len() == KEPT {
            kept.pop_front();
        }
        kept.push_back((now, took));
    }

    /// The median and 99th percentile of the last five seconds, in microseconds; `None` without
    /// samples.
    #[must_use]
    pub fn lately(&self, now: Moment) -> Option<[u64; 2]> {
        let kept = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let lately = kept.iter().filter(|(at, _)| now.since(*at) < LATELY);
        let mut times: Vec<Duration> = lately.map(|(_, took)| *took).collect();
        drop(kept);
        times.sort_unstable();
        let at = |percent: usize| {
            let time = times.get((times.len() * percent).div_ceil(100).checked_sub(1)?)?;
            u64::try_from(time.as_micros()).ok()
        };
        Some([at(50)?, at(99)?])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_seconds_count() {
        let pulse = Pulse::default();
        assert_eq!(pulse.lately(Moment(0)), None);
        pulse.beat(Moment(0), Duration::from_secs(9));
        for number in 1..=100 {
            pulse.beat(Moment(4_000_000), Duration::from_micros(number));
        }
        assert_eq!(pulse.lately(Moment(6_000_000)), Some([50, 99]));
        assert_eq!(pulse.lately(Moment(9_000_001)), None);
    }
}

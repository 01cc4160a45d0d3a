//! Rates over the last minutes. `quorate doctor` needs them from the node, because it has no
//! history of its own.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use quorate_protocol::types::Moment;

use super::{Labels, registered};

const SAMPLE_EVERY: Duration = Duration::from_secs(15);
/// The window for requests and syncs.
const SHORT: Duration = Duration::from_secs(5 * 60);
/// The window for leader changes and disk use.
const LONG: Duration = Duration::from_secs(15 * 60);
/// Bad events are ignored if there are fewer than this, since on a quiet node each one is a large
/// share.
const FEWEST: u64 = 3;

/// Counts of one kind of work since the node started.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub(super) all: u64,
    pub(super) failed: u64,
    pub(super) unknown: u64,
    pub(super) slow: u64,
}

/// The counters at one moment.
#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) at: Moment,
    pub(super) operations: Vec<Totals>,
    pub(super) syncs: Totals,
    pub(super) leader_changes: u64,
    pub(super) failovers: u64,
    pub(super) free_bytes: u64,
}

impl Sample {
    /// Exports how many of the events that the ratios count have happened. `doctor` compares two
    /// readings, to see whether trouble goes on.
    pub(super) fn register_bad_events(&self, registry: &mut Registry) {
        let help = "The events that recent_ratio counts, since the start";
        let events: Family<Labels, Counter> = registered(registry, "bad_events", help);
        let sum = |bad: fn(&Totals) -> u64| self.operations.iter().map(bad).sum();
        for (label, count) in [
            ("failed_requests", sum(|it| it.failed)),
            ("unknown_outcomes", sum(|it| it.unknown)),
            ("slow_requests", sum(|it| it.slow)),
            ("slow_syncs", self.syncs.slow),
        ] {
            events.get_or_create(&vec![("of", label)]).inc_by(count);
        }
    }
}

/// The samples of the long window, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Recent(VecDeque<Arc<Sample>>);

impl Recent {
    /// Takes a sample if one is due.
    pub(super) fn record(&mut self, now: Moment, sample: impl FnOnce() -> Sample) {
        if self.0.back().is_none_or(|last| now.since(last.at) >= SAMPLE_EVERY) {
            self.0.retain(|old| now.since(old.at) <= LONG);
            self.0.push_back(Arc::new(sample()));
        }
    }

    /// The shares of bad events in the short window. For requests, the worst operation counts.
    pub(super) fn ratios(&self, now: &Sample) -> [(&'static str, f64); 4] {
        let old = self.oldest(now, SHORT);
        let worst = |bad: fn(&Totals) -> u64| {
            let pairs = old.operations.iter().zip(&now.operations);
            pairs.map(|(old, new)| share(old, new, bad)).fold(0.0, f64::max)
        };
        [
            ("failed_requests", worst(|it| it.failed)),
            ("unknown_outcomes", worst(|it| it.unknown)),
            ("slow_requests", worst(|it| it.slow)),
            ("slow_syncs", share(&old.syncs, &now.syncs, |it| it.slow)),
        ]
    }

    pub(super) fn leader_changes(&self, now: &Sample) -> u64 {
        now.leader_changes.saturating_sub(self.oldest(now, LONG).leader_changes)
    }

    pub(super) fn failovers(&self, now: &Sample) -> u64 {
        now.failovers.saturating_sub(self.oldest(now, LONG).failovers)
    }

    /// The seconds until only `least` bytes are free, if free space has been shrinking.
    pub(super) fn disk_lasts(&self, now: &Sample, least: u64) -> Option<u64> {
        let old = self.oldest(now, LONG);
        let elapsed = Some(now.at.since(old.at)).filter(|elapsed| *elapsed >= SHORT)?;
        let used = old.free_bytes.saturating_sub(now.free_bytes);
        now.free_bytes.saturating_sub(least).saturating_mul(elapsed.as_secs()).checked_div(used)
    }

    fn oldest<'a>(&'a self, now: &'a Sample, window: Duration) -> &'a Sample {
        self.0.iter().find(|old| now.at.since(old.at) <= window).map_or(now, |old| old)
    }
}

fn share(old: &Totals, new: &Totals, bad: fn(&Totals) -> u64) -> f64 {
    let count = bad(new).saturating_sub(bad(old));
    let all = new.all.saturating_sub(old.all).max(count);
    if count < FEWEST { 0.0 } else { count as f64 / all as f64 }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All trouble happens in the first minute, and the disk loses a byte a second.
    fn sample(minute: u64) -> Sample {
        let bad = minute.min(1) * 10;
        Sample {
            at: Moment(minute * 60_000_000),
            operations: vec![Totals { all: minute * 100, failed: bad, ..Totals::default() }],
            syncs: Totals::default(),
            leader_changes: bad,
            failovers: 0,
            free_bytes: 10_000 - minute * 60,
        }
    }

    fn until(minute: u64) -> Recent {
        let mut recent = Recent::default();
        (0..minute).map(sample).for_each(|it| recent.record(it.at, || it));
        recent
    }

    #[test]
    fn trouble_is_forgotten_after_its_window() {
        assert_eq!(until(2).ratios(&sample(2))[0], ("failed_requests", 0.05));
        assert_eq!(until(6).ratios(&sample(6))[0], ("failed_requests", 0.0));
        assert_eq!(until(15).leader_changes(&sample(15)), 10);
        assert_eq!(until(16).leader_changes(&sample(16)), 0);
    }

    #[test]
    fn the_disk_forecast_needs_five_minutes_of_samples() {
        assert_eq!(until(4).disk_lasts(&sample(4), 400), None);
        assert_eq!(until(10).disk_lasts(&sample(10), 400), Some(9_000));
    }
}

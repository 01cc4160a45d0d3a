//! Measures how long a disk takes to sync.

use std::io;
use std::path::Path;
use std::time::Duration;

use hdrhistogram::Histogram;
use quorate_store::sync_time::{Space, sync_times};
use serde_json::{Value, json};

/// The percentiles to print.
const PERCENTILES: [(&str, f64); 5] =
    [("p50", 0.5), ("p90", 0.9), ("p99", 0.99), ("p999", 0.999), ("max", 1.0)];

/// A histogram of sync durations.
#[derive(Clone, Debug)]
pub struct Times(Histogram<u64>);

impl Times {
    /// Times up to `count` syncs in a directory, stopping after `within`.
    ///
    /// # Errors
    /// If the test file cannot be written or synced.
    pub fn measure(
        directory: &Path,
        space: Space,
        count: u32,
        within: Duration,
    ) -> io::Result<Self> {
        Ok(Self::of(&sync_times(directory, space, count, within)?))
    }

    /// The histogram of these samples.
    ///
    /// # Panics
    /// Never: the histogram's bounds are valid constants.
    pub fn of(samples: &[Duration]) -> Self {
        let mut times = Histogram::new_with_bounds(1, 3_600_000_000_000, 3)
            .expect("an hour and three digits are bounds");
        for time in samples {
            times.saturating_record(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX));
        }
        Self(times)
    }

    /// A percentile.
    pub fn at(&self, quantile: f64) -> Duration {
        Duration::from_nanos(self.0.value_at_quantile(quantile))
    }

    /// A percentile in milliseconds.
    #[must_use]
    pub fn millis(&self, quantile: f64) -> f64 {
        self.at(quantile).as_secs_f64() * 1e3
    }

    /// The percentiles in milliseconds and the number of syncs, as JSON.
    #[must_use]
    pub fn json(&self) -> Value {
        let mut all = json!({ "syncs": self.0.len() });
        for (name, quantile) in PERCENTILES {
            all[name] = self.millis(quantile).into();
        }
        all
    }

    /// The percentiles as a row of a table.
    pub fn row(&self, what: &str) -> String {
        let mut row = format!("{what:28}");
        for (_, quantile) in PERCENTILES {
            row.push_str(&format!("{:>9.3}", self.millis(quantile)));
        }
        row
    }
}

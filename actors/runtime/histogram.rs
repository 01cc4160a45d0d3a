//! A histogram that no scrape can hold up. That of `prometheus_client` stays locked while it is encoded.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::{MetricType, TypedMetric};

/// The number of buckets that have an upper bound.
const BOUNDED: usize = 16;

/// Durations in seconds. Clones share the counts.
#[derive(Clone, Debug)]
pub struct Histogram {
    sum: Counter<f64, AtomicU64>,
    buckets: Arc<[(f64, AtomicU64)]>,
}

impl Histogram {
    /// Each bucket's bound is twice the one before.
    #[must_use]
    pub fn doubling(first: f64) -> Self {
        let bounds = std::iter::successors(Some(first), |bound| Some(bound * 2.0)).take(BOUNDED);
        let buckets =
            bounds.chain([f64::INFINITY]).map(|bound| (bound, AtomicU64::new(0))).collect();
        Self { sum: Counter::default(), buckets }
    }

    /// Counts a duration.
    pub fn observe(&self, seconds: f64) {
        self.sum.inc_by(seconds);
        if let Some((_, count)) = self.buckets.iter().find(|(bound, _)| seconds <= *bound) {
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}

impl TypedMetric for Histogram {
    const TYPE: MetricType = MetricType::Histogram;
}

impl EncodeMetric for Histogram {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> std::fmt::Result {
        let buckets: Vec<_> = self
            .buckets
            .iter()
            .map(|(bound, count)| (*bound, count.load(Ordering::Relaxed)))
            .collect();
        let count = buckets.iter().map(|(_, count)| count).sum();
        encoder.encode_histogram::<NoLabelSet>(self.sum.get(), count, &buckets, None)
    }

    fn metric_type(&self) -> MetricType {
        Self::TYPE
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::histogram::{self, exponential_buckets};
    use prometheus_client::registry::{Metric, Registry};

    use super::*;

    fn text(metric: impl Metric) -> String {
        let (mut registry, mut out) = (Registry::default(), String::new());
        registry.register("time", "Time", metric);
        prometheus_client::encoding::text::encode(&mut out, &registry).unwrap();
        out
    }

    #[test]
    fn it_is_encoded_like_the_histogram_of_the_library() {
        let own = Histogram::doubling(0.000_25);
        let theirs = histogram::Histogram::new(exponential_buckets(0.000_25, 2.0, 16));
        for seconds in [0.0, 0.000_25, 0.3, 0.3, 1e6] {
            own.observe(seconds);
            theirs.observe(seconds);
        }
        assert_eq!(text(own), text(theirs));
    }
}

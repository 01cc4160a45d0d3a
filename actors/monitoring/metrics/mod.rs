//! The metrics of `GET /metrics`. Names follow the Prometheus conventions: base units, and `_total`
//! for counters.
//!
//! A metric added here does not appear in the web UI. A figure for the page starts in
//! `src/server/ui/report.rs`.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::Duration;

use prometheus_client::encoding::{prometheus_text, text};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Metric, Registry, Unit};
use quorate_core::health::assess;
use quorate_protocol::types::Index;
use quorate_protocol::wire::client::{Failure, Status};
use quorate_sync::Published;

use crate::applied_state::SharedState;
use crate::node_status::NodeStatus;
use crate::runtime::histogram::Histogram;
use crate::runtime::sockets::tls::Ends;
use crate::settings::ProcessUse;

mod elections;
mod past_samples;
mod recent_rates;
mod requests;
mod scrape;
mod status_gauges;

use elections::Elections;
use recent_rates::{Sample, Totals};

pub use requests::{Requests, Timer, Timers};
use scrape::Scrape;
use status_gauges::{HealthGauges, StatusGauges};

/// The threshold of the alert `QuorateSlowDisk`.
const SLOW_SYNC: Duration = Duration::from_millis(500);

/// Labels and their values.
type Labels = Vec<(&'static str, &'static str)>;

/// A text format of metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// OpenMetrics 1.0.0.
    OpenMetrics,
    /// Prometheus's text format 0.0.4.
    Prometheus,
}

impl Format {
    /// The value of `Content-Type`.
    #[must_use]
    pub fn content_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => prometheus_text::CONTENT_TYPE,
        }
    }

    fn encode(self, [first, last]: [&Registry; 2]) -> Result<String, std::fmt::Error> {
        let mut out = String::new();
        match self {
            Self::OpenMetrics => {
                text::encode_registry(&mut out, first)?;
                text::encode(&mut out, last)?;
            }
            Self::Prometheus => {
                prometheus_text::encode(&mut out, first)?;
                prometheus_text::encode(&mut out, last)?;
            }
        }
        Ok(out)
    }
}

/// Handles to a node's counters, which clones share.
/// A gauge that is computed at each scrape, from the status or otherwise, goes in `scrape.rs`.
#[derive(Clone, Debug)]
pub struct Metrics {
    /// Syncs of the log.
    pub log_syncs: Counter,
    /// The durations of log syncs.
    pub log_sync_seconds: Histogram,
    /// Checkpoints saved.
    pub checkpoints: Counter,
    /// The durations of checkpoints.
    pub checkpoint_seconds: Histogram,
    /// Connections that the node has closed to free memory.
    pub connections_shed: Counter,
    /// Passes that have repacked the memory.
    pub repacks: Counter,
    /// The bytes that they have moved.
    pub repacked_bytes: Counter,
    /// The time of each slice of a pass.
    pub repack_seconds: Histogram,
    /// Entries applied.
    pub applied_entries: Counter,
    /// Keys that those entries wrote. Only etcd's series have this count and the next.
    pub written_keys: Counter,
    /// Keys that they removed.
    pub removed_keys: Counter,
    /// The time to apply a batch of entries.
    pub apply_seconds: Histogram,
    /// The time until a quorum has confirmed a batch of reads.
    pub confirm_seconds: Histogram,
    pub(crate) elections: Arc<Elections>,
    slow_syncs: Counter,
    leases: Gauge,
    pub(crate) watch_lag: Gauge,
    /// Published by EventStoreActor.
    history: Arc<Published<History>>,
    /// Published by StateMachineActor.
    hashes: Arc<Published<past_samples::Hashes>>,
    /// The requests that waited in RaftActor at its last tick.
    pub(crate) waiting: Gauge<u64, AtomicU64>,
    /// Open client connections.
    pub connections: Gauge<i64, AtomicI64>,
    /// Watches of clients.
    pub watches: Gauge<i64, AtomicI64>,
    /// The counts and durations of requests.
    pub requests: Arc<Requests>,
    /// Requests that ended in an error, by code.
    pub errors: Family<Labels, Counter>,
    watch_ends: Family<Labels, Counter>,
    registry: Arc<Registry>,
}

/// What scrapes need to know about the past.
#[derive(Clone, Debug, Default)]
struct History {
    recent: recent_rates::Recent,
    growth: past_samples::LogGrowth,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut all = Registry::with_prefix("quorate");
        let mut seconds = |name, help, histogram: Histogram| {
            all.register_with_unit(name, help, Unit::Seconds, histogram.clone());
            histogram
        };
        Self {
            log_sync_seconds: seconds(
                "log_sync_duration",
                "How long a sync of the log took",
                Histogram::doubling(0.000_05),
            ),
            checkpoint_seconds: seconds(
                "checkpoint_duration",
                "How long saving a checkpoint took",
                Histogram::doubling(0.001),
            ),
            apply_seconds: seconds("apply_duration", "How long applying a batch took", latencies()),
            repack_seconds: seconds(
                "repack_pause",
                "How long a slice of repacking took",
                latencies(),
            ),
            confirm_seconds: seconds(
                "read_confirmation_duration",
                "How long a batch of reads waited for a quorum",
                latencies(),
            ),
            log_syncs: registered(&mut all, "log_syncs", "Syncs of the log"),
            checkpoints: registered(&mut all, "checkpoints", "Checkpoints saved"),
            connections_shed: registered(
                &mut all,
                "connections_shed",
                "Connections closed to free memory",
            ),
            repacks: registered(&mut all, "repacks", "Passes that have repacked the memory"),
            repacked_bytes: registered(&mut all, "repacked_bytes", "Bytes moved in memory"),
            applied_entries: registered(&mut all, "applied_entries", "Entries applied"),
            connections: registered(&mut all, "client_connections", "Connections of clients"),
            watches: registered(&mut all, "client_watches", "Watches and waits of clients"),
            watch_ends: registered(&mut all, "watch_ends", "Watches that have ended, by reason"),
            watch_lag: registered(&mut all, "watch_lag_revisions", "The slowest watch's lag"),
            leases: registered(&mut all, "store_leases", "Leases"),
            errors: registered(&mut all, "client_errors", "Requests that failed, by code"),
            elections: Arc::new(Elections::new(&mut all)),
            requests: Arc::new(Requests::new(&mut all)),
            written_keys: Counter::default(),
            removed_keys: Counter::default(),
            slow_syncs: Counter::default(),
            history: Arc::default(),
            hashes: Arc::default(),
            waiting: Gauge::default(),
            registry: Arc::new(all),
        }
    }
}

impl Metrics {
    /// Counts and times the request that `work` serves.
    ///
    /// # Errors
    /// Those of `work`.
    pub async fn measure<T>(
        &self,
        operation: &str,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let timer = self.requests.start(operation);
        let result = work.await;
        timer.finish(result.as_ref().err().map(|failure| failure.code));
        result.inspect_err(|failure| self.failed(failure.code.as_str()))
    }

    pub(crate) fn record_sync(&self, took: Duration) {
        self.log_syncs.inc();
        self.log_sync_seconds.observe(took.as_secs_f64());
        if took > SLOW_SYNC {
            self.slow_syncs.inc();
        }
    }

    pub(crate) fn record_hash(&self, index: Index, hash: u64) {
        self.hashes.update(|hashes| hashes.record(index, hash));
    }

    /// Only EventStoreActor calls this.
    pub(crate) fn extend_history(&self, node_status: &NodeStatus) {
        let (now, mut history) = (node_status.clock.now(), self.history.copy());
        history.growth.record(now, &node_status.raft());
        history.recent.record(now, || self.sample(node_status));
        self.history.set(history);
    }

    fn sample(&self, node_status: &NodeStatus) -> Sample {
        let space = &node_status.space;
        let slow = self.slow_syncs.get();
        Sample {
            at: node_status.clock.now(),
            operations: self.requests.totals(),
            syncs: Totals { all: self.log_syncs.get(), slow, ..Totals::default() },
            leader_changes: self.elections.leader_changes.get(),
            failovers: self.elections.failovers.get(),
            free_bytes: space.free_bytes(space.log_bytes.load(Ordering::Relaxed)),
        }
    }

    pub(crate) fn watches_ended(&self, reason: &'static str, count: usize) {
        self.watch_ends.get_or_create(&vec![("reason", reason)]).inc_by(count as u64);
    }

    /// The leaders that this node has known, including the first.
    #[must_use]
    pub fn leaders_seen(&self) -> u64 {
        self.elections.leaders_seen()
    }

    /// Counts a failure.
    pub fn failed(&self, code: &'static str) {
        self.errors.get_or_create(&vec![("code", code)]).inc();
    }

    /// Encodes all metrics as text, including those that `now` has already.
    ///
    /// # Panics
    /// Never: writing into memory cannot fail.
    #[must_use]
    pub fn text(
        &self,
        status: &Status,
        node_status: &NodeStatus,
        state: &SharedState,
        process: ProcessUse,
        mut now: Registry,
        format: Format,
    ) -> String {
        self.leases.set(node_status.shared.applied_summary().summary.leases.cast_signed());
        let own = now.sub_registry_with_prefix("quorate");
        own.register_collector(Box::new(StatusGauges(status.clone())));
        own.register_collector(Box::new(HealthGauges(assess(&[status]))));
        own.register_collector(Box::new(Ends(node_status.tls.clone())));
        let sample = self.sample(node_status);
        Scrape { registry: own, status, node_status, state, metrics: self }.register(&sample);
        now.register_collector(Box::new(process));
        format.encode([&self.registry, &now]).expect("writes into memory cannot fail")
    }

    /// The number of open client connections.
    #[must_use]
    pub fn open_connections(&self) -> usize {
        usize::try_from(self.connections.inner().load(Ordering::Relaxed)).unwrap_or(0)
    }
}

/// Creates a metric and registers it.
fn registered<M: Metric + Clone + Default>(registry: &mut Registry, name: &str, help: &str) -> M {
    let metric = M::default();
    registry.register(name, help, metric.clone());
    metric
}

/// A histogram from 0.25 ms to 8 s.
fn latencies() -> Histogram {
    Histogram::doubling(0.000_25)
}

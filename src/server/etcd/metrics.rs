//! The series that etcd's own alerts and dashboard read (`contrib/mixin` in its sources), as far as
//! they have a true meaning here. docs/monitoring.md lists them.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use quorate_actors::runtime::histogram::Histogram;
use quorate_actors::shared::node_status::peer_traffic::PeerTraffic;
use quorate_etcd::{Code, Error};
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{ErrorCode, Failure, Status};

use super::Api;
use super::method::{Handler, Method};
use super::methods::METHODS;

type Labels = Vec<(&'static str, &'static str)>;

/// The labels of clients' versions. Using a client's own text as a label could create an unlimited
/// number of series.
const VERSIONS: [&str; 6] = ["unknown", "3.4", "3.5", "3.6", "3.7", "3.8"];

/// An index into [`VERSIONS`].
#[derive(Clone, Copy, Default)]
pub(super) struct ClientVersion(usize);

impl ClientVersion {
    pub(super) fn of(header: Option<&[u8]>) -> Self {
        Self(VERSIONS.iter().position(|it| Some(it.as_bytes()) == header).unwrap_or(0))
    }
}

/// The counters of a node's calls. As in etcd, calls in JSON count as calls by gRPC.
pub(super) struct Series {
    /// In the order of [`METHODS`], so that a call hashes no labels.
    methods: Vec<MethodSeries>,
    started: Family<Labels, Counter>,
    handled: Family<Labels, Counter>,
    seconds: Family<Labels, Histogram>,
    requests: Family<Labels, Counter>,
    /// The streams and the unary calls of each version, created on first use.
    by_version: [[OnceLock<Counter>; 2]; VERSIONS.len()],
    failed_writes: Counter,
    pub(super) received_bytes: Counter,
    pub(super) sent_bytes: Counter,
}

struct MethodSeries {
    labels: Labels,
    started: Counter,
    succeeded: Counter,
    /// Created on first use, because a histogram is many series and most methods are rare.
    seconds: OnceLock<Histogram>,
}

/// A call in progress. Without a result, it counts as canceled.
pub(super) struct Handled {
    series: Arc<Series>,
    method: usize,
    started: Instant,
    code: Option<Code>,
}

impl Series {
    pub(super) fn new() -> Self {
        let started = Family::<Labels, Counter>::default();
        let handled = Family::<Labels, Counter>::default();
        let of_method = |method| {
            let labels = labels_of(method);
            MethodSeries {
                started: started.get_or_create_owned(&labels),
                succeeded: handled.get_or_create_owned(&with_code(&labels, "OK")),
                seconds: OnceLock::new(),
                labels,
            }
        };
        Self {
            methods: METHODS.iter().map(of_method).collect(),
            started,
            handled,
            seconds: Family::new_with_constructor(|| Histogram::doubling(0.000_25)),
            requests: Family::default(),
            by_version: Default::default(),
            failed_writes: Counter::default(),
            received_bytes: Counter::default(),
            sent_bytes: Counter::default(),
        }
    }

    pub(super) fn start(self: &Arc<Self>, method: usize, version: ClientVersion) -> Handled {
        let kind = usize::from(matches!(METHODS[method].handler, Handler::Unary(_)));
        let labels = || {
            vec![("client_api_version", VERSIONS[version.0]), ("type", ["stream", "unary"][kind])]
        };
        self.by_version[version.0][kind]
            .get_or_init(|| self.requests.get_or_create_owned(&labels()))
            .inc();
        self.methods[method].started.inc();
        let series = Arc::clone(self);
        Handled { series, method, started: Instant::now(), code: Some(Code::Canceled) }
    }

    /// Counts a write that the cluster could not commit in time. A refusal is not such a failure.
    pub(super) fn note_failed_write(&self, failure: &Failure) {
        if matches!(
            failure.code,
            ErrorCode::NoLeader | ErrorCode::Timeout | ErrorCode::UnknownOutcome
        ) {
            self.failed_writes.inc();
        }
    }
}

impl Handled {
    /// Sets the result. A caller whose own deadline has passed has canceled its call.
    pub(super) fn set(&mut self, error: Option<&Error>) {
        let own = |code| if code == Code::DeadlineExceeded { Code::Canceled } else { code };
        self.code = error.map(|error| own(error.code));
    }
}

impl Drop for Handled {
    fn drop(&mut self) {
        let Series { methods, handled, seconds, .. } = &*self.series;
        let own = &methods[self.method];
        match self.code {
            None => own.succeeded.inc(),
            Some(code) => handled.get_or_create(&with_code(&own.labels, code.name())).inc(),
        };
        // etcd's alert for slow calls would mistake waiting for a lock for a slow node.
        if !METHODS[self.method].waits {
            let histogram = own.seconds.get_or_init(|| seconds.get_or_create_owned(&own.labels));
            histogram.observe(self.started.elapsed().as_secs_f64());
        }
    }
}

fn labels_of(method: &Method) -> Labels {
    let (service, name) = method.grpc_path[1..].split_once('/').unwrap_or_default();
    let kind = match (method.handler, method.grpc_path) {
        (Handler::Unary(_), _) => "unary",
        (_, "/etcdserverpb.Watch/Watch" | "/etcdserverpb.Lease/LeaseKeepAlive") => "bidi_stream",
        (Handler::Stream(_), _) => "server_stream",
    };
    vec![("grpc_method", name), ("grpc_service", service), ("grpc_type", kind)]
}

fn with_code(labels: &Labels, code: &'static str) -> Labels {
    [&[("grpc_code", code)], &labels[..]].concat()
}

impl Api {
    /// Adds the series to the registry of one scrape.
    pub(crate) fn register_series(&self, registry: &mut Registry, status: &Status) {
        let series = &self.shared.series;
        registry.register("grpc_server_started", "Calls started", series.started.clone());
        registry.register("grpc_server_handled", "Calls ended, by code", series.handled.clone());
        let help = "How long a call took";
        registry.register("grpc_server_handling_seconds", help, series.seconds.clone());
        let etcd = registry.sub_registry_with_prefix("etcd");
        let metrics = &self.gateway.metrics;
        let help = "How long a sync of the log took";
        etcd.register("disk_wal_fsync_duration_seconds", help, metrics.log_sync_seconds.clone());
        etcd.register(
            "server_client_requests",
            "Calls by the client's version",
            series.requests.clone(),
        );
        etcd.register(
            "debugging_mvcc_watcher_total",
            "Watches of clients",
            metrics.watches.clone(),
        );
        for (name, help, count) in [
            ("server_leader_changes_seen", "Leaders seen", metrics.leaders_seen()),
            ("server_proposals_committed", "The commit index", status.commit_index),
            ("server_proposals_applied", "The applied index", status.applied_index),
            ("server_proposals_failed", "Writes not committed in time", series.failed_writes.get()),
            (
                "network_client_grpc_received_bytes",
                "Bytes of requests",
                series.received_bytes.get(),
            ),
            ("network_client_grpc_sent_bytes", "Bytes of responses", series.sent_bytes.get()),
        ] {
            etcd.register(name, help, ConstCounter::new(count));
        }
        let pending = status.last_index.saturating_sub(status.commit_index);
        for (name, help, value) in [
            ("server_has_leader", "1 if a leader is known", u64::from(status.leader.is_some())),
            ("server_is_leader", "1 on the leader", u64::from(status.role == "leader")),
            (
                "server_is_learner",
                "1 on a member without a vote",
                u64::from(status.role == "learner"),
            ),
            ("server_proposals_pending", "Entries that are not committed yet", pending),
            ("server_quota_backend_bytes", "The quota", status.quota_bytes),
            ("mvcc_db_total_size_in_bytes", "The size of the data", status.size_bytes),
            ("mvcc_db_total_size_in_use_in_bytes", "The size of the data", status.size_bytes),
        ] {
            etcd.register(name, help, ConstGauge::new(value));
        }
        let others = status.members.iter().map(|it| it.id).filter(|id| *id != NodeId(status.node));
        let traffic =
            |id| (format!("{:x}", Self::member_id(id)), self.gateway.view.peers.traffic.of(id));
        etcd.register_collector(Box::new(Peers(others.map(traffic).collect())));
    }
}

/// The other members, by their ids as etcd writes them.
#[derive(Debug)]
struct Peers(Vec<(String, PeerTraffic)>);

impl Peers {
    fn encode_each<M: EncodeMetric>(
        &self,
        encoder: &mut DescriptorEncoder<'_>,
        (name, help, label): (&str, &str, &str),
        kind: MetricType,
        metric: fn(&PeerTraffic) -> &M,
    ) -> fmt::Result {
        let mut family = encoder.encode_descriptor(name, help, None, kind)?;
        self.0.iter().try_for_each(|(id, traffic)| {
            metric(traffic).encode(family.encode_family(&[(label, id.as_str())])?)
        })
    }
}

impl Collector for Peers {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let sent = ("network_peer_sent_bytes", "Bytes of Raft messages sent", "To");
        self.encode_each(&mut encoder, sent, MetricType::Counter, |it| &it.sent_bytes)?;
        let received = ("network_peer_received_bytes", "Bytes of Raft messages received", "From");
        self.encode_each(&mut encoder, received, MetricType::Counter, |it| &it.received_bytes)?;
        let failures = ("network_peer_sent_failures", "Connections that broke or failed", "To");
        self.encode_each(&mut encoder, failures, MetricType::Counter, |it| &it.failures)?;
        let trips = ("network_peer_round_trip_time_seconds", "The round trips of pings", "To");
        self.encode_each(&mut encoder, trips, MetricType::Histogram, |it| &it.round_trip_seconds)
    }
}

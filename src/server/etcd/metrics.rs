//! etcd's series about calls. `node_series.rs` has the others. docs/reference/metrics.md lists all.

use std::sync::{Arc, OnceLock};
use std::time::Instant;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::Registry;
use quorate_actors::runtime::histogram::Histogram;
use quorate_etcd::{Code, Error};
use quorate_protocol::wire::client::{ErrorCode, Failure};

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
    pub(super) received: Traffic,
    pub(super) sent: Traffic,
    /// The events in the responses of watches.
    pub(super) events: Counter,
}

/// The messages of gRPC in one direction.
#[derive(Default)]
pub(super) struct Traffic {
    messages: Counter,
    bytes: Counter,
}

impl Traffic {
    pub(super) fn add(&self, bytes: usize) {
        self.messages.inc();
        self.bytes.inc_by(bytes as u64);
    }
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
            received: Traffic::default(),
            sent: Traffic::default(),
            events: Counter::default(),
        }
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        let Self { started, handled, requests, received, sent, .. } = self;
        registry.register(
            "grpc_server_handling_seconds",
            "How long a call took",
            self.seconds.clone(),
        );
        for (name, help, family) in [
            ("grpc_server_started", "Calls started", started),
            ("grpc_server_handled", "Calls ended, by code", handled),
            ("etcd_server_client_requests", "Calls by the client's version", requests),
        ] {
            registry.register(name, help, family.clone());
        }
        for (name, help, counter) in [
            ("grpc_server_msg_received", "Messages received", &received.messages),
            ("grpc_server_msg_sent", "Messages sent", &sent.messages),
            ("etcd_network_client_grpc_received_bytes", "Bytes of requests", &received.bytes),
            ("etcd_network_client_grpc_sent_bytes", "Bytes of responses", &sent.bytes),
            ("etcd_server_proposals_failed", "Writes not committed in time", &self.failed_writes),
            ("etcd_debugging_mvcc_events", "Events sent to etcd's watches", &self.events),
        ] {
            registry.register(name, help, counter.clone());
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

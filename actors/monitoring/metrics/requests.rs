//! Counts and times requests by operation, whichever protocol they arrive in.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::registry::{Registry, Unit};
use quorate_protocol::types::Moment;
use quorate_protocol::wire::client::{ErrorCode, Op};

use super::recent_rates::Totals;
use super::{Labels, latencies};
use crate::monitoring::client_stats::{Activity, Meter};
use crate::runtime::histogram::Histogram;

/// The operations that only HTTP or etcd's API has. The last one stands for any unlisted name.
const MORE_NAMES: [&str; 4] = ["backup", "lock", "election", "other"];

/// The operations that should be quick. Others wait by design, such as taking a lock.
const QUICK: [&str; 19] = [
    "get",
    "put",
    "append",
    "delete",
    "compare_and_swap",
    "increment",
    "range",
    "delete_range",
    "transaction",
    "touch",
    "queue_put",
    "queue_take",
    "queue_acknowledge",
    "queue_give_back",
    "queue_retry",
    "queue_remove",
    "ttl",
    "queues",
    "queue_items",
];

/// The threshold of the alert `QuorateSlowRequests`.
const SLOW: Duration = Duration::from_millis(150);

/// How a request ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Ok,
    /// The cluster could not serve it.
    NotExecuted,
    Unknown,
    /// A redirect or the client's mistake, which says nothing about the cluster's health.
    Rejected,
    /// The client left before the answer.
    Abandoned,
}

impl Outcome {
    /// The labels, in the order of the variants.
    const NAMES: [&str; 5] = ["ok", "not_executed", "unknown", "rejected", "abandoned"];

    fn of(error: Option<ErrorCode>) -> Self {
        let Some(code) = error else { return Self::Ok };
        match code {
            ErrorCode::NotFound => Self::Ok,
            ErrorCode::NoLeader | ErrorCode::Overloaded => Self::NotExecuted,
            ErrorCode::UnknownOutcome | ErrorCode::Timeout | ErrorCode::Internal => Self::Unknown,
            ErrorCode::NotLeader
            | ErrorCode::SessionExpired
            | ErrorCode::StaleRequest
            | ErrorCode::BadRequest
            | ErrorCode::TooLarge
            | ErrorCode::Unauthenticated
            | ErrorCode::PermissionDenied
            | ErrorCode::Compacted
            | ErrorCode::Unsupported => Self::Rejected,
        }
    }
}

/// One operation's metrics, looked up once so that a request hashes no labels.
#[derive(Debug)]
struct Operation {
    name: &'static str,
    arrived: Counter,
    outcomes: [Counter; Outcome::NAMES.len()],
    slow: Counter,
    /// Created on first use, because a histogram is many series and most operations are rare.
    seconds: OnceLock<Histogram>,
}

/// The metrics of all operations.
#[derive(Debug)]
pub struct Requests {
    operations: Vec<Operation>,
    seconds: Family<Labels, Histogram>,
}

impl Requests {
    pub(super) fn new(registry: &mut Registry) -> Self {
        let arrived = Family::<Labels, Counter>::default();
        registry.register("client_requests", "Requests of clients, by operation", arrived.clone());
        let outcomes = Family::<Labels, Counter>::default();
        let help = "Finished requests, by operation and outcome";
        registry.register("client_request_outcomes", help, outcomes.clone());
        let seconds = Family::<Labels, Histogram>::new_with_constructor(latencies);
        let help = "The time from a request's arrival to its answer";
        let name = "client_request_duration";
        registry.register_with_unit(name, help, Unit::Seconds, seconds.clone());
        let operation = |name| Operation {
            name,
            arrived: arrived.get_or_create_owned(&vec![("operation", name)]),
            outcomes: Outcome::NAMES.map(|outcome| {
                outcomes.get_or_create_owned(&vec![("operation", name), ("outcome", outcome)])
            }),
            slow: Counter::default(),
            seconds: OnceLock::new(),
        };
        let names = Op::NAMES.iter().copied().chain(MORE_NAMES);
        Self { operations: names.map(operation).collect(), seconds }
    }

    /// Counts a request, and starts to time it.
    pub fn start(self: &Arc<Self>, name: &str) -> Timer {
        Timer {
            requests: Arc::clone(self),
            operation: self.arrive(name),
            started: Instant::now(),
            outcome: Outcome::Abandoned,
        }
    }

    /// Counts a request, and returns its operation's position.
    fn arrive(&self, name: &str) -> usize {
        let found = self.operations.iter().position(|operation| operation.name == name);
        let position = found.unwrap_or(self.operations.len() - 1);
        self.operations[position].arrived.inc();
        position
    }

    fn finish(&self, position: usize, outcome: Outcome, took: Duration) {
        let operation = &self.operations[position];
        operation.outcomes[outcome as usize].inc();
        // Rejections are not timed, because instant redirects would make a slow cluster look fast.
        if outcome == Outcome::Rejected {
            return;
        }
        let create = || self.seconds.get_or_create_owned(&vec![("operation", operation.name)]);
        operation.seconds.get_or_init(create).observe(took.as_secs_f64());
        if took > SLOW && QUICK.contains(&operation.name) {
            operation.slow.inc();
        }
    }

    /// How many requests of these operations were executed.
    #[must_use]
    pub fn executed(&self, names: &[&str]) -> u64 {
        let named = self.operations.iter().filter(|operation| names.contains(&operation.name));
        named.map(|operation| operation.outcomes[Outcome::Ok as usize].get()).sum()
    }

    /// Each operation's counts since the node started.
    pub(super) fn totals(&self) -> Vec<Totals> {
        let totals = |operation: &Operation| {
            let count = |outcome: Outcome| operation.outcomes[outcome as usize].get();
            let unknown = count(Outcome::Unknown);
            let failed = unknown + count(Outcome::NotExecuted);
            let all = failed + count(Outcome::Ok) + count(Outcome::Abandoned);
            Totals { all, failed, unknown, slow: operation.slow.get() }
        };
        self.operations.iter().map(totals).collect()
    }
}

/// Times one request. If it is dropped unfinished, the request counts as abandoned.
#[must_use]
pub struct Timer {
    requests: Arc<Requests>,
    operation: usize,
    started: Instant,
    outcome: Outcome,
}

impl Timer {
    /// Records the duration, and the error if there is one.
    pub fn finish(mut self, error: Option<ErrorCode>) {
        self.outcome = Outcome::of(error);
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.requests.finish(self.operation, self.outcome, self.started.elapsed());
    }
}

/// Times the requests of one websocket. Unlike [`Timer`], it needs one clock reading per batch.
pub struct Timers {
    requests: Arc<Requests>,
    /// The unanswered requests in order of arrival. The connection's window bounds them.
    pending: VecDeque<Pending>,
    now: Moment,
    meter: Option<Arc<Meter>>,
}

struct Pending {
    id: u64,
    operation: usize,
    started: Moment,
    /// Present if the request may enter the list of slow ones.
    activity: Option<Activity>,
}

impl Timers {
    pub(crate) fn new(requests: &Arc<Requests>, meter: Option<Arc<Meter>>) -> Self {
        Self { requests: Arc::clone(requests), pending: VecDeque::new(), now: Moment(0), meter }
    }

    /// Sets the time at which the following requests finish.
    pub(crate) fn advance(&mut self, now: Moment) {
        self.now = now;
    }

    pub(crate) fn start(&mut self, id: u64, name: &str, now: Moment) {
        self.advance(now);
        let operation = self.requests.arrive(name);
        self.pending.push_back(Pending { id, operation, started: now, activity: None });
    }

    /// Records the activity of a request, unless a later one has arrived while it waited.
    pub(crate) fn describe(&mut self, id: u64, activity: Activity) {
        if let Some(last) = self.pending.back_mut().filter(|last| last.id == id) {
            last.activity = Some(activity);
        }
    }

    pub(crate) fn finish(&mut self, id: u64, error: Option<ErrorCode>) {
        let Some(Pending { operation, started, activity, .. }) = self.take(id) else { return };
        if let (Some(activity), Some(meter)) = (activity, &self.meter) {
            meter.finished(&activity, self.now.since(started));
        }
        self.requests.finish(operation, Outcome::of(error), self.now.since(started));
    }

    /// Records the requests that a closed connection leaves unanswered.
    pub(crate) fn abandon(&mut self, now: Moment) {
        for Pending { operation, started, .. } in self.pending.drain(..) {
            self.requests.finish(operation, Outcome::Abandoned, now.since(started));
        }
    }

    /// Removes a pending request. Most answers come in order, and ids ascend unless a client
    /// resends a request.
    fn take(&mut self, id: u64) -> Option<Pending> {
        if self.pending.front()?.id == id {
            return self.pending.pop_front();
        }
        let sorted = self.pending.binary_search_by_key(&id, |it| it.id).ok();
        let position = sorted.or_else(|| self.pending.iter().position(|it| it.id == id))?;
        self.pending.remove(position)
    }
}

//! A node's report about itself for the web UI. Other nodes fetch it over `/v1/picture`.

use std::sync::Arc;

use quorate_actors::events::Event;
use quorate_actors::events::event_log::Record;
use quorate_actors::gateway::Gateway;
use quorate_actors::monitoring::client_stats::{Holder, Question, Scope, Top};
use quorate_actors::node_status::NodeStatus;
use quorate_actors::node_status::event_store_handle::Past;
use quorate_actors::runtime::clock::millis;
use quorate_actors::runtime::sockets::tls::first_end;
use quorate_actors::runtime::sockets::websocket::WebSocket;
use quorate_actors::runtime::tasks::{self, OwnThread};
use quorate_actors::settings::ProcessUse;
use quorate_core::wire::peer::{decode_picture, encode_picture};
use quorate_protocol::wire::client::Status;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

/// The most events in one report, which keeps the message short.
pub(super) const EVENTS: usize = 64;

/// A request for a report.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ReportRequest {
    /// The number of the last event that the requester has.
    pub since: u64,
    /// Asks for the node's clients.
    pub top: Option<Question>,
    /// Closes the connection from this address, if it is in this scope.
    pub close: Option<(String, Scope)>,
    /// Asks for the node's event log from this time on.
    #[serde(rename = "timeline_ms")]
    pub event_log_ms: Option<u64>,
    /// Asks who holds this lease, or with 0 any lease.
    pub holders: Option<(u64, Scope)>,
    /// Leaves out the holders of leases with lower numbers.
    pub first_lease: u64,
}

impl ReportRequest {
    /// Asks for the node's state, and the events after this one.
    pub(super) fn since(since: u64) -> Self {
        Self { since, ..Self::default() }
    }
}

/// A node's state at one moment.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Report {
    /// The time of the report, in microseconds on the node's clock.
    pub now: u64,
    /// The node's answer to `status`.
    pub status: Status,
    /// The terms of the node's latest entries, oldest first.
    pub terms: Vec<u64>,
    /// The time since the node heard from the leader, or, on the leader, from a quorum.
    pub contact_ms: Option<u64>,
    /// The progress of an incoming snapshot, in percent.
    pub receiving: Option<u64>,
    /// The median and 99th percentile of recent write latencies, in microseconds.
    pub write_us: Option<[u64; 2]>,
    /// The median and 99th percentile of recent log syncs, in microseconds.
    pub sync_us: Option<[u64; 2]>,
    /// Connections of clients.
    pub connections: usize,
    /// Watches of clients.
    pub watches: i64,
    /// Entries applied since the node started.
    pub entries: u64,
    /// CPU time used since the node started, in milliseconds.
    pub cpu_ms: u64,
    /// Resident memory, in bytes.
    pub memory: u64,
    /// The events that the requester does not have yet.
    pub events: Vec<Event>,
    /// The node's clients, if they were asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub top: Option<Box<Top>>,
    /// Whether there was a connection to close, if that was asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub has_closed: Option<bool>,
    /// The node's event log, if it was asked for.
    #[serde(rename = "timeline", skip_serializing_if = "Option::is_none")]
    pub event_log: Option<Vec<Record>>,
    /// The holders of leases, if they were asked for.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holders: Option<Vec<Holder>>,
    /// How many holders did not fit. None has a lower lease than those that did.
    pub more_holders: usize,
    /// When the node last sent a backup, in milliseconds since 1970.
    pub backup_ms: Option<u64>,
    /// When the first of its certificates expires, in seconds since 1970.
    pub certificate_ends: Option<u64>,
}

/// Builds this node's reports.
#[derive(Clone)]
pub struct Reporter {
    /// Gives access to the node's state.
    pub gateway: Arc<Gateway>,
    /// What the parts of the node publish.
    pub node_status: Arc<NodeStatus>,
    /// Returns the resource usage of the process.
    pub process: fn() -> ProcessUse,
    /// Builds the reports for peers, whose sockets are on Raft's thread.
    pub background: OwnThread,
}

impl Reporter {
    /// Builds a report. Returns `None` if the node is stopping.
    pub(super) async fn report(&self, request: ReportRequest) -> Option<Report> {
        let ReportRequest { since, top, close, event_log_ms, holders, first_lease } = request;
        let (holders, more_holders) = match holders {
            Some((lease, scope)) => {
                let leases = if lease == 0 { first_lease..=u64::MAX } else { lease..=lease };
                let (first, more) = self.gateway.client_stats.holders(leases, scope).await?;
                (Some(first), more)
            }
            None => (None, 0),
        };
        let has_closed = match close {
            Some((address, scope)) => Some(self.gateway.client_stats.close(address, scope).await),
            None => None,
        };
        let top = match top {
            Some(question) => Some(Box::new(self.gateway.top(question).await?)),
            None => None,
        };
        let Past { events, event_log, backup_ms } =
            self.node_status.event_store.recall(since, EVENTS, event_log_ms).await;
        let status = self.gateway.figures();
        let node_status = &self.node_status;
        let metrics = &self.gateway.metrics;
        let used = (self.process)();
        let receiving = node_status.transfers.receiving.copy();
        Some(Report {
            now: node_status.clock.now().0,
            status,
            terms: node_status.raft().newest_terms.iter().map(|term| term.0).collect(),
            contact_ms: node_status.contact_age().map(millis),
            receiving,
            write_us: node_status.latencies.writes.percentiles(node_status.clock.now()),
            sync_us: node_status.latencies.syncs.percentiles(node_status.clock.now()),
            connections: metrics.open_connections(),
            watches: metrics.watches.get(),
            entries: metrics.applied_entries.get(),
            cpu_ms: std::time::Duration::try_from_secs_f64(used.cpu_seconds).map_or(0, millis),
            memory: used.resident_bytes.unwrap_or(0),
            events,
            top,
            has_closed,
            event_log,
            holders,
            more_holders,
            backup_ms,
            certificate_ends: first_end(&node_status.tls),
        })
    }

    fn report_in_background(self, request: ReportRequest) -> oneshot::Receiver<Option<Report>> {
        let (done, report) = oneshot::channel();
        self.background.clone().call(|| {
            tasks::spawn(async move { drop(done.send(self.report(request).await)) });
        });
        report
    }

    /// Answers a peer's requests until the connection ends. Returns the reason.
    pub(crate) async fn answer_peer(&self, socket: &mut WebSocket) -> String {
        loop {
            let bytes = match socket.next_binary().await {
                Ok(bytes) => bytes,
                Err(ended) => return ended.to_string(),
            };
            let ask = match decode_picture(&bytes) {
                Ok(ask) => ask,
                Err(error) => return format!("cannot decode a frame: {error}"),
            };
            let Ok(Some(report)) = self.clone().report_in_background(ask).await else {
                return "the node is stopping".to_owned();
            };
            if socket.sender.binary(&encode_picture(&report)).await.is_err() {
                return "closed".to_owned();
            }
        }
    }
}

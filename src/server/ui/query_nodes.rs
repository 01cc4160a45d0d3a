//! Asks all nodes about their clients, event logs or status, or one node to close a connection.
//! Each question takes a connection of its own on the lane for reports, so nothing runs while nobody asks.

use futures_util::future::join_all;
use quorate_actors::events::event_log::Record;
use quorate_actors::monitoring::client_stats::{Question, Scope, Top};
use quorate_actors::peer_actor::link::connect;
use quorate_protocol::types::NodeId;
use quorate_protocol::wire::client::{ErrorCode, Failure, Status};
use serde::{Deserialize, Serialize};
use tokio::sync::SemaphorePermit;
use tokio::time::timeout;

use super::Collector;
use super::collector::{TIMEOUT, ask};
use super::holder_page::HolderPage;
use super::report::{Report, ReportRequest};

/// The answer to `GET /v1/top`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterTop {
    /// The cluster's name.
    pub cluster: String,
    /// Whether the caller sees only the connections of its own token.
    pub is_limited: bool,
    /// Every member, whether it has answered or not.
    pub nodes: Vec<NodeRow>,
    /// The clients of the members that have answered.
    #[serde(flatten)]
    pub top: Top,
}

/// The answer to `GET /v1/events`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Events {
    /// Whether the events that name keys, tokens or clients are left out.
    pub is_limited: bool,
    /// Every member, whether it has answered or not.
    pub nodes: Vec<NodeRow>,
    /// Oldest first.
    pub events: Vec<NodeEvent>,
}

/// A record of a node's event log.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeEvent {
    /// What has happened.
    #[serde(flatten)]
    pub record: Record,
    /// The node that has recorded it.
    pub node: u64,
}

/// A member that was asked.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeRow {
    /// The member's id.
    pub node: u64,
    /// Why its part is missing, if it is.
    pub missing: Option<String>,
}

impl Collector {
    /// Reports on the clients of all members. The caller has checked the rights.
    pub(crate) async fn top(&self, question: Question) -> Result<ClusterTop, Failure> {
        let Question { scope, order, .. } = question;
        let request = ReportRequest { top: Some(question), ..ReportRequest::default() };
        let (nodes, tops) = self.ask_all(request, |report| report.top).await?;
        Ok(ClusterTop {
            cluster: self.0.dialler.node_status.cluster().to_owned(),
            is_limited: scope != Scope::All,
            nodes,
            top: Top::of_nodes(tops.into_iter().map(|(_, top)| *top).collect(), order),
        })
    }

    /// Merges the members' event logs from a time on.
    pub(crate) async fn events(&self, since_ms: u64, scope: Scope) -> Result<Events, Failure> {
        let request = ReportRequest { event_log_ms: Some(since_ms), ..ReportRequest::default() };
        let (nodes, event_logs) = self.ask_all(request, |report| report.event_log).await?;
        let is_limited = scope != Scope::All;
        let mut events = Vec::new();
        for (node, records) in event_logs {
            let shown = records.into_iter().filter(|it| !is_limited || it.is_for_everybody());
            events.extend(shown.map(|record| NodeEvent { record, node }));
        }
        events.sort_by_key(|event| event.record.time_ms);
        Ok(Events { is_limited, nodes, events })
    }

    /// Finds who holds `lease`, or with 0 the leases from `first_lease` on.
    pub(crate) async fn holders(
        &self,
        lease: u64,
        first_lease: u64,
        scope: Scope,
    ) -> Result<(Vec<NodeRow>, HolderPage), Failure> {
        let holders = Some((lease, scope));
        let request = ReportRequest { holders, first_lease, ..ReportRequest::default() };
        let (nodes, found) =
            self.ask_all(request, |it| Some((it.holders?, it.more_holders))).await?;
        Ok((nodes, HolderPage::of(found.into_iter().map(|(_, part)| part))))
    }

    /// Returns a row for every member, and the `part` of each answer.
    async fn ask_all<T>(
        &self,
        request: ReportRequest,
        part: fn(Report) -> Option<T>,
    ) -> Result<(Vec<NodeRow>, Vec<(u64, T)>), Failure> {
        let _turn = self.take_turn().await?;
        let ids = self.all_nodes();
        let reports = join_all(ids.iter().map(|id| self.ask_node(*id, request.clone()))).await;
        let (mut nodes, mut parts) = (Vec::new(), Vec::new());
        for (id, report) in ids.into_iter().zip(reports) {
            let found = report
                .and_then(|it| part(it).ok_or_else(|| "sent an incomplete report".to_owned()));
            nodes.push(NodeRow { node: id.0, missing: found.as_ref().err().cloned() });
            parts.extend(found.map(|found| (id.0, found)));
        }
        Ok((nodes, parts))
    }

    /// The status of each node that answers in time.
    pub(crate) async fn statuses(&self) -> Vec<Status> {
        let _turn = self.0.surveys.acquire().await;
        let ask = |id| self.ask_node(id, ReportRequest::default());
        let reports = join_all(self.all_nodes().into_iter().map(ask)).await;
        reports.into_iter().flatten().map(|report| report.status).collect()
    }

    /// The members, and this node even if it is still joining or was removed.
    fn all_nodes(&self) -> Vec<NodeId> {
        let node_status = &self.0.dialler.node_status;
        let mut ids: Vec<NodeId> = node_status.members().iter().map(|member| member.id).collect();
        ids.extend(Some(node_status.node()).filter(|own| !ids.contains(own)));
        ids
    }

    /// Closes a member's connection from an address. The caller has checked the rights.
    pub(crate) async fn close(
        &self,
        node: NodeId,
        address: &str,
        scope: Scope,
    ) -> Result<(), Failure> {
        let node_status = &self.0.dialler.node_status;
        if node != node_status.node()
            && node_status.members().iter().all(|member| member.id != node)
        {
            return Err(Failure::new(ErrorCode::NotFound, format!("n{node} is not a member")));
        }
        let _turn = self.take_turn().await?;
        let close = Some((address.to_owned(), scope));
        let report = self.ask_node(node, ReportRequest { close, ..ReportRequest::default() }).await;
        let (code, why) = match report.map(|report| report.has_closed == Some(true)) {
            Ok(true) => return Ok(()),
            Ok(false) => (ErrorCode::NotFound, format!("has no connection from {address}")),
            Err(why) => {
                (ErrorCode::UnknownOutcome, format!("{why}: the connection may still be open"))
            }
        };
        Err(Failure::new(code, format!("n{node} {why}")))
    }

    async fn take_turn(&self) -> Result<SemaphorePermit<'_>, Failure> {
        // A node in quarantine learns of no revoked token.
        self.0.dialler.node_status.shared.require_trust()?;
        let turn = timeout(TIMEOUT, self.0.surveys.acquire()).await.ok().and_then(Result::ok);
        let text = "too many callers ask this node about its clients: retry after a pause";
        turn.ok_or_else(|| Failure::new(ErrorCode::Overloaded, text))
    }

    /// Asks one node. The error's text is written to follow the node's name in a sentence.
    async fn ask_node(&self, id: NodeId, request: ReportRequest) -> Result<Report, String> {
        let dialler = &self.0.dialler;
        let asking = async {
            if id == dialler.settings.id {
                let report = self.0.reporter.report(request).await;
                return report.ok_or_else(|| "is stopping".to_owned());
            }
            let address =
                dialler.node_status.membership().1.member(id).map(|member| member.peer.clone());
            let mut dial = dialler.report(id, address.ok_or("was removed")?);
            let mut socket = connect(&mut dial, TIMEOUT).await.map_err(|it| it.why)?;
            ask(&mut socket, request).await.map_err(|it| it.why)
        };
        match timeout(TIMEOUT, asking).await {
            Ok(report) => report.map_err(|why| format!("does not answer ({why})")),
            Err(_) => Err(format!("does not answer within {} s", TIMEOUT.as_secs())),
        }
    }
}

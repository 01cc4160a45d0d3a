//! Answers the program that runs a node, without a socket or a token.

use std::sync::{Arc, OnceLock};

use quorate_actors::monitoring::metrics::Format;
use quorate_actors::node_status::leadership::KnownLeader;
use quorate_actors::runtime::supervisor;
use quorate_protocol::types::{ClusterId, Index, Membership};
use quorate_protocol::wire::client::{Failure, Status};
use tokio::sync::watch;

use crate::etcd::Api;
use crate::http::metrics;
use crate::routes::Parts;

/// A handle to the node that [`run`](crate::run::run) starts. It keeps the node's files open. Its
/// methods return `None` until the actors have started.
#[derive(Clone, Default)]
pub struct Probe(pub(crate) Arc<OnceLock<Parts>>);

/// The state of a running node.
#[derive(Debug)]
pub struct Alive {
    /// Why the node is not ready, as `/readyz` reports it.
    pub not_ready: Option<String>,
    /// Whether one of its threads is stuck.
    pub is_stuck: bool,
    /// Whether the node leads.
    pub leads: bool,
    /// Whether the node knows a leader.
    pub has_leader: bool,
}

impl Probe {
    /// The node's state. Call it on a thread of the node.
    #[must_use]
    pub fn check(&self) -> Option<Alive> {
        let node_status = &self.0.get()?.actors.node_status;
        let not_ready = node_status.not_ready();
        Some(Alive {
            is_stuck: not_ready.is_some() && supervisor::stuck().is_some(),
            not_ready,
            leads: node_status.leads(),
            has_leader: node_status.leader().is_some(),
        })
    }

    /// Updates this node's addresses in the cluster, if the cluster has different ones on record.
    ///
    /// # Errors
    /// If the cluster refuses the change, or cannot commit it.
    pub async fn record_addresses(&self) -> Result<(), Failure> {
        let Some(parts) = self.0.get() else { return Ok(()) };
        parts.actors.record_addresses().await
    }

    /// A channel that reports the leader that this node knows, and each later change.
    #[must_use]
    pub fn leaders(&self) -> Option<watch::Receiver<KnownLeader>> {
        Some(self.0.get()?.actors.node_status.leadership.subscribe())
    }

    /// A channel that reports each later change of the members.
    #[must_use]
    pub fn changes_of_members(&self) -> Option<watch::Receiver<()>> {
        Some(self.0.get()?.actors.node_status.leadership.members.subscribe())
    }

    /// The cluster's id, the last index in this node's log, and the members at that index. `None`
    /// also if the node has lost its data directory, where nothing may be saved then.
    #[must_use]
    pub fn membership(&self) -> Option<(ClusterId, Index, Membership)> {
        let Parts { actors, settings, .. } = self.0.get()?;
        let node_status = &actors.node_status;
        (!node_status.shared.is_directory_lost()).then(|| {
            let raft = node_status.raft();
            (settings.cluster_id, raft.last_index, raft.membership.clone())
        })
    }

    /// This node's status.
    #[must_use]
    pub fn status(&self) -> Option<Status> {
        Some(self.0.get()?.actors.gateway.figures())
    }

    /// The status of this node and of each other member that answers in time.
    pub async fn statuses(&self) -> Option<Vec<Status>> {
        Some(self.0.get()?.collector.statuses().await)
    }

    /// The metrics, in Prometheus's text format.
    #[must_use]
    pub fn metrics(&self) -> Option<String> {
        let Parts { actors, etcd, connections, .. } = self.0.get()?;
        let api = Api::new(actors, Arc::clone(etcd));
        let status = actors.gateway.figures();
        Some(metrics::text(
            &actors.gateway,
            &actors.node_status,
            &status,
            connections,
            &api,
            Format::Prometheus,
            |_| true,
        ))
    }
}

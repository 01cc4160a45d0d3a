//! What the parts of a node publish for each other. No thread ever waits here.
//!
//! [`NodeStatus`] has all of it, for the code that judges or describes the whole node: the status,
//! the probes, the alarms, the metrics and the handshake. An actor gets only the parts that its
//! `NodeParts` lists, from `actors/lifecycle/node_parts.rs`.
//!
//! | published by | part |
//! |---|---|
//! | Raft's thread | Raft's status, `leadership`, `peers`, `first_start` |
//! | StateMachineActor | the state's applied summary |
//! | SnapshotActor | `transfers` |
//! | MetadataActor | `metadata` |
//! | EventStoreActor | `event_store` |
//! | the thread that measures each | `space`, `findings`, `latencies`, the members' levels and capacities |
//!
//! Raft's status may be a few milliseconds old here, so use it only for decisions that the replica
//! checks again. The applied summary is exact: it is published before anything is answered that
//! depends on it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use quorate_core::capacity::Capacities;
use quorate_core::feature_levels::Levels;
use quorate_core::replica::Shared;
use quorate_protocol::types::{ClusterId, NodeId, StoreId};
use quorate_protocol::wire::client::{Failure, Leader};
use quorate_raft::Status;
use quorate_sync::Current;

use crate::events::event_log;
use crate::runtime::clock::Clock;
use crate::runtime::sockets::tls::Tls;
use crate::settings::{Exposure, Settings};

pub mod cluster_conflicts;
pub mod duplicate_members;
pub mod event_store_handle;
pub mod findings;
pub mod first_start;
#[cfg(test)]
pub(crate) mod fixture;
pub mod former_addresses;
pub mod latencies;
pub mod leadership;
pub mod level_exchange;
mod members;
pub mod metadata_handle;
pub mod peer_links;
pub mod peer_traffic;
mod readiness;
mod report;
pub mod scrub_handle;
pub mod shutdown_stage;
pub mod space;
pub mod transfers;

use event_store_handle::EventStore;
use first_start::FirstStartGate;
use latencies::Latencies;
pub use members::MembershipStatus;
use metadata_handle::Metadata;
use peer_links::PeerLinks;
pub use readiness::{Check, LOGINS_AWAITED, STATE_HANGS};
pub use report::ClusterTime;
pub(crate) use report::StatusReporter;
use scrub_handle::ScrubHandle;
use space::{MemoryGauge, Space};
use transfers::Transfers;

/// The state that all parts of a node can read.
#[derive(Debug)]
pub struct NodeStatus {
    /// The node's clock.
    pub clock: Clock,
    /// What the replica publishes: Raft's status, the state's applied summary, the levels and the
    /// quota.
    pub shared: Arc<Shared>,
    /// The changes of leader and members.
    pub leadership: leadership::Leadership,
    /// What is known of the connections to other nodes.
    pub peers: Arc<PeerLinks>,
    /// The snapshots and backups on their way.
    pub transfers: Arc<Transfers>,
    /// The used and the free disk space.
    pub space: Arc<Space>,
    /// Whether a node without data takes part yet.
    pub first_start: FirstStartGate,
    /// How far a planned stop has come.
    pub shutdown_stage: Arc<shutdown_stage::ShutdownStage>,
    /// What the node's checks of itself have found.
    pub findings: Arc<findings::SharedFindings>,
    /// The node's certificates.
    pub tls: Tls,
    /// The way to the events and the event log.
    pub event_store: EventStore,
    /// The way to the small files of the data directory.
    pub(crate) metadata: Metadata,
    /// Recent latencies of writes and log syncs.
    pub latencies: Arc<Latencies>,
    /// Until this moment the node counts as caught up, even if it lags a little.
    pub(crate) keeps_up_until: AtomicU64,
    /// The way to the thread that rebuilds a damaged state.
    pub scrub: ScrubHandle,
    awaits_logins: AtomicBool,
    identity: Identity,
}

#[derive(Debug)]
struct Identity {
    cluster: String,
    cluster_id: ClusterId,
    version: String,
    directory_level: u64,
    exposure: Exposure,
    agreed: BTreeMap<String, String>,
    is_on_tmpfs: bool,
    memory: MemoryGauge,
}

impl NodeStatus {
    /// Creates the status of a starting node.
    pub(crate) fn new(
        clock: Clock,
        settings: &Settings,
        raft: Status,
        space: Space,
        event_store: EventStore,
        metadata: Metadata,
    ) -> Self {
        let capacities = Capacities::new(settings.id, settings.room.capacity, settings.room.policy);
        let shared = Arc::new(Shared::new(raft, Levels::default(), capacities));
        Self {
            clock,
            scrub: ScrubHandle::new(&shared),
            shared,
            leadership: leadership::Leadership::default(),
            peers: Arc::default(),
            transfers: Arc::default(),
            space: Arc::new(space),
            first_start: FirstStartGate::default(),
            shutdown_stage: Arc::default(),
            findings: Arc::default(),
            tls: settings.tls.clone(),
            event_store,
            metadata,
            latencies: Arc::default(),
            keeps_up_until: AtomicU64::new(0),
            awaits_logins: AtomicBool::new(
                settings.web.root_password.is_some()
                    || settings.web.exposure.first_tokens.is_some(),
            ),
            identity: Identity {
                cluster: settings.cluster.clone(),
                cluster_id: settings.cluster_id,
                version: settings.version.clone(),
                directory_level: settings.directory_level,
                exposure: settings.web.exposure.clone(),
                agreed: settings.agreed.clone(),
                is_on_tmpfs: settings.is_on_tmpfs,
                memory: MemoryGauge::new(settings.room),
            },
        }
    }

    /// The latest published Raft status.
    pub fn raft(&self) -> Current<Status> {
        self.shared.status()
    }

    /// The cluster's name.
    pub fn cluster(&self) -> &str {
        &self.identity.cluster
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> ClusterId {
        self.identity.cluster_id
    }

    /// The binary's version.
    pub fn version(&self) -> &str {
        &self.identity.version
    }

    /// The level that the data directory needed at the start.
    pub(crate) fn directory_level(&self) -> u64 {
        self.identity.directory_level
    }

    /// This node's id.
    pub fn node(&self) -> NodeId {
        self.shared.node()
    }

    /// Whether this node leads, as far as it knows.
    pub fn leads(&self) -> bool {
        self.shared.leads()
    }

    /// The leader and its client address, if known.
    pub fn leader(&self) -> Option<Leader> {
        self.shared.leader()
    }

    /// The error for a request that only the leader can answer.
    pub fn not_leader(&self) -> Failure {
        self.shared.not_leader(|| self.first_start.why_waiting())
    }

    /// The time since the node last lost a leader; `None` if it has lost none since its start.
    pub fn since_leader_lost(&self) -> Option<Duration> {
        self.leadership.since_lost(self.clock.now())
    }

    /// Whether new writes are reaching this node, as far as it knows.
    pub fn is_kept_up(&self) -> bool {
        let now = self.clock.now();
        self.raft().is_kept_up(now)
    }

    /// Whether the other members may have a working quorum without this node. A silent peer may be
    /// cut off or down, so a peer counts as down only if its machine refuses connections.
    pub fn others_may_serve(&self) -> bool {
        self.raft()
            .others_may_serve(|peer| self.peers.traffic.of(peer).is_down.load(Ordering::Relaxed))
    }

    /// The time since this node heard from the leader, or, on the leader, from a quorum.
    pub fn contact_age(&self) -> Option<Duration> {
        let now = self.clock.now();
        self.raft().leader_contact.map(|contact| now.since(contact))
    }

    /// The store id, as applied here.
    pub fn store(&self) -> StoreId {
        self.shared.applied_summary().store
    }

    /// The store id for entity tags and etcd's headers, which always need one. The cluster's
    /// id is used until the store has an id, which its first leader gives it.
    pub fn store_or_stand_in(&self) -> StoreId {
        Some(self.store()).filter(|store| store.is_known()).unwrap_or(StoreId(self.cluster_id().0))
    }

    /// Notes that a client has received the end of a backup of this revision.
    pub fn note_backup(&self, revision: u64) {
        self.event_store
            .record(event_log::BACKUP, format!("A backup of revision {revision} was sent."));
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.transfers.backed_up.set(Some(now.as_secs()));
    }
}

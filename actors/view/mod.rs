//! What all parts of a node can read without asking an actor.
//!
//! Raft's status may be a few milliseconds old here, so use it only for decisions that the core checks
//! again. The tokens, the store and the read index are exact: each is published before anything is
//! answered that depends on it.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use quorate_core::gateway::Freshness;
use quorate_core::raft::{RoleKind, Status};
use quorate_core::types::{ClusterId, Moment, NodeId, StoreId};
use quorate_core::wire::client::Leader;

use crate::runtime::clock::Clock;
use crate::settings::Settings;
use crate::sockets::tls::Tls;

mod capacity;
pub mod conflicts;
pub mod departure;
pub mod duplicates;
pub mod events;
pub mod findings;
pub mod first_start;
pub mod former;
mod forwarded;
pub mod leadership;
pub mod levels;
pub mod links;
mod members;
pub mod pulse;
mod readiness;
pub mod refusals;
pub mod space;
pub(crate) mod state;
mod status;
pub mod tokens;
pub mod traffic;

use capacity::Quota;
use events::EventLog;
use first_start::Gate;
use forwarded::Forwarded;
use levels::Levels;
use links::{ReturnPaths, RoundTrips};
pub use members::Standing;
use pulse::Pulses;
use space::Space;
use state::SharedState;
use status::leader_of;

/// The value of [`View::receiving`] while no snapshot is being received.
pub const NOT_RECEIVING: u64 = 101;

/// The state that all parts of a node can read.
#[derive(Debug)]
pub struct View {
    /// The node's clock.
    pub clock: Clock,
    /// See [`Freshness::confirmed`].
    confirmed: AtomicU64,
    /// Bytes of the log on disk.
    pub log_bytes: AtomicU64,
    /// The free disk space.
    pub space: Space,
    /// Bytes of the checkpoint on disk.
    pub checkpoint_bytes: AtomicU64,
    /// The progress of each outgoing snapshot, in percent.
    pub sending: Mutex<BTreeMap<NodeId, u64>>,
    /// The progress of the incoming snapshot in percent, or [`NOT_RECEIVING`].
    pub receiving: AtomicU64,
    /// The highest index of a snapshot that a leader has offered. Heartbeats do not show a follower
    /// how far it is behind, because their commit index ends where its log does.
    pub(crate) offered: AtomicU64,
    /// The stages of a planned stop before `stopping`.
    pub departure: departure::Departure,
    /// Set once the node takes no more requests.
    pub stopping: AtomicBool,
    /// Whether a node without data takes part yet.
    pub first_start: Gate,
    /// The changes of leader.
    pub leadership: leadership::Leadership,
    /// The feature levels that the other nodes support.
    pub levels: Levels,
    pub(crate) state: SharedState,
    /// The cluster's quota.
    pub quota: Quota,
    /// The tokens and their rights, as applied here.
    pub access: tokens::AppliedAccess,
    /// The node's certificates.
    pub tls: Tls,
    /// Recent Raft events.
    pub events: EventLog,
    /// Recent latencies of writes and log syncs.
    pub pulses: Pulses,
    /// The round trips to the peers.
    pub round_trips: RoundTrips,
    /// What the connections to the peers have carried.
    pub traffic: traffic::Traffic,
    /// When the node last ceased to know a leader; 0 if it never did.
    leader_lost: AtomicU64,
    pub(crate) forwarded: Forwarded,
    /// The way back on each incoming Raft connection.
    pub return_paths: ReturnPaths,
    /// On a leader, the highest index that any node may have applied.
    pub(crate) read_index: AtomicU64,
    /// The peers that belong to another cluster, or to another founding of this one.
    pub conflicts: conflicts::Conflicts,
    /// What the node's checks of itself have found.
    pub findings: findings::Findings,
    /// The members that are connected twice.
    pub duplicates: duplicates::Duplicates,
    /// When a backup was last downloaded to its end, in seconds since 1970; 0 if none was.
    pub(crate) backed_up: AtomicU64,
    /// The client addresses of recently removed members.
    pub former: former::FormerAddresses,
    cluster: String,
    cluster_id: ClusterId,
    version: String,
    raft: Mutex<Status>,
    members_changed: AtomicU64,
}

impl View {
    /// Creates the view of a starting node.
    #[must_use]
    pub fn new(clock: Clock, settings: &Settings, raft: Status, space: Space) -> Self {
        Self {
            clock,
            confirmed: AtomicU64::new(0),
            log_bytes: AtomicU64::new(0),
            space,
            checkpoint_bytes: AtomicU64::new(0),
            sending: Mutex::default(),
            receiving: AtomicU64::new(NOT_RECEIVING),
            offered: AtomicU64::new(0),
            departure: departure::Departure::default(),
            traffic: traffic::Traffic::default(),
            leader_lost: AtomicU64::new(0),
            tls: settings.tls.clone(),
            stopping: AtomicBool::new(false),
            access: tokens::AppliedAccess::default(),
            first_start: Gate::default(),
            leadership: leadership::Leadership::default(),
            levels: Levels::default(),
            state: SharedState::default(),
            quota: Quota::new(settings.id, &settings.room),
            events: EventLog::default(),
            pulses: Pulses::default(),
            round_trips: RoundTrips::default(),
            forwarded: Forwarded::default(),
            return_paths: ReturnPaths::default(),
            read_index: AtomicU64::new(0),
            conflicts: conflicts::Conflicts::default(),
            findings: findings::Findings::default(),
            duplicates: duplicates::Duplicates::default(),
            backed_up: AtomicU64::new(0),
            former: former::FormerAddresses::default(),
            cluster: settings.cluster.clone(),
            cluster_id: settings.cluster_id,
            version: settings.version.clone(),
            raft: Mutex::new(raft),
            members_changed: AtomicU64::new(0),
        }
    }

    /// The latest published Raft status, without a copy.
    pub fn lock(&self) -> MutexGuard<'_, Status> {
        self.raft.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Publishes a new Raft status.
    pub fn update(&self, status: Status) {
        self.leadership.publish(&status);
        let mut raft = self.lock();
        let leads = |status: &Status| status.role == RoleKind::Leader;
        let same = raft.membership_committed == status.membership_committed
            && leads(&raft) == leads(&status)
            && raft.membership == status.membership;
        let old = std::mem::replace(&mut *raft, status);
        if old.leader.is_some() && raft.leader.is_none() {
            self.leader_lost.store(self.clock.now().0, Ordering::Relaxed);
        }
        if !same {
            self.former.remember(&old.membership, self.clock.now());
            self.members_changed.fetch_add(1, Ordering::SeqCst);
        }
    }

    /// The latest published Raft status.
    pub fn raft(&self) -> Status {
        self.lock().clone()
    }

    /// The cluster's name.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> ClusterId {
        self.cluster_id
    }

    /// The binary's version.
    pub fn version(&self) -> &str {
        &self.version
    }

    /// This node's id.
    pub fn node(&self) -> NodeId {
        self.lock().id
    }

    /// Whether this node leads, as far as it knows.
    pub fn leads(&self) -> bool {
        self.lock().role == RoleKind::Leader
    }

    /// The leader and its client address, if known.
    pub fn leader(&self) -> Option<Leader> {
        let raft = self.lock();
        raft.leader.and_then(|id| leader_of(&raft, id))
    }

    /// The time since the node last lost a leader; `None` if it has lost none since its start.
    pub fn since_leader_lost(&self) -> Option<Duration> {
        let lost = self.leader_lost.load(Ordering::Relaxed);
        (lost != 0).then(|| self.clock.now().since(Moment(lost)))
    }

    /// Records that everything committed before `asked` is applied here.
    pub(crate) fn note_confirmed(&self, asked: Moment) {
        self.confirmed.fetch_max(asked.0, Ordering::AcqRel);
    }

    /// Asks a question that depends on the age of this node's state.
    pub(crate) fn freshness<T>(&self, now: Moment, ask: impl FnOnce(&Freshness<'_>) -> T) -> T {
        let confirmed = Moment(self.confirmed.load(Ordering::Acquire));
        let is_founding = self.first_start.is_closed();
        ask(&Freshness { now, raft: &self.lock(), is_founding, confirmed })
    }

    /// Whether new writes are reaching this node, as far as it knows.
    pub fn is_kept_up(&self) -> bool {
        let now = self.clock.now();
        self.lock().is_kept_up(now)
    }

    /// Whether a quorum may be at work without this node. A silent peer may be cut off or down, so
    /// only one whose machine refuses connections counts as down.
    pub fn others_may_serve(&self) -> bool {
        self.lock().others_may_serve(|peer| self.traffic.of(peer).is_down.load(Ordering::Relaxed))
    }

    /// The time since this node heard from the leader, or, on the leader, from a quorum.
    pub fn contact_age(&self) -> Option<Duration> {
        let now = self.clock.now();
        self.lock().leader_contact.map(|contact| now.since(contact))
    }

    /// The store's number, as applied here.
    pub fn store(&self) -> StoreId {
        self.state.mark().store
    }

    /// The number in entity tags and etcd's headers, which cannot leave it out. The cluster's id
    /// stands in until the store has a number, which it gets only once no member runs 0.1.0.
    pub fn store_or_stand_in(&self) -> StoreId {
        Some(self.store()).filter(|store| store.is_known()).unwrap_or(StoreId(self.cluster_id.0))
    }

    /// Notes that a client has received the end of a backup.
    pub fn note_backup(&self) {
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        self.backed_up.store(now.as_secs(), Ordering::Relaxed);
    }

    /// The revision of a restored store, until its first leader has raised it.
    pub(crate) fn backup_revision(&self) -> Option<u64> {
        let mark = self.state.mark();
        mark.awaits_revision.then_some(mark.summary.revision)
    }
}

//! What a replica's threads publish, and the decisions that any thread may make from it.
//!
//! Raft's status is as old as the last tick here, so use it only for decisions that the replica
//! checks again. The applied summary and the read index are exact: each is published before
//! anything is answered that depends on it. Nothing here waits for another thread.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use super::{Effects, Host, refusals};
use crate::applied_watermark::AppliedWatermark;
use crate::capacity::Capacities;
use crate::corruption_check::CorruptionCheck;
use crate::feature_levels::Levels;
use crate::full_store::{Full, LeaseRoom};
use crate::gateway::{Freshness, ReadRoute, Upgrade, Way};
use crate::handshake::StoreNumber;
use crate::member_names::Names;
use crate::store_presence::{StoreBegins, StorePresence};
use quorate_protocol::types::{Index, Moment, NodeId, StoreId};
use quorate_protocol::wire::client::{Failure, Leader, Mode};
use quorate_raft::{Refusal, RoleKind, Status, Trust};
use quorate_state::kv::copy::CopyState;
use quorate_state::kv::{Reach, ReadOp, Retention, StateMachine, Summary};
use quorate_sync::{Current, Published};

/// How far the state has got. It changes before any reader sees the new state.
#[derive(Clone, Copy, Debug)]
pub struct AppliedSummary {
    /// The state's figures.
    pub summary: Summary,
    /// The history's figures.
    pub history: Reach,
    /// The store id.
    pub store: StoreId,
    /// How far the copy of another store has got.
    pub copy: Option<CopyState>,
    /// See [`StateMachine::answerable`].
    pub answerable: Index,
    /// See [`StateMachine::awaits_revision`].
    pub awaits_revision: bool,
    /// See [`StateMachine::used_level`].
    pub used_level: u64,
    /// Whether every client needs a token or a login.
    pub requires_tokens: bool,
    /// Whether the state has reached the node's applied watermark. [`Shared`] clears it unless the
    /// state is also the store, and is trusted.
    pub is_above_watermark: bool,
}

impl AppliedSummary {
    /// The applied summary of a state on a node with this applied watermark.
    #[must_use]
    pub fn of(state: &StateMachine, watermark: AppliedWatermark) -> Self {
        Self {
            summary: state.summary(),
            history: state.history().reach(),
            store: state.store(),
            copy: state.copy(),
            answerable: state.answerable(),
            awaits_revision: state.awaits_revision(),
            used_level: state.used_level(),
            requires_tokens: state.access().mode() == Mode::Require,
            is_above_watermark: watermark.is_reached_by(state.position()),
        }
    }

    /// The revision of a restored store, until its first leader has raised it.
    #[must_use]
    pub fn backup_revision(&self) -> Option<u64> {
        self.awaits_revision.then_some(self.summary.revision)
    }
}

/// The part of a replica that all threads of its node can read.
#[derive(Debug)]
pub struct Shared {
    /// How the state compares with the peers'.
    pub comparison: CorruptionCheck,
    /// What the members call themselves.
    pub names: Names,
    status: Published<Status>,
    applied: Published<AppliedSummary>,
    store: Published<StoreNumber>,
    store_begins: Published<StoreBegins>,
    has_store: AtomicBool,
    levels: Published<Levels>,
    capacities: Published<Capacities>,
    /// On a leader, the highest index that any node may have applied.
    read_index: AtomicU64,
    /// See [`Freshness::confirmed`].
    confirmed: AtomicU64,
    is_directory_lost: AtomicBool,
}

impl Shared {
    /// For a starting node. It answers nothing from its state before the first
    /// [applied summary](Self::set_applied_summary).
    #[must_use]
    pub fn new(status: Status, levels: Levels, capacities: Capacities) -> Self {
        let empty = AppliedSummary::of(&StateMachine::new(), AppliedWatermark::default());
        Self {
            comparison: CorruptionCheck::default(),
            names: Names::default(),
            status: Published::new(status),
            applied: Published::new(AppliedSummary { is_above_watermark: false, ..empty }),
            store: Published::new(StoreNumber::default()),
            store_begins: Published::default(),
            has_store: AtomicBool::new(false),
            levels: Published::new(levels),
            capacities: Published::new(capacities),
            read_index: AtomicU64::new(0),
            confirmed: AtomicU64::new(0),
            is_directory_lost: AtomicBool::new(false),
        }
    }

    // ---- Raft ----

    /// The latest published status.
    pub fn status(&self) -> Current<Status> {
        self.status.get()
    }

    pub(super) fn set_status(&self, status: Status) {
        self.status.set(status);
    }

    /// This node's id.
    pub fn node(&self) -> NodeId {
        self.status().id
    }

    /// Whether this node leads, as far as it knows.
    pub fn leads(&self) -> bool {
        self.status().role == RoleKind::Leader
    }

    /// The leader and its client address, if known.
    pub fn leader(&self) -> Option<Leader> {
        let status = self.status();
        let id = status.leader?;
        status.membership.member(id).map(|member| Leader { id, address: member.client.clone() })
    }

    /// The error for a refusal of Raft. `awaited` is [`Host::awaited_at_first_start`].
    ///
    /// [`Host::awaited_at_first_start`]: super::Host::awaited_at_first_start
    pub fn failure(&self, refusal: Refusal, awaited: impl FnOnce() -> Option<String>) -> Failure {
        let own = self.node();
        let failure = match (refusal == Refusal::NoLeader).then(awaited) {
            Some(Some(awaited)) => refusals::at_first_start(own, &awaited),
            Some(None) if self.is_directory_lost() => return refusals::lost_directory(own),
            Some(None) | None => refusals::of_raft(refusal, own),
        };
        Failure { leader: self.leader(), ..failure }
    }

    /// The error for a request that only the leader can answer.
    pub fn not_leader(&self, awaited: impl FnOnce() -> Option<String>) -> Failure {
        let leader = self.leader().map(|leader| leader.id);
        self.failure(leader.map_or(Refusal::NoLeader, Refusal::NotLeader), awaited)
    }

    /// Whether the node must stay out of Raft and write nothing to its disk.
    pub fn is_directory_lost(&self) -> bool {
        self.is_directory_lost.load(Ordering::Relaxed)
    }

    /// Reports that the data directory is lost or back. The replica reacts at its next tick.
    pub fn set_directory_lost(&self, is_lost: bool) {
        self.is_directory_lost.store(is_lost, Ordering::Relaxed);
    }

    // ---- the store id ----

    /// Which store the node belongs to. It may know that before its state does.
    pub fn store_number(&self) -> StoreNumber {
        self.store.copy()
    }

    /// Sets what a starting node knows from its disk.
    pub fn start_store(&self, store: StoreNumber) {
        self.store.set(store);
    }

    /// See [`StoreNumber::adopt`].
    pub fn adopt_store(&self, theirs: StoreId, has_met: bool) -> bool {
        self.store.update(|store| store.adopt(theirs, has_met))
    }

    /// Keeps a drain's effects within the node's store. Returns whether the number is committed.
    pub(super) fn keep_to_store<H: Host>(&self, effects: &mut Effects<H>) -> bool {
        let applied = self.applied.get().store;
        let (followed, store) = self.store.update(|it| (it.follow(applied, effects), *it));
        store.hold_back(effects);
        if let Err(other) = followed {
            let halt = Some(refusals::other_store(self.node(), store.number(), other));
            *effects = Effects { halt, ..Effects::default() };
        }
        store.is_committed()
    }

    // ---- whether there is a store ----

    /// What the node must apply before it has a store.
    pub fn store_begins(&self) -> StoreBegins {
        self.store_begins.copy()
    }

    /// Call it before the state gets that far: at the start, and when a leader has told it.
    pub fn set_store_begins(&self, begins: StoreBegins) {
        self.store_begins.set(begins);
    }

    /// Whether the node has a store. Once it has, it keeps it until the process ends.
    pub fn has_store(&self) -> bool {
        self.has_store.load(Ordering::Acquire)
    }

    /// Whether the node has a store, and why not.
    pub fn store_presence(&self) -> StorePresence {
        if self.has_store() {
            StorePresence::Present
        } else {
            StorePresence::missing(&self.status())
        }
    }

    /// Refuses whatever needs the cluster's keys or tokens, if the node does not have them.
    ///
    /// # Errors
    /// If the node has no store.
    pub fn require_store(&self) -> Result<(), Failure> {
        if self.has_store() {
            return Ok(());
        }
        self.store_presence().refusal(self.node(), self.leader()).map_or(Ok(()), Err)
    }

    // ---- reads ----

    /// How far the state has got. A wrong state is new enough for no question.
    pub fn applied_summary(&self) -> AppliedSummary {
        if self.comparison.trust() != Trust::Full {
            return AppliedSummary {
                is_above_watermark: false,
                answerable: Index(0),
                ..self.applied.copy()
            };
        }
        self.applied.copy()
    }

    /// Call it before anything is answered from a new state.
    pub fn set_applied_summary(&self, applied: AppliedSummary) {
        self.comparison.record(applied.summary.applied, applied.summary.hash);
        let known = self.applied.get();
        let has_store = self.store_begins().is_reached_by(applied.summary.applied);
        // Keep the highest level seen, because a snapshot does not record which level its entries
        // needed.
        self.applied.set(AppliedSummary {
            used_level: applied.used_level.max(known.used_level),
            is_above_watermark: applied.is_above_watermark && has_store,
            ..applied
        });
        self.has_store.store(has_store, Ordering::Release);
    }

    pub(super) fn set_read_index(&self, index: Index) {
        self.read_index.store(index.0, Ordering::Release);
    }

    /// The index that a leader at `revision` must apply before it reports a later revision as
    /// missing. The client may have seen that revision at a follower that committed it first.
    pub fn index_for(&self, read: &ReadOp, revision: u64) -> Index {
        let waits = read.min_revision().max(read.revision()) > revision && self.leads();
        Index(if waits { self.read_index.load(Ordering::Acquire) } else { 0 })
    }

    /// Records that everything committed before `asked` is applied here.
    pub fn note_confirmed(&self, asked: Moment) {
        self.confirmed.fetch_max(asked.0, Ordering::AcqRel);
    }

    /// Asks a question that depends on the age of this node's state.
    pub fn freshness<T>(
        &self,
        now: Moment,
        is_bootstrapping: bool,
        ask: impl FnOnce(&Freshness<'_>) -> T,
    ) -> T {
        let confirmed = Moment(self.confirmed.load(Ordering::Acquire));
        ask(&Freshness { now, raft: &self.status(), is_bootstrapping, confirmed })
    }

    /// The route of a client's read that has been admitted; see [`Way::read_route`].
    ///
    /// # Errors
    /// As [`Self::require_state`].
    pub fn read_route(
        &self,
        way: Way,
        op: &ReadOp,
        has_session: bool,
        now: Moment,
        is_bootstrapping: bool,
    ) -> Result<ReadRoute, Failure> {
        self.require_state()?;
        Ok(self.freshness(now, is_bootstrapping, |node| {
            way.read_route(has_session, op.consistency(), op.max_age_ms(), node)
        }))
    }

    /// Whether a watch may begin. It may not on a node without a store, which is about to get all
    /// earlier writes: the watch would report them as new. Nor may it in a restored store that is
    /// about to skip revisions, which would look like a gap. Without its data directory, a node
    /// cannot read the history.
    pub fn admits_watches(&self) -> bool {
        let applied = self.applied_summary();
        applied.is_above_watermark && applied.answerable > Index(0) && !self.is_directory_lost()
    }

    /// Refuses any use of a wrong state.
    ///
    /// # Errors
    /// If the node is in quarantine.
    pub fn require_trust(&self) -> Result<(), Failure> {
        let is_wrong = self.comparison.trust() != Trust::Full;
        if is_wrong { Err(refusals::wrong_state(self.node())) } else { Ok(()) }
    }

    /// Also refuses a read while the data directory is lost. The read may need an old value from a
    /// file, and that file may come back.
    ///
    /// # Errors
    /// If the node is in quarantine, or the directory is lost.
    pub fn require_state(&self) -> Result<(), Failure> {
        self.require_trust()?;
        if self.is_directory_lost() { Err(refusals::lost_directory(self.node())) } else { Ok(()) }
    }

    // ---- the members' versions ----

    /// What is known of the members' levels.
    pub fn levels(&self) -> Current<Levels> {
        self.levels.get()
    }

    /// Changes that knowledge. `change` may run more than once.
    pub fn change_levels<T>(&self, change: impl FnMut(&mut Levels) -> T) -> T {
        self.levels.update(change)
    }

    /// Whether all features are allowed.
    pub fn allows_everything(&self) -> bool {
        self.levels().allows_everything()
    }

    /// Asks a question that depends on the members' versions.
    pub fn with_upgrade<T>(&self, ask: impl FnOnce(Upgrade<'_>) -> T) -> T {
        if self.allows_everything() {
            return ask(None);
        }
        let status = self.status();
        ask(Some((&self.levels.get(), &status.membership)))
    }

    /// Whether all members support this level, as far as this node knows.
    pub fn members_reach(&self, level: u64) -> bool {
        let status = self.status();
        self.levels.get().reach(level, &status.membership)
    }

    pub(super) fn follow_members(&self) {
        if !self.allows_everything() {
            let status = self.status();
            self.change_levels(|levels| levels.follow_members(&status));
        }
    }

    // ---- the quota ----

    /// What is known of the members' capacities.
    pub fn capacities(&self) -> Current<Capacities> {
        self.capacities.get()
    }

    /// Changes that knowledge. `change` may run more than once.
    pub fn change_capacities(&self, change: impl FnMut(&mut Capacities)) {
        self.capacities.update(change);
    }

    pub(super) fn wanted_retention(&self, history: &Reach) -> Retention {
        let status = self.status();
        self.capacities().wanted(&status.membership, history)
    }

    /// The cluster's quota.
    pub fn quota_bytes(&self) -> u64 {
        self.wanted_retention(&self.applied_summary().history).quota_bytes
    }

    /// Why the store is full, if it is.
    pub fn full(&self) -> Option<Full> {
        self.room().err()
    }

    /// The room for leases, if it is scarce. Fails if the store is full.
    pub(super) fn room(&self) -> Result<Option<LeaseRoom>, Full> {
        let AppliedSummary { summary, history, .. } = self.applied_summary();
        let status = self.status();
        let capacities = self.capacities();
        let quota_bytes = capacities.wanted(&status.membership, &history).quota_bytes;
        Full::of(summary.account, quota_bytes, capacities.lacking_memory(&status.membership))
            .map_or_else(|| Ok(LeaseRoom::if_scarce(summary.account, quota_bytes)), Err)
    }
}

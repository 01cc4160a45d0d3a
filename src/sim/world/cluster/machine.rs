//! One node: its disk and clock, which outlive its process, and how it boots.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use quorate_core::applied_watermark::AppliedWatermark;
use quorate_core::feature_levels::Levels;
use quorate_core::file_consistency::{self, Evidence, StartupCheck};
use quorate_core::fs::memory::{Crash, Faults, MemoryFs};
use quorate_core::gateway::Dispatcher;
use quorate_core::replica::{self, Reads, Replica, Shared};
use quorate_core::store_presence::StoreBegins;
use quorate_core::wal::{Identity, Keep, Options, Recovered, Wal, inspect, scan};
use quorate_protocol::store::StoreError;
use quorate_protocol::types::{
    ClusterId, HardState, Index, Member, Membership, Moment, NodeId, Position, Term,
};
use quorate_raft::{Boot, Config, LogStore, Node, RoleKind, Status};
use quorate_state::kv::{Repack, Spill, StateMachine};
use quorate_state::watch::{Bounds, Publisher};

use super::audit::checkpoint_schedule::Schedule;
use super::audit::unanswered_requests::Waits;
use super::checkpoint::Checkpoint;
use super::corruption_check::Compared;
use super::damage::Damage;
use super::process::{Host, Mailbox, Process};
use super::restarts::WatermarkFile;
use super::timer_checks::{Deadlines, Timers};
use super::value_files::Files;
use crate::chance::Chance;
use crate::host::unlimited;
use crate::plan::{Knobs, Plan, Point, Power};
use crate::world::server::tunnels::Relays;

/// A clock that runs at its own rate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// Parts per million of true time.
    pub(crate) rate: u64,
    /// The clock's initial value plus all jumps, in microseconds.
    offset: u64,
}

impl Clock {
    pub(crate) fn at(self, now: u64) -> Moment {
        let local = u128::from(now) * u128::from(self.rate) / 1_000_000;
        Moment(self.offset + u64::try_from(local).unwrap_or(u64::MAX / 2))
    }

    pub(crate) fn jump(&mut self, us: u64) {
        self.offset += us;
    }
}

/// A crash that happens when the node reaches a crash point.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Armed {
    pub(crate) point: Point,
    pub(crate) power: Power,
    pub(crate) down_ms: u64,
}

/// A node.
pub(crate) struct Machine {
    pub(crate) id: NodeId,
    pub(crate) fs: MemoryFs,
    pub(crate) clock: Clock,
    pub(crate) priority: u16,
    /// Set if its processes have gateways.
    deadlines: Option<Deadlines>,
    /// The node's newest durable checkpoint.
    pub(crate) checkpoint: Option<Checkpoint>,
    pub(crate) files: Arc<Files>,
    pub(crate) watermark_file: WatermarkFile,
    pub(crate) compared: Compared,
    /// Whether the beginning of its log has ever been removed.
    pub(crate) trimmed: bool,
    /// Counts the starts. Events scheduled in an earlier epoch are ignored.
    pub(crate) epoch: u64,
    pub(crate) process: Option<Process>,
    /// Counts the node's disks. Peers use it to detect a replaced disk.
    pub(crate) incarnation: u64,
    /// Whether this is a spare that has not been started yet.
    pub(crate) absent: bool,
    /// Whether the node has never started from its current disk.
    pub(crate) fresh: bool,
    /// Whether the node starts with an empty disk and gets its log from a leader.
    pub(crate) joins: bool,
    /// Whether the node stopped on learning of its removal and is waiting to be restarted.
    pub(crate) retired: bool,
    /// The previous disk's incarnation and the entry that added it, if that disk is still active.
    pub(crate) old_disk: Option<(u64, Index)>,
    /// The peers' incarnations seen so far, by node and by the entry that added it. Survives
    /// restarts.
    pub(crate) met: BTreeMap<(NodeId, Index), u64>,
    /// Whether the node has lost its disk and will not restart.
    pub(crate) gone: bool,
    /// Whether its log is corrupt, which the next start must detect.
    pub(crate) rotten: bool,
    pub(crate) paused_until: u64,
    pub(crate) slow: u64,
    pub(crate) stalled_until: u64,
    pub(crate) directory_lost_until: u64,
    pub(crate) full: bool,
    /// The members' common level, as the disk remembers it.
    pub(crate) common_level: u64,
    pub(crate) armed: Option<Armed>,
    /// A power failure that happens before the next start.
    pub(crate) power_goes: Option<Power>,
    /// How long the node stays down after a disk error.
    pub(crate) down_us: u64,
    pub(crate) chance: Chance,
}

/// The state recovered at a start.
pub(crate) struct Started {
    pub(crate) recovered: Recovered,
    /// The last entry that the checkpoint covers.
    pub(crate) state: Position,
    /// The term and vote, raised to the term of the log or the checkpoint.
    pub(crate) raised: HardState,
    /// The position that the log was reset to, if it was.
    pub(crate) reset: Option<Position>,
}

impl Machine {
    pub(crate) fn new(plan: &Plan, id: NodeId) -> Self {
        let place = usize::try_from(id.0 - 1).unwrap_or(usize::MAX);
        let rate = plan.clock_rates.get(place).copied().unwrap_or(1_000_000);
        let bootstraps = id.0 <= plan.nodes;
        let others = (1..=plan.nodes).map(|other| ((NodeId(other), Index(0)), 1));
        let priority = Chance::stream(plan.seed, "priority", id.0, 0).pick(&[0, 1, 2, 2]);
        Self {
            id,
            priority: if plan.knobs.priorities { priority } else { 0 },
            deadlines: None,
            fs: new_disk(),
            incarnation: 1,
            absent: !bootstraps,
            joins: !bootstraps,
            fresh: true,
            retired: false,
            old_disk: None,
            met: if bootstraps { others.collect() } else { BTreeMap::new() },
            clock: Clock { rate, offset: 1_000_000 * id.0 },
            checkpoint: None,
            files: Arc::default(),
            watermark_file: WatermarkFile::default(),
            compared: Compared::default(),
            trimmed: false,
            epoch: 0,
            process: None,
            gone: false,
            rotten: false,
            paused_until: 0,
            slow: 1,
            stalled_until: 0,
            directory_lost_until: 0,
            common_level: 0,
            full: false,
            armed: None,
            power_goes: None,
            down_us: 0,
            chance: Chance::stream(plan.seed, "machine", id.0, 0),
        }
    }

    /// Prepares the node for a gateway: its processes get a mailbox and an exact clock, and are
    /// checked for T1.
    pub(crate) fn serve_gateway(&mut self, deadlines: Deadlines) {
        self.deadlines = Some(deadlines);
        self.clock.offset = 0;
    }

    /// Replaces the disk with an empty one. The node must be stopped.
    pub(crate) fn replace_disk(&mut self) {
        assert!(!self.is_up(), "the disk of a running node is not replaced");
        self.incarnation += 1;
        self.fs = new_disk();
        self.met.clear();
        self.common_level = 0;
        self.joins = true;
        self.fresh = true;
        self.gone = false;
        self.rotten = false;
        self.retired = false;
        self.checkpoint = None;
        self.files = Arc::default();
        self.watermark_file = WatermarkFile::default();
        self.compared =
            Compared { is_false_witness: self.compared.is_false_witness, ..Compared::default() };
        self.trimmed = false;
        self.full = false;
        self.armed = None;
        self.power_goes = None;
        self.down_us = 0;
    }

    /// Fills a new disk as `quorate restore` does.
    pub(crate) fn restore(
        &mut self,
        state: &StateMachine,
        knobs: &Knobs,
    ) -> Result<(), StoreError> {
        self.checkpoint = Some(Checkpoint::of(state, &self.files).expect("the state is intact"));
        self.fresh = false;
        let (mut wal, _) = Wal::open(Arc::new(self.fs.clone()), self.log_options(knobs))?;
        wal.reset(state.position())?;
        wal.save_hard_state(HardState { term: state.position().term, vote: None })?;
        wal.sync()
    }

    pub(crate) fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// Whether the process has no work in progress.
    pub(crate) fn is_quiet(&self) -> bool {
        self.under_way().is_empty()
    }

    /// Describes the node's work in progress.
    pub(crate) fn under_way(&self) -> Vec<&'static str> {
        let Some(process) = &self.process else { return vec![] };
        let stores = !process.storing.is_empty();
        let all = [
            (process.dirty, "a drain is pending"),
            (!process.handed.is_empty(), "it writes its log"),
            (!process.syncing.is_empty(), "it syncs"),
            (stores, "it makes a checkpoint"),
            (process.installs, "it installs a snapshot"),
            (!process.work.is_empty(), "it applies"),
        ];
        all.into_iter().filter(|(is, _)| *is).map(|(_, what)| what).collect()
    }

    pub(crate) fn leads(&self) -> bool {
        self.status().is_some_and(|status| status.role == RoleKind::Leader)
    }

    pub(crate) fn status(&self) -> Option<&Status> {
        self.process.as_ref().map(|process| &process.status)
    }

    pub(crate) fn term(&self) -> Option<Term> {
        self.status().map(|status| status.term)
    }

    /// Whether the node lacks the checkpoint that its log builds on.
    pub(crate) fn lacks_state(&self) -> bool {
        match self.status() {
            _ if self.compared.quarantine_state.stage.is_quarantine() || self.is_wrong() => true,
            _ if self.process.as_ref().is_some_and(|it| it.shared.require_trust().is_err()) => true,
            Some(status) => status.lacks_state,
            None => self.trimmed && self.checkpoint.is_none(),
        }
    }

    /// The disk's persistent faults.
    fn disk_faults(&self, knobs: &Knobs) -> Faults {
        let space_left = self.full.then_some(0);
        Faults { lies: knobs.lying_disks, space_left, ..Faults::default() }
    }

    pub(crate) fn set_disk_faults(&self, knobs: &Knobs, more: Faults) {
        let lasting = self.disk_faults(knobs);
        let space_left = more.space_left.or(lasting.space_left);
        self.fs.set_faults(Faults { lies: lasting.lies, space_left, ..more });
    }

    /// Simulates a power failure, which discards unsynced data according to `power`.
    pub(crate) fn lose_power(&mut self, power: Power, knobs: &Knobs) {
        let pieces = self.fs.unsynced() as u64;
        let chance = &mut self.chance;
        let count = usize::try_from(chance.below(pieces + 1)).unwrap_or(0);
        let mask = chance.draw();
        let cut = usize::try_from(chance.below(400)).unwrap_or(0);
        match power {
            Power::Process => self.fs.crash(Crash::Nothing),
            Power::Synced => self.fs.crash(Crash::SyncedOnly),
            Power::Prefix => self.fs.crash(Crash::Prefix(count)),
            Power::Subset => self.fs.crash(Crash::Subset(mask)),
            Power::Torn => self.fs.crash(Crash::Torn(count, cut)),
        }
        self.set_disk_faults(knobs, Faults::default());
    }

    /// Reads the disk and starts. At the very first start the disk gets its first entry.
    pub(crate) fn boot(&mut self, plan: &Plan, now: u64) -> Result<(Process, Started), StoreError> {
        let knobs = &plan.knobs;
        self.set_disk_faults(knobs, Faults::default());
        let options = self.log_options(knobs);
        // The node loads only the entries that it needs, but the invariants check the whole log.
        let mut all = inspect(&self.fs, &options)?;
        let is_damaged = self.checkpoint.take_if(|checkpoint| checkpoint.is_damaged).is_some();
        let settled =
            self.checkpoint.as_ref().map_or(Index(0), |checkpoint| checkpoint.position().index);
        let in_pieces = plan.upkeep.loads_in_pieces;
        let bytes = if in_pieces { self.config(plan).piece_bytes() } else { usize::MAX };
        let keep = Keep { after: settled, bytes };
        let found = scan(&self.fs, &options, keep)?;
        let mut state = self.load_state();
        self.follow_startup_check(&found.recovered, (!is_damaged).then_some(&state))?;
        let (mut wal, mut recovered) = Wal::resume(Arc::new(self.fs.clone()), options, found)?;
        if std::mem::take(&mut self.fresh) && !self.joins {
            let first = Boot::first(membership(plan.nodes));
            wal.save_hard_state(first.hard_state)?;
            wal.append(&first.entries)?;
            wal.sync()?;
            recovered.hard_state = first.hard_state;
            recovered.entries = first.entries;
            all = recovered.clone();
        }
        self.epoch += 1;
        let boot = Boot {
            hard_state: recovered.hard_state,
            base: recovered.base,
            unloaded: recovered.unloaded,
            entries: recovered.entries,
            settled: recovered.settled,
            state: state.position(),
            state_membership: state.membership().cloned(),
        };
        let (boot, reset) = boot.reconciled();
        let raised = boot.hard_state;
        if let Some(base) = reset {
            wal.reset(base)?;
        }
        if raised != recovered.hard_state {
            wal.save_hard_state(raised)?;
        }
        wal.sync()?;
        let started = Started { recovered: all, state: state.position(), raised, reset };
        self.trimmed = boot.base.index.0 > boot.settled.entries;
        let recorded = self.watermark_file.found().map(|it| it.entry);
        let watermark = AppliedWatermark::at_start(recorded, &boot);
        let store_begins = StoreBegins::at_start(recorded, &state, &boot);
        let (replica, shared) = self.replica(plan, boot, now);
        shared.set_store_begins(store_begins);
        let spill_bytes = plan.storage.map_or(0, |storage| storage.spill_bytes);
        let publisher = Publisher::of(&mut state, bounds(plan), plan.upkeep.history_bytes);
        let timers = self.deadlines.map(|it| Timers::new(&self.config(plan), it, Moment(now)));
        let process = Process {
            status: replica.node().status(),
            replica,
            reads: Reads::default(),
            waits: Waits::default(),
            schedule: Schedule::new(&plan.upkeep, state.applied()),
            is_leaving: false,
            refuses_requests: false,
            has_followed: false,
            shared,
            since: self.clock.at(now),
            wal,
            state,
            error: self.checkpoint.as_ref().map_or(0, |checkpoint| checkpoint.error),
            damage: Damage::default(),
            repack: Repack::default(),
            frozen: 0..0,
            watermark,
            publisher,
            spill: Spill::new(self.files.clone(), spill_bytes),
            has_quota: false,
            catches_up: false,
            is_secluded: false,
            staged: 0,
            dirty: false,
            handed: VecDeque::new(),
            syncing: Vec::new(),
            trim_after: None,
            work: VecDeque::new(),
            storing: VecDeque::new(),
            stores: false,
            targets: Vec::new(),
            pieces: 0,
            sending: BTreeMap::new(),
            incoming: None,
            received: None,
            installs: false,
            accepted: Index(0),
            held_up: BTreeSet::new(),
            dispatcher: Dispatcher::default(),
            relays: Relays::default(),
            reported: BTreeMap::new(),
            mailbox: timers.map(Mailbox::new),
            leased: Vec::new(),
            rests_until: None,
        };
        Ok((process, started))
    }

    /// Fails unless the startup check lets the node start. `state` is `None` if the checkpoint was
    /// damaged. The check must accept an intact one.
    fn follow_startup_check(
        &self,
        log: &Recovered,
        state: Option<&StateMachine>,
    ) -> Result<(), StoreError> {
        let evidence = Evidence {
            is_initialized: !self.fresh,
            has_joined: self.joins,
            log: Ok(Some(log)),
            checkpoint: state
                .map(|it| file_consistency::Checkpoint::of(it, self.id))
                .ok_or("damaged"),
            applied: self.watermark_file.found(),
        };
        let what = match file_consistency::judge(&evidence) {
            StartupCheck::Start if state.is_some() => return Ok(()),
            StartupCheck::Start => "a damaged checkpoint is accepted".to_owned(),
            StartupCheck::Repair { .. } if self.checkpoint.is_none() => return Ok(()),
            StartupCheck::Repair { cause, .. } => cause,
            StartupCheck::Stop(damage) => damage.to_string(),
        };
        Err(StoreError::Damaged { path: "the directory".to_owned(), offset: 0, what })
    }

    /// The settings of the log on this disk.
    pub(crate) fn log_options(&self, knobs: &Knobs) -> Options {
        let identity =
            Identity { cluster: ClusterId(7), node: self.id, incarnation: self.incarnation };
        let Knobs { segment_bytes, preallocate_bytes, .. } = *knobs;
        Options { segment_bytes, preallocate_bytes, identity }
    }

    fn replica(&self, plan: &Plan, boot: Boot, now: u64) -> (Replica<Host>, Arc<Shared>) {
        let node = Node::new(self.config(plan), boot, self.clock.at(now));
        let shared = Arc::new(Shared::new(node.status(), Levels::default(), unlimited(self.id)));
        shared.comparison.resume(self.compared.quarantine_state.clone());
        shared.comparison.resume_copies(&self.compared.copies);
        let config = replica::Config {
            history_bytes: plan.upkeep.history_bytes as u64,
            retains: plan.storage.is_some(),
            clock_interval: Duration::from_millis(plan.knobs.clock_interval_ms),
            held_bytes: plan.knobs.uncommitted_bytes,
            snapshot_entries: plan.upkeep.snapshot_entries,
            // Keeps tickets unique across restarts.
            tickets_after: self.epoch << 40,
        };
        let host = Host::new(Chance::stream(plan.seed, "store", self.id.0, self.epoch));
        (Replica::new(node, config, Arc::clone(&shared), host), shared)
    }

    fn load_state(&self) -> StateMachine {
        let loaded = self.checkpoint.as_ref().map(|it| it.load(self.files.clone()));
        loaded.transpose().expect("the checkpoint can be read").unwrap_or_default()
    }

    fn config(&self, plan: &Plan) -> Config {
        let knobs = &plan.knobs;
        let seed = Chance::stream(plan.seed, "node", self.id.0, self.epoch).draw();
        Config {
            heartbeat: Duration::from_millis(knobs.heartbeat_ms),
            election_timeout: Duration::from_millis(knobs.election_timeout_ms),
            batch_entries: knobs.batch_entries,
            batch_bytes: knobs.batch_bytes,
            inflight_batches: knobs.inflight_batches,
            inflight_bytes: knobs.inflight_bytes,
            backlog_bytes: if plan.network.bytes_per_second > 0 { 1 } else { 4_096 },
            uncommitted_bytes: knobs.uncommitted_bytes,
            apply_bytes: knobs.apply_bytes,
            unapplied_bytes: plan.freeze.map_or(16 << 20, |freeze| freeze.unapplied_bytes),
            snapshot_entries: plan.upkeep.snapshot_entries,
            snapshot_bytes: plan.upkeep.snapshot_bytes,
            trailing_entries: plan.upkeep.trailing_entries,
            memory_bytes: plan.upkeep.memory_bytes,
            catch_up_bytes: plan.upkeep.catch_up_bytes as u64,
            promote_learners: plan.members.promote,
            promote_after: Duration::from_millis(plan.members.promote_after_ms),
            priority: self.priority,
            lease_reads: knobs.lease_reads,
            announce_pause: knobs.announce_commits.then_some(Config::ANNOUNCE_PAUSE),
            ..Config::new(self.id, seed)
        }
    }
}

/// A hash of a state and its history. It is equal on all nodes at the same applied index.
pub(crate) fn fingerprint(state: &StateMachine) -> u64 {
    let history = state.history();
    // Hashing the newest and the oldest stamp is enough: every stamp is the oldest at some time.
    let stamps = [state.revision(), history.oldest()].map(|revision| history.stamp(revision));
    let stamps = stamps.into_iter().flatten().map(|it| it.unix_ms << 8 | it.by.len() as u64);
    stamps.fold(state.hash() ^ history.fingerprint(), u64::wrapping_add)
}

pub(crate) fn bounds(plan: &Plan) -> Bounds {
    let usual = Bounds::default();
    Bounds {
        lag_events: plan.upkeep.lag_events,
        part_events: plan.upkeep.part_events,
        total_bytes: plan.storage.map_or(usual.total_bytes, |storage| storage.queue_bytes),
        ..usual
    }
}

fn new_disk() -> MemoryFs {
    let fs = MemoryFs::default();
    fs.stop_tracing();
    fs
}

/// The members of a cluster of that size. Clients reach node 2 at `n2`.
pub(crate) fn membership(nodes: u64) -> Membership {
    let member = |id| Member::voter(NodeId(id), String::new(), format!("n{id}"));
    Membership::of((1..=nodes).map(member).collect())
}

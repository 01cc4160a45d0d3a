//! Starting the actors, each on its thread.

use std::collections::BTreeMap;
use std::io;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};

use actix::prelude::*;
use quorate_core::floor::Floor;
use quorate_core::levels::Levels;
use quorate_protocol::store::Incarnations;
use quorate_protocol::types::{Index, NodeId};
use quorate_raft as raft;
use quorate_raft::LogStore;
use quorate_state::kv::{CheckpointStore, StateMachine, newest_access};

use super::{Actors, Start};
use crate::checkpoint::{self, CheckpointActor};
use crate::checkup::{self, Inspector};
use crate::forward::local::Local;
use crate::gateway::Gateway;
use crate::log_store::{self, LogStoreActor};
use crate::messages::Tick;
use crate::metrics::Metrics;
use crate::peer;
use crate::peer::dial::Dialler;
use crate::raft::{Below, PeerFactory, Peers, RaftActor};
use crate::runtime::clock::Clock;
use crate::runtime::pace::Pace;
use crate::runtime::tasks::{self, OwnThread};
use crate::settings::Settings;
use crate::snapshot::{self, SnapshotActor};
use crate::sockets::tls;
use crate::state_machine::{self, Gate, StateMachineActor};
use crate::tunnel::TunnelActor;
use crate::view::View;
use crate::view::first_start::FirstStart;
use crate::view::space::Space;

/// Starts the state machine's thread. It must be the first thread after the one that has loaded the
/// state: glibc then gives it the same arena, so that it reuses the memory of the values it replaces.
#[must_use]
pub fn state_thread() -> OwnThread {
    OwnThread::named("state")
}

/// Starts all actors. Those that may block get their own threads; the rest use the calling thread.
#[must_use]
pub fn start(start: Start, first_start: Option<FirstStart>, state_thread: OwnThread) -> Actors {
    let settings = Arc::new(start.settings);
    let clock = Clock::start();
    let now = clock.now();
    let awaited = newest_access(&start.boot.entries, start.state.applied())
        .or(start.boot.unloaded.newest_access());
    let floor = Floor::at_start(start.floor.found(), &start.boot);
    let mut node = raft::Node::new(settings.raft.clone(), start.boot, now);
    floor.replay().into_iter().for_each(|input| node.step(now, input));
    let status = node.status();
    let space = Space::new(start.disk, start.values, settings.min_free_bytes);
    let view = Arc::new(View::new(clock, &settings, status, space));
    let metrics = Metrics::default();
    // From here on, growth of the log counts against the free space.
    view.space.log_bytes.store(start.log_store.bytes(), Ordering::Relaxed);
    view.access.wait_for(awaited);
    let has_met = |node| start.incarnations.known(node, Index(0)).is_some();
    let mut levels = Levels::at_start(settings.id, &node.status().membership, has_met);
    levels.restore_common(start.incarnations.level());
    view.shared.levels(|known| *known = levels);
    view.watch_disk();
    tls::warn_of_ends(&settings.tls);
    if let Some(first_start) = first_start {
        view.first_start.close(now, first_start);
    }
    let incarnations: Arc<Mutex<dyn Incarnations>> =
        Arc::new(Mutex::new(GatedIncarnations(start.incarnations, Arc::clone(&view))));
    let pace = Arc::new(Pace::default());
    let context = Context::<RaftActor>::new();
    let raft = context.address();
    let dialler = Dialler {
        settings: Arc::clone(&settings),
        incarnations: Arc::clone(&incarnations),
        view: Arc::clone(&view),
    };
    let log_store = start_log(start.log_store, &settings, &raft, &view, &metrics);
    let above = peer::Above {
        connected: raft.clone().recipient(),
        disconnected: raft.clone().recipient(),
        received: raft.clone().recipient(),
    };
    let factory = PeerFactory { dialler: dialler.clone(), above };
    let peers = Peers::new(factory, log_store.clone(), node.status().membership);
    let states = States {
        store: start.checkpoints,
        state: start.state,
        floor: Gate::new(floor, start.floor),
        thread: state_thread,
    };
    let (state_machine, snapshots) =
        start_states(states, &settings, &raft, dialler.clone(), &view, &metrics);
    let below = Below {
        log_store: log_store.clone(),
        state_machine: state_machine.clone(),
        snapshots: snapshots.clone(),
        peers,
    };
    tasks::run(context, RaftActor::new(node, below, metrics.clone(), Arc::clone(&pace)));
    start_clock(raft.clone(), clock, pace);
    let tunnel = Context::<TunnelActor>::new();
    let local = Local { raft: raft.clone(), log_store: log_store.clone(), state_machine, view };
    let tunnels = TunnelActor::new(tunnel.address(), local.clone(), dialler.clone());
    let gateway = Arc::new(Gateway::new(local, tunnel.address(), &dialler, metrics));
    tasks::run(tunnel, tunnels);
    start_upkeep(start.inspector, &dialler, &gateway);
    Actors { gateway, dialler, raft, snapshots, log_store }
}

/// Starts the node's checks of itself, and the announcement of its address.
fn start_upkeep(inspector: Option<Box<dyn Inspector>>, dialler: &Dialler, gateway: &Arc<Gateway>) {
    if let Some(inspector) = inspector {
        checkup::start(inspector, dialler.clone(), Arc::clone(gateway));
    }
    tasks::spawn(crate::view::timeline::record_alarms(Arc::clone(&gateway.view)));
    tasks::spawn(peer::recheck::keep_checking(dialler.clone()));
    let name = &gateway.settings.web.etcd_name;
    gateway.view.peers.names.learn(gateway.settings.id, Some(name.as_bytes()));
    if gateway.settings.joined || !name.is_empty() {
        tasks::spawn(super::announce(Arc::clone(gateway)));
    }
}

/// An `Incarnations` store that records nothing while a first start is pending.
struct GatedIncarnations(Box<dyn Incarnations>, Arc<View>);

impl Incarnations for GatedIncarnations {
    fn known(&self, node: NodeId, added: Index) -> Option<u64> {
        self.0.known(node, added)
    }
    fn met(&self, node: NodeId, incarnation: u64) -> bool {
        self.0.met(node, incarnation)
    }
    fn remember(&mut self, node: NodeId, added: Index, incarnation: u64) -> io::Result<()> {
        // A node that waits for its first start relies on no peer's disk yet, and must not refuse
        // the real disk later. A node that has lost its directory records nothing either, because
        // the failed write would halt it.
        if self.1.first_start.is_closed() || self.1.shared.is_directory_lost() {
            return Ok(());
        }
        self.1.findings.lock().never_met.retain(|id| *id != node);
        self.0.remember(node, added, incarnation)
    }
    fn level(&self) -> u64 {
        self.0.level()
    }
    fn require_level(&mut self, level: u64) -> quorate_protocol::store::DeferredWrite {
        self.0.require_level(level)
    }
    fn remember_level(&mut self, level: u64) -> quorate_protocol::store::DeferredWrite {
        self.0.remember_level(level)
    }
}

fn start_log(
    store: Box<dyn LogStore>,
    settings: &Arc<Settings>,
    raft: &Addr<RaftActor>,
    view: &Arc<View>,
    metrics: &Metrics,
) -> Addr<LogStoreActor> {
    let above = log_store::Above {
        raft: raft.clone().recipient(),
        fetched: raft.clone().recipient(),
        peers: BTreeMap::new(),
    };
    let view = Arc::clone(view);
    let metrics = metrics.clone();
    let settings = Arc::clone(settings);
    OwnThread::named("log")
        .start(move || LogStoreActor::new(store, above, view, metrics, &settings))
}

/// The recovered state and its checkpoint store.
struct States {
    store: Box<dyn CheckpointStore>,
    state: StateMachine,
    floor: Gate,
    thread: OwnThread,
}

/// Starts and connects the state machine, checkpoint and snapshot actors.
fn start_states(
    States { store, state, floor, thread }: States,
    settings: &Settings,
    raft: &Addr<RaftActor>,
    dialler: Dialler,
    view: &Arc<View>,
    metrics: &Metrics,
) -> (Addr<StateMachineActor>, Addr<SnapshotActor>) {
    let above = snapshot::Above {
        started: raft.clone().recipient(),
        sent: raft.clone().recipient(),
        failed: raft.clone().recipient(),
        comes: raft.clone().recipient(),
        received: raft.clone().recipient(),
    };
    let for_snapshots = Arc::clone(view);
    let snapshots = OwnThread::named("snapshot")
        .start(move || SnapshotActor::new(above, dialler, for_snapshots));
    let above = checkpoint::Above {
        captured: raft.clone().recipient(),
        saved: snapshots.clone().recipient(),
    };
    let for_checkpoints = Arc::clone(view);
    let counted = metrics.clone();
    let checkpoint = OwnThread::named("checkpoint")
        .start(move || CheckpointActor::new(store, above, for_checkpoints, counted));
    let above = state_machine::Above {
        applied: raft.clone().recipient(),
        installed: vec![raft.clone().recipient(), snapshots.clone().recipient()],
        taken: snapshots.clone().recipient(),
    };
    let view = Arc::clone(view);
    let metrics = metrics.clone();
    let saving = checkpoint.clone();
    // It is created here, so that the state is shared before any client connects.
    let actor =
        StateMachineActor::new(state, floor, above, saving, view, metrics, &settings.queues);
    let state_machine = thread.start(|| actor);
    snapshots.do_send(snapshot::Below { state_machine: state_machine.clone(), checkpoint });
    (state_machine, snapshots)
}

/// Starts the thread that sends ticks. An actor's own timer would starve while the actor is busy.
fn start_clock(raft: Addr<RaftActor>, clock: Clock, pace: Arc<Pace>) {
    tasks::spawn_thread("clock", move || {
        while raft.connected() && pace.wait(&clock) {
            if pace.claim_tick() {
                raft.do_send(Tick);
            }
        }
    });
}

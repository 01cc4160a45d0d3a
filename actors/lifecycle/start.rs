//! Starting the actors, each on its thread.

use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};

use actix::prelude::*;
use quorate_core::applied_watermark::AppliedWatermark;
use quorate_core::feature_levels::Levels;
use quorate_core::handshake::StoreNumber;
use quorate_core::store_presence::StoreBegins;
use quorate_protocol::types::Index;
use quorate_raft as raft;
use quorate_raft::LogStore;
use quorate_state::kv::{CheckpointStore, StateMachine, newest_access};

use super::{Actors, Start, node_parts};
use crate::applied_state::SharedState;
use crate::background::checkpoint::{self, CheckpointActor};
use crate::background::housekeeping;
use crate::background::metadata_actor::MetadataActor;
use crate::background::repack_memory;
use crate::background::scrub;
use crate::background::snapshot::{self, SnapshotActor};
use crate::gateway::Gateway;
use crate::gateway::forward::local::Local;
use crate::gateway::tunnel::TunnelActor;
use crate::log_store_actor::{self, LogStoreActor};
use crate::messages::Tick;
use crate::monitoring::client_stats::memory_shedding;
use crate::monitoring::event_store_actor::EventStoreActor;
use crate::monitoring::metrics::Metrics;
use crate::node_status::event_store_handle::EventStore;
use crate::node_status::first_start::FirstStart;
use crate::node_status::metadata_handle::Metadata;
use crate::node_status::space::Space;
use crate::node_status::{NodeStatus, StatusReporter};
use crate::peer_actor;
use crate::peer_actor::dial_address::Dialler;
use crate::raft_actor::{Below, PeerFactory, Peers, ProcessHost, RaftActor};
use crate::runtime::clock::Clock;
use crate::runtime::sockets::tls;
use crate::runtime::tasks::{self, OwnThread};
use crate::runtime::tick_schedule::TickSchedule;
use crate::settings::Settings;
use crate::state_machine_actor::reads::Reader;
use crate::state_machine_actor::{self, Announcer, Outputs, StateMachineActor, WatermarkGate};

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
    let watermark = AppliedWatermark::at_start(start.watermark.found(), &start.boot);
    let store_begins = StoreBegins::at_start(start.watermark.found(), &start.state, &start.boot);
    let recorded = start.incarnations.store();
    let store = StoreNumber::at_start(recorded, start.state.store(), &start.boot);
    let mut node = raft::Node::new(settings.raft.clone(), start.boot, now);
    watermark.replay().into_iter().for_each(|input| node.step(now, input));
    let status = node.status();
    let space = Space::new(start.disk, start.values, settings.min_free_bytes);
    let (event_store, reports) = EventStore::new();
    let (metadata, writes) = Metadata::new(start.incarnations.known(), recorded);
    let node_status =
        Arc::new(NodeStatus::new(clock, &settings, status, space, event_store, metadata));
    fill_node_status(&node_status, start.log_store.bytes(), start.incarnations.level(), store);
    node_status.shared.set_store_begins(store_begins);
    node_status.shared.comparison.resume(start.state_files.quarantine_state().unwrap_or_default());
    let state = Arc::new(SharedState::default());
    state.access.wait_for(awaited);
    let metrics = Metrics::default();
    tls::warn_of_ends(&settings.tls);
    let first_start = first_start.map(|FirstStart { bootstrap, record }| {
        node_status.first_start.close(now, bootstrap, node_status.metadata.clone());
        record
    });
    let context = Context::<RaftActor>::new();
    let raft = context.address();
    let dialler =
        Dialler { settings: Arc::clone(&settings), node_status: Arc::clone(&node_status) };
    let log_store = start_log(start.log_store, &settings, &raft, &node_status, &metrics);
    let above = peer_actor::Above {
        connected: raft.clone().recipient(),
        disconnected: raft.clone().recipient(),
        received: raft.clone().recipient(),
    };
    let factory = PeerFactory { dialler: dialler.clone(), above };
    let peers = Peers::new(factory, node.status().membership);
    let reader = Reader::new(&node_status.shared, &state, StatusReporter::of(&node_status));
    let states = States {
        reader: reader.clone(),
        store: start.checkpoints,
        state: start.state,
        shared: Arc::clone(&state),
        watermark: WatermarkGate::new(watermark, start.watermark),
        thread: state_thread,
    };
    let (state_machine, announcer, snapshots) =
        start_states(states, &settings, &raft, dialler.clone(), &node_status, &metrics);
    let below = Below {
        log_store: log_store.clone(),
        state_machine: state_machine.clone(),
        snapshots: snapshots.clone(),
        peers,
    };
    start_raft(context, node, below, &dialler, &metrics);
    let earlier = start.node_files.as_ref().map(|it| it.load_event_log()).unwrap_or_default();
    let event_store =
        EventStoreActor::new(Arc::clone(&node_status), metrics.clone(), earlier, reports);
    OwnThread::named("observer").start(|| event_store);
    let local = Local {
        raft: raft.clone(),
        log_store: log_store.clone(),
        state_machine,
        announcer,
        reader,
        node_status: Arc::clone(&node_status),
        state,
    };
    let background = OwnThread::named("upkeep");
    let gateway = start_gateway(&background, local, dialler.clone(), metrics.clone());
    let housekeeping =
        start.node_files.map(|it| housekeeping::start(it.into(), &gateway, &node_status));
    scrub::start(start.state_files, gateway.local.clone());
    repack_memory::start(gateway.local.state_machine.clone(), Arc::clone(&node_status), metrics);
    start_announcing(&background, Arc::clone(&gateway), Arc::clone(&node_status));
    start_shedding(&background, &gateway);
    tasks::spawn(peer_actor::reconnect_check::keep_checking(dialler.clone()));
    // It holds the directory's lock, so it must end after the other threads that write there.
    let actor = MetadataActor {
        metadata: node_status.metadata.clone(),
        shared: Arc::clone(&node_status.shared),
        files: start.incarnations,
        first_start,
        mailbox: Some(writes),
    };
    OwnThread::named("directory").start(|| actor);
    Actors { gateway, node_status, dialler, raft, snapshots, background, housekeeping, log_store }
}

/// Publishes what the node knows from its disk.
fn fill_node_status(
    node_status: &Arc<NodeStatus>,
    log_bytes: u64,
    common_level: u64,
    store: StoreNumber,
) {
    node_status.shared.start_store(store);
    // From here on, growth of the log counts against the free space.
    node_status.space.log_bytes.store(log_bytes, Ordering::Relaxed);
    let has_met = |node| node_status.metadata.disks.get().contains_key(&(node, Index(0)));
    let mut levels = Levels::at_start(node_status.node(), &node_status.raft().membership, has_met);
    levels.restore_common(common_level);
    node_status.shared.change_levels(|known| known.clone_from(&levels));
    node_status.watch_disk();
    node_status.watch_memory();
}

/// Starts RaftActor on the calling thread, and the thread that sends its ticks.
fn start_raft(
    context: Context<RaftActor>,
    node: raft::Node,
    below: Below,
    Dialler { settings, node_status }: &Dialler,
    metrics: &Metrics,
) {
    let raft = context.address();
    let ticks = Arc::new(TickSchedule::default());
    let parts = node_parts::for_raft(node_status);
    let host = ProcessHost::new(node_status, settings);
    let actor = RaftActor::new(node, below, parts, host, metrics.clone(), Arc::clone(&ticks));
    tasks::run(context, actor);
    start_clock(raft, node_status.clock, ticks);
}

fn start_shedding(background: &OwnThread, gateway: &Gateway) {
    let client_stats = gateway.client_stats.clone();
    let connections_shed = gateway.metrics.connections_shed.clone();
    background.call(|| drop(tasks::spawn(memory_shedding::run(client_stats, connections_shed))));
}

/// Starts TunnelActor on the calling thread, and the gateway for the node's own calls on `background`.
fn start_gateway(
    background: &OwnThread,
    local: Local,
    dialler: Dialler,
    metrics: Metrics,
) -> Arc<Gateway> {
    let context = Context::<TunnelActor>::new();
    let tunnel = context.address();
    tasks::run(context, TunnelActor::new(tunnel.clone(), local.clone(), dialler.clone()));
    let (started, gateway) = mpsc::channel();
    background.call(move || drop(started.send(Gateway::new(local, tunnel, &dialler, metrics))));
    Arc::new(gateway.recv().expect("the node has not halted"))
}

/// Makes the node's name and its client address known.
fn start_announcing(background: &OwnThread, gateway: Arc<Gateway>, node_status: Arc<NodeStatus>) {
    let name = &gateway.settings.web.etcd_name;
    node_status.shared.names.learn(gateway.settings.id, Some(name.as_bytes()));
    if gateway.settings.joined || !name.is_empty() {
        background.call(|| drop(tasks::spawn(super::announce::run(gateway, node_status))));
    }
}

fn start_log(
    store: Box<dyn LogStore>,
    settings: &Arc<Settings>,
    raft: &Addr<RaftActor>,
    node_status: &Arc<NodeStatus>,
    metrics: &Metrics,
) -> Addr<LogStoreActor> {
    let above = log_store_actor::Above {
        raft: raft.clone().recipient(),
        fetched: raft.clone().recipient(),
    };
    let parts = node_parts::for_log_store(node_status);
    let metrics = metrics.clone();
    let settings = Arc::clone(settings);
    OwnThread::named("log")
        .start(move || LogStoreActor::new(store, above, parts, metrics, &settings))
}

/// The recovered state and its checkpoint store.
struct States {
    store: Box<dyn CheckpointStore>,
    state: StateMachine,
    shared: Arc<SharedState>,
    reader: Reader,
    watermark: WatermarkGate,
    thread: OwnThread,
}

/// Starts and connects the state machine, checkpoint and snapshot actors.
fn start_states(
    States { store, state, shared, reader, watermark, thread }: States,
    settings: &Settings,
    raft: &Addr<RaftActor>,
    dialler: Dialler,
    node_status: &Arc<NodeStatus>,
    metrics: &Metrics,
) -> (Addr<StateMachineActor>, Announcer, Addr<SnapshotActor>) {
    let above = snapshot::Above {
        started: raft.clone().recipient(),
        sent: raft.clone().recipient(),
        failed: raft.clone().recipient(),
        comes: raft.clone().recipient(),
        received: raft.clone().recipient(),
    };
    let for_snapshots = node_parts::for_snapshots(node_status);
    let snapshots = OwnThread::named("snapshot")
        .start(move || SnapshotActor::new(above, dialler, for_snapshots));
    let above = checkpoint::Above {
        captured: raft.clone().recipient(),
        failed: raft.clone().recipient(),
        postponed: raft.clone().recipient(),
        saved: snapshots.clone().recipient(),
    };
    let for_checkpoints = node_parts::for_checkpoints(node_status);
    let counted = metrics.clone();
    let checkpoint = OwnThread::named("checkpoint")
        .start(move || CheckpointActor::new(store, above, for_checkpoints, counted));
    let above = state_machine_actor::Above {
        applied: raft.clone().recipient(),
        capture_failed: raft.clone().recipient(),
        installed: vec![raft.clone().recipient(), snapshots.clone().recipient()],
        taken: snapshots.clone().recipient(),
    };
    let outputs = Outputs {
        parts: node_parts::for_state_machine(node_status),
        state: shared,
        metrics: metrics.clone(),
    };
    let saving = checkpoint.clone();
    // It is created here, so that the state is shared before any client connects.
    let actor =
        StateMachineActor::new(state, watermark, above, saving, outputs, reader, &settings.queues);
    let announcer = actor.announcer();
    let state_machine = thread.start(|| actor);
    snapshots.do_send(snapshot::Below { state_machine: state_machine.clone(), checkpoint });
    (state_machine, announcer, snapshots)
}

/// Starts the thread that sends ticks. An actor's own timer would starve while the actor is busy.
fn start_clock(raft: Addr<RaftActor>, clock: Clock, ticks: Arc<TickSchedule>) {
    tasks::spawn_thread("clock", move || {
        while raft.connected() && ticks.wait(&clock) {
            if ticks.claim_tick() {
                raft.do_send(Tick);
            }
        }
    });
}

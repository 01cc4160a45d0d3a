//! RaftActor gives a [`Replica`] a mailbox, and leaves all decisions to it.
//!
//! `handlers` turns each message into an input. One drain then carries out all effects: messages to
//! the `peers`, writes to the log store, entries to the state machine, and answers to the clients.

use std::sync::Arc;

use actix::prelude::*;
use quorate_core::replica::{self, Replica, Shared};
use quorate_protocol::types::{Index, Moment};
use quorate_raft::{self as raft, Note};
use quorate_state::kv::DEFAULT_CLOCK_INTERVAL;

use crate::background::snapshot::SnapshotActor;
use crate::log_store_actor::LogStoreActor;
use crate::messages::reply::Answers;
use crate::messages::{
    Apply, Capture, Drain, Fetch, Install, LookUp, Persist, Purpose, Query, Question, Recall,
    Serve, Trim,
};
use crate::monitoring::metrics::Metrics;
use crate::node_status::event_store_handle::EventStore;
use crate::node_status::latencies::Latencies;
use crate::node_status::level_exchange::SavedLevels;
use crate::node_status::metadata_handle::{Metadata, Write};
use crate::node_status::shutdown_stage::ShutdownStage;
use crate::runtime::clock::Clock;
use crate::runtime::fatal::{diverged, exit, fatal};
use crate::runtime::tick_schedule::{IdleTicks, TickSchedule};
use crate::state_machine_actor::StateMachineActor;
use crate::state_machine_actor::reads::answer_from_summary;

mod event_recorder;
mod handlers;
mod lag_tolerance;
mod peers;
mod process_host;

use event_recorder::EventRecorder;
pub(crate) use peers::{PeerFactory, Peers};
pub(crate) use process_host::ProcessHost;

type Input = replica::Input<ProcessHost>;
type Effects = replica::Effects<ProcessHost>;

/// The actors that RaftActor sends commands to.
pub(crate) struct Below {
    pub(crate) log_store: Addr<LogStoreActor>,
    pub(crate) state_machine: Addr<StateMachineActor>,
    pub(crate) snapshots: Addr<SnapshotActor>,
    pub(crate) peers: Peers,
}

/// The parts of the node's status that RaftActor uses.
pub(crate) struct NodeParts {
    pub(crate) clock: Clock,
    pub(crate) shared: Arc<Shared>,
    pub(crate) latencies: Arc<Latencies>,
    pub(crate) event_store: EventStore,
    pub(crate) metadata: Metadata,
    pub(crate) shutdown_stage: Arc<ShutdownStage>,
}

/// The actor that runs Raft.
pub struct RaftActor {
    replica: Replica<ProcessHost>,
    below: Below,
    parts: NodeParts,
    recorder: EventRecorder,
    metrics: Metrics,
    idle_ticks: IdleTicks,
    saved_levels: SavedLevels,
    /// Questions for the state machine, which the next drain sends after its entries.
    after_entries: Vec<(Index, Question)>,
    /// The most inputs between two drains.
    batch: usize,
    /// How many inputs there were since the last [`Drain`].
    absorbed: usize,
}

impl RaftActor {
    /// Creates the actor for a recovered node.
    pub(crate) fn new(
        mut node: raft::Node,
        below: Below,
        parts: NodeParts,
        host: ProcessHost,
        metrics: Metrics,
        ticks: Arc<TickSchedule>,
    ) -> Self {
        let settings = &below.peers.factory.dialler.settings;
        let address = settings.peer_advertise.clone();
        node.step(parts.clock.now(), raft::Input::Advertised { node: settings.id, address });
        let config = replica::Config {
            history_bytes: settings.queues.history_bytes as u64,
            retains: true,
            clock_interval: DEFAULT_CLOCK_INTERVAL,
            held_bytes: settings.raft.uncommitted_bytes,
            snapshot_entries: settings.raft.snapshot_entries,
            tickets_after: 0,
        };
        Self {
            replica: Replica::new(node, config, Arc::clone(&parts.shared), host),
            recorder: EventRecorder::new(&parts, &settings.version),
            metrics,
            idle_ticks: IdleTicks::new(ticks),
            saved_levels: SavedLevels::new(&parts.shared, &parts.metadata),
            after_entries: Vec::new(),
            batch: settings.queues.batch,
            absorbed: 0,
            parts,
            below,
        }
    }

    fn absorb(&mut self, input: Input, ctx: &mut Context<Self>) {
        self.replica.step(self.parts.clock.now(), input);
        self.absorbed += 1;
        if self.absorbed == 1 {
            ctx.notify(Drain);
        }
        if self.absorbed.is_multiple_of(self.batch) {
            self.act(ctx);
        }
    }

    fn tick(&mut self, ctx: &mut Context<Self>) {
        let now = self.parts.clock.now();
        self.idle_ticks.ticked(now);
        self.absorb(Input::Tick, ctx);
        let status = self.parts.shared.status();
        self.below.peers.disconnect_former(&status);
        self.recorder.tick(now, &status);
        self.metrics.waiting.set(self.replica.waiting() as u64);
        self.saved_levels.follow(&self.parts.shared, &self.parts.metadata);
    }

    /// Carries out one drain. Returns whether a tick should follow the last drain of a batch.
    fn act(&mut self, ctx: &mut Context<Self>) -> bool {
        let now = self.parts.clock.now();
        let mut effects = self.replica.drain(now);
        if let Some(why) = effects.halt.take() {
            fatal(exit::WRONG_DATA_DIRECTORY, why);
        }
        if let Some(membership) = effects.membership.take() {
            self.below.peers.follow(membership);
        }
        for note in &effects.notes {
            if matches!(note, Note::Diverged { .. }) {
                diverged(note);
            }
            if let Note::WentBack { peer, .. } = *note
                && peer == self.replica.node().status().id
            {
                self.parts.metadata.write(Write::WentBack(peer));
            }
            self.metrics.elections.count(note);
            self.recorder.note(note);
            if matches!(note, Note::SteppedDown { .. }) {
                self.below.peers.drop_backlogs();
            }
        }
        self.below.peers.transmit(std::mem::take(&mut effects.messages));
        for persist in effects.persists.drain(..) {
            self.below.log_store.do_send(Persist(persist));
        }
        self.change_state(&mut effects, ctx);
        self.compact(&mut effects);
        effects.reads.append(&mut self.after_entries);
        self.release_reads(effects.reads, now);
        if !effects.answers.is_empty() {
            let mut answers = Answers::default();
            effects.answers.into_iter().for_each(|(reply, outcome)| answers.add(reply, outcome));
            answers.send();
        }
        effects.refused.into_iter().for_each(|(question, failure)| question.refuse(failure));
        if let Some(took) = effects.write_took {
            self.parts.latencies.writes.record(now, took);
        }
        self.idle_ticks.schedule(
            now,
            || self.replica.rests_until(now),
            || self.replica.waits_until(now),
        )
    }

    /// Sends the state machine its entries, and then the requests that depend on them.
    fn change_state(&self, effects: &mut Effects, ctx: &Context<Self>) {
        let state_machine = &self.below.state_machine;
        if let Some(replica::Apply { entries, waiting }) = effects.apply.take() {
            state_machine.do_send(Apply { entries, waiting });
        }
        if !effects.renewed.is_empty() {
            state_machine.do_send(Query(std::mem::take(&mut effects.renewed)));
        }
        if let Some(commands) = effects.look_up.take() {
            state_machine.do_send(LookUp { commands, to: ctx.address().recipient() });
        }
        if effects.capture {
            state_machine.do_send(Capture { purpose: Purpose::Checkpoint });
        }
        if !effects.repeats.is_empty() {
            let repeats = std::mem::take(&mut effects.repeats);
            state_machine.do_send(Recall { repeats, otherwise: ctx.address().recipient() });
        }
    }

    /// Passes on the replica's commands about the log and snapshots.
    fn compact(&self, effects: &mut Effects) {
        if let Some(through) = effects.trim.take() {
            self.below.log_store.do_send(Trim(through));
        }
        for fetch in effects.fetches.drain(..) {
            self.below.log_store.do_send(Fetch(fetch));
        }
        if let Some(followers) = effects.snapshots.take() {
            let address = |id| Some((id, self.below.peers.address(id)?));
            let followers = followers.into_iter().filter_map(address).collect();
            self.below.snapshots.do_send(Serve(followers));
        }
        if let Some(decision) = effects.install.take() {
            self.below.snapshots.do_send(Install(decision));
        }
    }

    fn release_reads(&self, reads: Vec<(Index, Question)>, now: Moment) {
        if reads.is_empty() {
            return;
        }
        // Reads that arrived together were confirmed together, and count once.
        let mut counted = None;
        for (_, question) in &reads {
            if let Question::Applied { asked: Some(asked), .. } = question
                && counted != Some(*asked)
            {
                counted = Some(*asked);
                self.metrics.confirm_seconds.observe(now.since(*asked).as_secs_f64());
            }
        }
        let unanswered = answer_from_summary(&self.parts.shared, reads);
        if !unanswered.is_empty() {
            self.below.state_machine.do_send(Query(unanswered));
        }
    }
}

impl Actor for RaftActor {
    type Context = Context<Self>;

    fn started(&mut self, _: &mut Self::Context) {
        quorate_sync::forbid_locks();
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        if !self.parts.shutdown_stage.is_stopping() {
            fatal(exit::INTERNAL, "RaftActor ended, so this node stops");
        }
    }
}

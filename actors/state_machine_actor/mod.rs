//! StateMachineActor applies committed entries, and answers the requests that wait for them. It is
//! the only one that changes the [shared state](crate::applied_state).

use std::cell::RefCell;
use std::sync::Arc;

use actix::prelude::*;
use quorate_core::applied_watermark::DurableIn;
use quorate_core::replica::{self, AppliedSummary, Reads, Shared};
use quorate_protocol::types::Entry;
use quorate_protocol::wire::client::Failure;
use quorate_state::kv::{Quota, Spill, StateMachine, Summary};

use crate::applied_state::SharedState;
use crate::background::checkpoint::CheckpointActor;
use crate::events::event_log::{Incident, QUOTA};
use crate::messages::reply::Answers;
use crate::messages::{
    Applied, Apply, Capture, CaptureFailed, Installed, LookUp, LookedUp, ProposeAgain, Purpose,
    Query, Question, Recall, Save, Taken,
};
use crate::monitoring::metrics::Metrics;
use crate::node_status::event_store_handle::EventStore;
use crate::node_status::scrub_handle::ScrubHandle;
use crate::node_status::shutdown_stage::ShutdownStage;
use crate::node_status::space::Space;
use crate::runtime::clock::Clock;
use crate::runtime::fatal::{exit, fatal};
use crate::runtime::logging::Repeated;
use crate::settings::Queues;

mod applying;
mod forwarded_replies;
pub(crate) mod reads;
mod repacking;
mod replace_state;
mod watchers;
mod watermark_gate;

pub(crate) use forwarded_replies::Announcer;
use forwarded_replies::Forwarded;
use reads::Reader;
use watchers::Watchers;
pub(crate) use watermark_gate::WatermarkGate;

/// How many bytes of replaced values stay in memory.
const RECENT_VALUES_BYTES: usize = 4 << 20;

/// The actor that changes the key-value state.
pub struct StateMachineActor {
    gate: WatermarkGate,
    above: Above,
    checkpoint: Addr<CheckpointActor>,
    parts: NodeParts,
    state: Arc<SharedState>,
    metrics: Metrics,
    reader: Reader,
    /// The questions that wait for an entry to be applied.
    reads: Reads<Question>,
    watchers: Watchers,
    spill: RefCell<Spill>,
    forwarded: RefCell<Forwarded>,
    /// The prefixes whose refusals were reported lately.
    refusals: Repeated,
    /// The count of expired keys after the last batch.
    expired_keys: u64,
}

/// The parts of the node's status that StateMachineActor uses.
pub(crate) struct NodeParts {
    pub(crate) clock: Clock,
    pub(crate) shared: Arc<Shared>,
    pub(crate) space: Arc<Space>,
    pub(crate) scrub: ScrubHandle,
    pub(crate) event_store: EventStore,
    pub(crate) shutdown_stage: Arc<ShutdownStage>,
}

/// The recipients of a StateMachineActor's events.
pub(crate) struct Above {
    /// Notified when entries are applied.
    pub applied: Recipient<Applied>,
    /// Notified when a damaged state is not captured.
    pub capture_failed: Recipient<CaptureFailed>,
    /// Notified when a snapshot has replaced the state.
    pub installed: Vec<Recipient<Installed>>,
    /// Receives a state that was captured for a snapshot.
    pub taken: Recipient<Taken>,
}

/// Where a StateMachineActor publishes what it has applied.
pub(crate) struct Outputs {
    /// Gets a summary, for readers that must not wait, and reports of damage.
    pub parts: NodeParts,
    /// Gets the state itself.
    pub state: Arc<SharedState>,
    /// Counts the entries and watches.
    pub metrics: Metrics,
}

impl StateMachineActor {
    /// Creates the actor for a recovered state, and shares that state.
    pub(crate) fn new(
        mut state: StateMachine,
        gate: WatermarkGate,
        above: Above,
        checkpoint: Addr<CheckpointActor>,
        Outputs { parts, state: shared_state, metrics }: Outputs,
        reader: Reader,
        queues: &Queues,
    ) -> Self {
        let watchers = Watchers::of(&mut state, queues, Arc::clone(&shared_state), metrics.clone());
        // The start has made the log agree with the checkpoint.
        gate.record(&parts.shared, state.position(), DurableIn::Log);
        let reads = Reads::default();
        let spill = Spill::new(Arc::clone(&parts.space.values), RECENT_VALUES_BYTES).into();
        let actor = Self {
            gate,
            above,
            checkpoint,
            parts,
            state: shared_state,
            metrics,
            reader,
            reads,
            watchers,
            spill,
            forwarded: RefCell::default(),
            refusals: Repeated::default(),
            expired_keys: state.expired_keys(),
        };
        actor.change(|shared| *shared = state);
        actor
    }

    pub(crate) fn announcer(&self) -> Announcer {
        self.forwarded.borrow().announcer.clone()
    }

    /// Publishes a new state's tokens and applied summary.
    fn show(&self, state: &StateMachine) {
        let shared = &self.parts.shared;
        if shared.store_begins().is_reached_by(state.applied()) {
            self.state.access.show(state.access(), state.position());
        }
        shared.set_applied_summary(AppliedSummary::of(state, self.gate.watermark));
    }

    /// After the state has advanced, sends these answers, then the waiting reads and watch events.
    fn publish(&mut self, answers: Answers, ctx: &mut Context<Self>) {
        let ready = self.reads.ready(&self.parts.shared, self.parts.clock.now());
        self.answer(ready, answers);
        self.publish_events(ctx);
        self.release_held(ctx);
    }

    /// Sends these answers, and those to the questions.
    fn answer(&self, questions: Vec<Question>, mut answers: Answers) {
        if !questions.is_empty() {
            let state = self.state.read();
            for question in questions {
                self.reader.answer(&state, question, &mut answers);
            }
        }
        answers.send();
    }

    /// Reports a refusal by a prefix's quota to the event log, once a minute for each prefix.
    fn report_refusal(&self, failure: &Failure) {
        if let Some(prefix) = Quota::exceeded_in(failure)
            && self.refusals.is_due(prefix)
        {
            self.parts.event_store.record(QUOTA, format!("The quota of {prefix} refuses writes."));
        }
    }

    /// Reports the keys that expired in these entries, which follow `revision`. `all` is the state's
    /// count. Entries of earlier terms may be a replay after a restart, so they are left out.
    /// The leader reports for all nodes.
    fn report_expiry(&mut self, entries: &[Entry], revision: u64, all: u64) {
        let keys = all - std::mem::replace(&mut self.expired_keys, all);
        let is_current = |entry: &Entry| entry.term == self.parts.shared.status().term;
        if keys > 0 && self.parts.shared.leads() && entries.first().is_some_and(is_current) {
            self.parts.event_store.report(Incident::Expiry { keys, revision });
        }
    }
}

impl Actor for StateMachineActor {
    type Context = Context<Self>;

    fn started(&mut self, ctx: &mut Self::Context) {
        self.refuse_overdue(ctx);
    }

    fn stopped(&mut self, _: &mut Self::Context) {
        if !self.parts.shutdown_stage.is_stopping() {
            fatal(exit::INTERNAL, "StateMachineActor ended, so this node stops");
        }
    }
}

impl Handler<Apply> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Apply { entries, waiting }: Apply, ctx: &mut Self::Context) {
        let started = self.parts.clock.now();
        let shared = &self.parts.shared;
        let Summary { clock_ms, revision, .. } = shared.applied_summary().summary;
        if let Some(last) = entries.last() {
            self.gate.record(shared, last.position(), DurableIn::Log);
        }
        let mut answers = Answers::default();
        let (replaced, copy) = self.apply(&entries, waiting, &mut answers);
        self.metrics.applied_entries.inc_by(entries.len() as u64);
        let took = self.parts.clock.now().since(started);
        self.metrics.apply_seconds.observe(took.as_secs_f64());
        let state = self.state.read();
        let (applied, expired) =
            (replica::Applied::of(&state, clock_ms, took), state.expired_keys());
        drop(state);
        self.report_expiry(&entries, revision, expired);
        self.above.applied.do_send(Applied(applied));
        self.publish(answers, ctx);
        drop(copy);
        self.spill(replaced);
    }
}

impl Handler<Capture> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Capture { purpose }: Capture, _: &mut Self::Context) {
        match purpose {
            // The copy could reach CheckpointActor after the rebuild, with changes that it lacks.
            Purpose::Checkpoint if self.parts.shared.comparison.damage().is_some() => {
                self.above.capture_failed.do_send(CaptureFailed);
            }
            Purpose::Checkpoint => {
                let changes = Some(self.state.write().take_changes());
                let state = self.state.read().point_in_time();
                self.checkpoint.do_send(Save { state, changes, install: false });
            }
            Purpose::Snapshot => {
                self.above.taken.do_send(Taken(self.state.read().point_in_time()));
            }
        }
    }
}

impl Handler<Query> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Query(questions): Query, _: &mut Self::Context) {
        let ready = self.reads.ask(&self.parts.shared, self.parts.clock.now(), questions);
        self.answer(ready, Answers::default());
    }
}

impl Handler<Recall> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Recall { repeats, otherwise }: Recall, _: &mut Self::Context) {
        let mut answers = Answers::default();
        let answer = |reply, outcome| answers.add(reply, outcome);
        let unanswered = replica::recall(&self.state.read(), repeats, answer);
        answers.send();
        if !unanswered.is_empty() {
            otherwise.do_send(ProposeAgain(unanswered));
        }
    }
}

impl Handler<LookUp> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, LookUp { commands, to }: LookUp, _: &mut Self::Context) {
        to.do_send(LookedUp(replica::look_up(&self.state.read(), &commands)));
    }
}
